// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {IAggregator} from "../interfaces/IAggregator.sol";
import {IAggregatorV3} from "../interfaces/IAggregatorV3.sol";
import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IPriceById} from "../interfaces/IPriceById.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";

/// @title Pull oracle that stores the latest value of a stream
/// @notice Anyone can update the feed with a newer value signed by a quorum of operators. Updates are not reimbursed.
/// The feed implements Chainlink's and Pyth's read interfaces. All trust settings are immutable. This contract derives
/// its minimum stake and maximum table age; StreamFeedWithLimits takes them as an argument.
contract StreamFeed is IAggregatorV3, IAggregator, IPriceById {
    /// @notice The value is not a 32-byte integer that fits in an int192. Return an `int` from the phase.
    error NotAPrice(bytes value);
    /// @notice The value's timestamp is too far in the future. Retry later, or have the operators check their clocks.
    error TooEarly(uint256 time);
    /// @notice The value is older than the feed's `maxAge`. Submit a newer value.
    error TooOld(uint256 time);
    /// @notice The feed has moved to a newer workflow version. Submit a value from an execution of that version.
    error OldVersion(uint32 latest, uint32 actual);
    /// @notice The feed stores only the latest round. Use `latestRoundData`.
    error NoRound(uint80 roundId);
    /// @notice The price does not fit in the 64 bits of Pyth's format. Use `latestRoundData`.
    error PriceTooLarge(int256 answer);

    event AnswerUpdated(int256 indexed current, uint256 indexed roundId, uint256 updatedAt);

    /// @dev The number of seconds by which a value may be ahead of the block timestamp. Operators sign between blocks,
    /// and gas estimation runs against an older block.
    uint256 private constant MAX_CLOCK_LEAD = 60;
    /// @dev The minimum time for which the latest value's workflow version locks out earlier versions.
    uint256 private constant VERSION_LOCKOUT = 1 days;

    // These are immutables because each storage read costs 2,100 gas.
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
    /// @notice The maximum age of a submitted value, in seconds.
    uint32 public immutable maxAge;
    uint8 public immutable decimals;
    /// @notice The price ID for the Pyth-compatible functions.
    bytes32 public immutable priceId;
    /// @notice The lowest workflow version that the feed ever accepts.
    uint32 public immutable firstVersion;
    uint256 private immutable DEFAULT_MIN_STAKE;
    string public description;

    /// @dev The latest value. It shares one slot with its timestamp and version, so an update writes a single slot.
    int192 private _answer;
    uint32 private _time;
    /// @notice The workflow version of the latest value. Earlier versions, whose code may have had bugs, are rejected
    /// until the feed has had no update for a day and a newer operator table exists. The lockout is temporary because
    /// the feed cannot check that a version is registered, so one forged value could otherwise block the feed
    /// permanently.
    uint32 public workflowVersion;

    /// @param source The stream and operator set that the feed trusts.
    /// @param version_ The lowest workflow version to accept.
    /// @param maxAge_ The maximum age of a submitted value, in seconds.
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

    // ── Updates ──────────────────────────────────────────────────────────────────────────────────────

    /// @notice Verifies and stores a stream value. Anyone may call this function, typically in the transaction that
    /// reads the price. A value that is not newer than the stored one is ignored without reverting, so concurrent
    /// updates do not fail.
    /// @param proof The encoded proof from an aggregator's API.
    /// Requirements: the value is an integer (NotAPrice), no older than `maxAge` (TooOld) and not from the future
    /// (TooEarly); a quorum of the operator set signed it for this stream (errors of StreamProofs and the verifier);
    /// the operator table holds `minStake` (RequiredStakeNotMet) and is no older than `maxTableAge` (TableExpired); the
    /// workflow version is not locked out (OldVersion).
    function update(bytes calldata proof) public {
        StreamProofs.Proof memory decoded = abi.decode(proof, (StreamProofs.Proof));
        if (decoded.time <= _time) return;
        if (decoded.time > block.timestamp + MAX_CLOCK_LEAD) revert TooEarly(decoded.time);
        if (decoded.time + maxAge < block.timestamp) revert TooOld(decoded.time);
        int256 answer = decoded.value.length == 32 ? int256(uint256(bytes32(decoded.value))) : int256(0);
        if (decoded.value.length != 32 || answer != int192(answer)) revert NotAPrice(decoded.value);
        uint32 referenceTimestamp = StreamProofs.verify(_source(), decoded, Quorum.Limits(minStake(), maxTableAge()));
        if (decoded.version < workflowVersion && !_mayRollBack(decoded, referenceTimestamp)) {
            revert OldVersion(workflowVersion, decoded.version);
        }
        (_answer, _time, workflowVersion) = (int192(answer), uint32(decoded.time), decoded.version);
        emit AnswerUpdated(answer, decoded.time, decoded.time);
    }

    /// @notice Calls `update` for each proof. This is the Pyth-compatible entry point, and it charges no fee.
    function updatePriceFeeds(bytes[] calldata updateData) external {
        for (uint256 i = 0; i < updateData.length; ++i) {
            update(updateData[i]);
        }
    }

    // ── Limits ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the minimum total stake of an operator table, in the first stake weight type. Defaults to half
    /// of the operator set's stake at deployment.
    function minStake() public view virtual returns (uint256) {
        return DEFAULT_MIN_STAKE;
    }

    /// @notice Returns the number of seconds after its reference timestamp for which an operator table is accepted.
    /// Defaults to 10 days.
    function maxTableAge() public view virtual returns (uint32) {
        return Quorum.DEFAULT_TABLE_AGE;
    }

    // ── Chainlink-compatible getters ─────────────────────────────────────────────────────────────────

    /// @inheritdoc IAggregatorV3
    function version() external pure returns (uint256) {
        return 1;
    }

    /// @inheritdoc IAggregatorV3
    function latestRoundData() external view returns (uint80, int256, uint256, uint256, uint80) {
        return getRoundData(uint80(_time));
    }

    /// @notice Returns the latest round, and reverts with NoRound for any other. A round's ID is the timestamp of its
    /// value.
    function getRoundData(uint80 roundId) public view returns (uint80, int256, uint256, uint256, uint80) {
        if (roundId == 0 || roundId != _time) revert NoRound(roundId);
        uint256 updatedAt = latestTimestamp();
        return (roundId, _answer, updatedAt, updatedAt, roundId);
    }

    /// @inheritdoc IAggregator
    function latestAnswer() external view returns (int256) {
        return _answer;
    }

    /// @notice Returns the timestamp of the latest value, capped at the block timestamp so that age calculations cannot
    /// underflow.
    function latestTimestamp() public view returns (uint256) {
        return _time < block.timestamp ? _time : block.timestamp;
    }

    /// @inheritdoc IAggregator
    function latestRound() external view returns (uint256) {
        return _time;
    }

    // ── Pyth-compatible getters ──────────────────────────────────────────────────────────────────────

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

    /// @dev Returns true if a value from an earlier workflow version may replace the latest value. A first attempt
    /// under a table that is newer than the latest value must have started after that value. An old execution that is
    /// still running therefore cannot roll the feed back, even though its retries pin the latest table.
    function _mayRollBack(StreamProofs.Proof memory proof, uint32 referenceTimestamp) private view returns (bool) {
        return proof.version >= firstVersion && proof.attempt == 1 && referenceTimestamp > _time
            && proof.time > _time + VERSION_LOCKOUT;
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
