// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IGuard} from "../interfaces/IGuard.sol";
import {IPythPrices} from "../interfaces/IPythPrices.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {BoundedPrices} from "./BoundedPrices.sol";

/// @title Base contract of the pull oracles that have a trust policy, a guard and bounds
/// @notice Anyone can submit a value. The policy decides which definitions count, so workflow versions play no part.
/// While the guard is stopped, updates and reads revert. After a resume, only values with a later time are valid,
/// and an operator table from before the resume counts only while it is the latest.
abstract contract GuardedStream is BoundedPrices, IPythPrices {
    /// @notice The value's timestamp is too far in the future. Retry later, or have the operators check their clocks.
    error TooEarly(uint256 time);
    /// @notice The value precedes the guard's last resume. Submit a newer value.
    error BeforeResume(uint64 resumedAt, uint256 time);
    /// @notice The value's operator table precedes the guard's last resume and has been replaced, so it may list ejected
    /// operators. Start a new execution of the stream.
    error TableBeforeResume(uint64 resumedAt, uint32 referenceTimestamp);
    /// @notice Without a maximum age, anyone could submit an old value of their choice. Set `maxAge`.
    error NoMaxAge();
    /// @notice The policy belongs to a workflow with another name. Use the stream's own policy.
    error OtherPolicy(bytes32 expectedNameHash, bytes32 actualNameHash);
    /// @notice Updates are free, and the caller cannot take its ether back. Send `getUpdateFee`, which is zero.
    error RefundFailed(uint256 amount);

    /// @dev The number of seconds by which a value may be ahead of the block timestamp, as in StreamFeed.
    uint256 private constant MAX_CLOCK_LEAD = 60;

    ITrustPolicy public immutable policy;
    IGuard public immutable guard;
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
    uint256 public immutable minStake;
    uint32 public immutable maxTableAge;

    /// @dev Returns the ether after the function has finished, so that the caller's code runs on a settled state.
    modifier refunding() {
        _;
        _refund();
    }

    /// @param source The stream. Its operator set and threshold, and the minimum stake, must meet the policy's rules.
    constructor(
        StreamProofs.Source memory source,
        Quorum.Limits memory limits,
        ITrustPolicy policy_,
        Bounds memory bounds
    ) BoundedPrices(bounds) {
        if (source.threshold > Quorum.BASIS_POINTS) {
            revert StreamProofs.NotAThreshold(source.threshold);
        }
        if (bounds.maxAge == 0) revert NoMaxAge();
        Quorum.validate(limits);
        policy_.requireQuorum(source.operatorSet, source.threshold, limits.minStake);
        bytes32 nameHash = policy_.workflowNameHash();
        if (nameHash != source.workflowNameHash) revert OtherPolicy(source.workflowNameHash, nameHash);
        (policy, guard) = (policy_, policy_.guard());
        (homeChain, stateMachine) = (source.homeChain, source.stateMachine);
        (workflowCreator, workflowNameHash) = (source.creator, nameHash);
        (phaseIndex, payloadHash) = (source.phaseIndex, source.payloadHash);
        (avs, operatorSetId) = (source.operatorSet.avs, source.operatorSet.id);
        (verifier, isEcdsa, threshold) = (source.verifier, source.isEcdsa, source.threshold);
        (tableOverlap, minStake, maxTableAge) = (source.tableOverlap, limits.minStake, limits.maxTableAge);
    }

    /// @notice Verifies and stores the values in one encoded proof. A value that is not newer than the stored one is
    /// ignored without reverting, so concurrent updates do not fail.
    /// Requirements: the guard is not stopped (GuardStopped); the policy trusts the definition (DefinitionNotTrusted)
    /// and the initiator (InitiatorNotTrusted); the time is valid (TooOld, TooEarly, BeforeResume); a quorum signed the
    /// value for this stream (TableBeforeResume, and errors of StreamProofs, Quorum and the verifier).
    function update(bytes calldata proof) external {
        _update(proof, guard.requireRunning());
    }

    /// @inheritdoc IPythPrices
    function updatePriceFeeds(bytes[] calldata updateData) public payable refunding {
        uint64 resumedAt = guard.requireRunning();
        for (uint256 i = 0; i < updateData.length; ++i) {
            _update(updateData[i], resumedAt);
        }
    }

    /// @inheritdoc IPythPrices
    function updatePriceFeedsIfNecessary(
        bytes[] calldata updateData,
        bytes32[] calldata priceIds,
        uint64[] calldata publishTimes
    ) external payable {
        if (priceIds.length != publishTimes.length) revert InvalidArgument();
        uint64 resumedAt = guard.requireRunning();
        for (uint256 i = 0; i < priceIds.length; ++i) {
            uint256 time = _storedTime(priceIds[i]);
            if (time <= resumedAt || time < publishTimes[i]) return updatePriceFeeds(updateData);
        }
        revert NoFreshUpdate();
    }

    /// @inheritdoc IPythPrices
    function getUpdateFee(bytes[] calldata) external pure returns (uint256) {
        return 0;
    }

    /// @inheritdoc IPythPrices
    function getPriceUnsafe(bytes32 id) public view virtual returns (Price memory);

    /// @inheritdoc IPythPrices
    function getPriceNoOlderThan(bytes32 id, uint256 age) public view returns (Price memory price) {
        price = getPriceUnsafe(id);
        if (block.timestamp - price.publishTime > age) revert StalePrice();
    }

    function _update(bytes calldata proof, uint64 resumedAt) internal virtual;

    /// @dev Returns the timestamp of the stored price with this ID, or 0 if there is none or it is halted.
    function _storedTime(bytes32 id) internal view virtual returns (uint256);

    /// @dev Checks everything about a proof except its certificate and its age.
    function _requireTrusted(StreamProofs.Proof calldata proof, bytes32 definitionHash, uint64 resumedAt)
        internal
        view
    {
        uint64 time = proof.time;
        if (time > block.timestamp + MAX_CLOCK_LEAD) revert TooEarly(time);
        if (time <= resumedAt) revert BeforeResume(resumedAt, time);
        policy.requireTrustedExecution(definitionHash, proof.initiator);
    }

    /// @dev A stop may have served to eject operators, so a table from before the resume gets no overlap with its
    /// successor. Refusing every such table would stop the feed until EigenLayer's next one, for up to a week.
    function _requireTableSurvivedResume(uint32 referenceTimestamp, uint64 resumedAt) internal view {
        if (referenceTimestamp > resumedAt) return;
        if (referenceTimestamp != verifier.latestReferenceTimestamp(OperatorSet(avs, operatorSetId))) {
            revert TableBeforeResume(resumedAt, referenceTimestamp);
        }
    }

    /// @dev Caps a stored timestamp at the block's, so that readers' age calculations cannot underflow.
    function _capped(uint256 time) internal view returns (uint256) {
        return time < block.timestamp ? time : block.timestamp;
    }

    function _limits() internal view returns (Quorum.Limits memory) {
        return Quorum.Limits(minStake, maxTableAge);
    }

    function _source() internal view returns (StreamProofs.Source memory) {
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

    function _refund() private {
        if (msg.value == 0) return;
        (bool succeeded,) = msg.sender.call{value: msg.value}("");
        if (!succeeded) revert RefundFailed(msg.value);
    }
}
