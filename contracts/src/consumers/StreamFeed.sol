// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAggregator} from "../interfaces/IAggregator.sol";
import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IPriceById} from "../interfaces/IPriceById.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";

/// @title A price feed whose latest answer is a stream's: whoever needs a newer one brings it
/// @notice Anybody may. Nobody is paid for it, and nobody can bring anything but what the operators have signed, nor go back in time.
///         Readers of Chainlink's feeds and of Pyth's contract need no change. All that it trusts is fixed when it is deployed.
///         This constructor derives the minimum stake and the maximum table age; StreamFeedWithLimits takes them as an argument.
contract StreamFeed is IAggregatorV3, IAggregator, IPriceById {
    /// @notice The value is not one word, or a number beyond 192 bits: have the phase return an int.
    error NotAPrice(bytes value);
    /// @notice The value is of a second that is still to come: bring it later, or have operators set their clocks.
    error TooEarly(uint256 time);
    /// @notice The value is older than this feed takes: bring a newer one.
    error TooOld(uint256 time);
    /// @notice The workflow has a newer version: bring a value of an execution of that one.
    error OldVersion(uint32 latest, uint32 actual);
    /// @notice Only the latest answer is kept: ask for its round.
    error NoRound(uint80 roundId);
    /// @notice A price in Pyth's form has 64 bits: read it by `latestRoundData`.
    error PriceTooLarge(int256 answer);

    event AnswerUpdated(int256 indexed current, uint256 indexed roundId, uint256 updatedAt);

    /// @dev How far a value may be ahead of the newest block. Operators do not wait for blocks, and gas is estimated by an old one.
    uint256 private constant LEAD = 60;
    /// @dev The minimum time for which the latest answer's version excludes earlier versions.
    uint256 private constant VERSION_HOLD = 1 days;

    // Immutables, since each word read from storage costs 2,100 gas.
    uint256 public immutable homeChain;
    address public immutable stateMachine;
    address public immutable workflowCreator;
    bytes32 public immutable workflowNameHash;
    uint32 public immutable phaseIndex;
    bytes32 public immutable payloadHash;
    address public immutable avs;
    uint32 public immutable operatorSetId;
    ICertificateVerifier public immutable verifier;
    bool public immutable isEcdsa;
    uint16 public immutable threshold;
    uint32 public immutable tableOverlap;
    /// @notice The oldest value that is taken, in seconds.
    uint32 public immutable maxAge;
    uint8 public immutable decimals;
    /// @notice The id under which readers of Pyth's contract ask for the price.
    bytes32 public immutable priceId;
    /// @notice The earliest version of the workflow that ever counts.
    uint32 public immutable firstVersion;
    uint256 private immutable DEFAULT_MIN_STAKE;
    string public description;

    /// @dev One slot: it is written with each update.
    int192 private _answer;
    uint32 private _time;
    /// @notice The workflow version of the latest answer. It excludes earlier versions, whose code may have been corrected since,
    ///         until the feed has had no update for a day and a newer operator table exists. The feed cannot check that a version
    ///         is registered, so a permanent floor would let one false value block it for ever.
    uint32 public workflowVersion;

    /// @param version_ The first version of the workflow that counts.
    constructor(
        StreamProofs.Source memory source,
        uint32 version_,
        uint32 maxAge_,
        uint8 decimals_,
        bytes32 priceId_,
        string memory description_
    ) {
        if (source.threshold == 0 || source.threshold > 10_000) {
            revert StreamProofs.NotAThreshold(source.threshold);
        }
        (homeChain, stateMachine) = (source.homeChain, source.stateMachine);
        (workflowCreator, workflowNameHash) = (source.creator, source.workflowNameHash);
        (phaseIndex, payloadHash) = (source.phaseIndex, source.payloadHash);
        (avs, operatorSetId) = (source.operatorSet.avs, source.operatorSet.id);
        (verifier, isEcdsa, threshold) = (source.verifier, source.isEcdsa, source.threshold);
        (tableOverlap, maxAge, decimals) = (source.tableOverlap, maxAge_, decimals_);
        (priceId, description) = (priceId_, description_);
        (firstVersion, workflowVersion) = (version_, version_);
        DEFAULT_MIN_STAKE = _defaultMinStake(source);
    }

    // ── What happens ─────────────────────────────────────────────────────────────────────────────────

    /// @notice Takes a stream's value, as an aggregator's API gives its proof. Anybody may, in the transaction that reads it.
    /// Requirements: the value is a number (NotAPrice), no older than `maxAge` (TooOld) and not of the future (TooEarly); a quorum of
    /// the operator set has signed it for this stream (StreamProofs' errors, and the verifier's), under a table that holds `minStake`
    /// (RequiredStakeNotMet) and is no older than `maxTableAge` (TableExpired); `workflowVersion` does not exclude its version
    /// (OldVersion).
    /// One that is no newer than the latest has no effect: somebody was quicker, and whoever needed it can go on.
    function update(bytes calldata proof) public {
        StreamProofs.Proof memory told = abi.decode(proof, (StreamProofs.Proof));
        if (told.time <= _time) return;
        if (told.time > block.timestamp + LEAD) revert TooEarly(told.time);
        if (told.time + maxAge < block.timestamp) revert TooOld(told.time);
        int256 answer = told.value.length == 32 ? int256(uint256(bytes32(told.value))) : int256(0);
        if (told.value.length != 32 || answer != int192(answer)) revert NotAPrice(told.value);
        uint32 referenceTimestamp = StreamProofs.verify(_source(), told, Quorum.Limits(minStake(), maxTableAge()));
        if (told.version < workflowVersion && !_mayRollBack(told, referenceTimestamp)) {
            revert OldVersion(workflowVersion, told.version);
        }
        (_answer, _time, workflowVersion) = (int192(answer), uint32(told.time), told.version);
        emit AnswerUpdated(answer, told.time, told.time);
    }

    /// @notice `update`, as readers of Pyth's contract call it. It takes no fee.
    function updatePriceFeeds(bytes[] calldata updateData) external {
        for (uint256 i = 0; i < updateData.length; ++i) {
            update(updateData[i]);
        }
    }

    // ── Limits ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice The stake that an operator table must hold in its first weight column. By default, half of the operator set's
    ///         stake at deployment.
    function minStake() public view virtual returns (uint256) {
        return DEFAULT_MIN_STAKE;
    }

    /// @notice Seconds after its reference timestamp for which an operator table counts. By default, 10 days.
    function maxTableAge() public view virtual returns (uint32) {
        return Quorum.DEFAULT_TABLE_AGE;
    }

    // ── Chainlink's readers ──────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IAggregatorV3
    function version() external pure returns (uint256) {
        return 1;
    }

    /// @inheritdoc IAggregatorV3
    function latestRoundData() external view returns (uint80, int256, uint256, uint256, uint80) {
        return getRoundData(uint80(_time));
    }

    /// @notice A round's number is the second that its answer is of.
    function getRoundData(uint80 roundId) public view returns (uint80, int256, uint256, uint256, uint80) {
        if (roundId == 0 || roundId != _time) revert NoRound(roundId);
        uint256 updatedAt = latestTimestamp();
        return (roundId, _answer, updatedAt, updatedAt, roundId);
    }

    /// @inheritdoc IAggregator
    function latestAnswer() external view returns (int256) {
        return _answer;
    }

    /// @notice When the latest answer is of; never after the block, so that readers can subtract.
    function latestTimestamp() public view returns (uint256) {
        return _time < block.timestamp ? _time : block.timestamp;
    }

    /// @inheritdoc IAggregator
    function latestRound() external view returns (uint256) {
        return _time;
    }

    // ── Pyth's readers ───────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IPriceById
    function getUpdateFee(bytes[] calldata) external pure returns (uint256) {
        return 0;
    }

    /// @inheritdoc IPriceById
    function getPriceUnsafe(bytes32 id) public view returns (Price memory) {
        if (id != priceId || _time == 0) revert PriceFeedNotFound();
        if (_answer != int64(_answer)) revert PriceTooLarge(_answer);
        return Price(int64(_answer), 0, -int32(uint32(decimals)), latestTimestamp());
    }

    /// @inheritdoc IPriceById
    function getPriceNoOlderThan(bytes32 id, uint256 age) external view returns (Price memory price) {
        price = getPriceUnsafe(id);
        if (block.timestamp - price.publishTime > age) revert StalePrice();
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _defaultMinStake(StreamProofs.Source memory source) internal view virtual returns (uint256) {
        return Quorum.defaultLimits(source.verifier, source.operatorSet).minStake;
    }

    /// @dev A first attempt under a table newer than the latest answer started after that answer. So an execution of an earlier
    ///      version that is still running can never take the feed back, although a retry pins the newest table.
    function _mayRollBack(StreamProofs.Proof memory proof, uint32 referenceTimestamp) private view returns (bool) {
        return proof.version >= firstVersion && proof.attempt == 1 && referenceTimestamp > _time
            && proof.time > _time + VERSION_HOLD;
    }

    function _source() private view returns (StreamProofs.Source memory) {
        return StreamProofs.Source(
            homeChain,
            stateMachine,
            workflowCreator,
            workflowNameHash,
            phaseIndex,
            payloadHash,
            OperatorSet(avs, operatorSetId),
            verifier,
            isEcdsa,
            threshold,
            tableOverlap
        );
    }
}
