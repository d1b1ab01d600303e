// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ICertificateVerifier, OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {IGuard} from "../interfaces/IGuard.sol";
import {ITrustPolicy} from "../interfaces/ITrustPolicy.sol";
import {CallRule} from "../libraries/CallRule.sol";
import {DefinitionProofs} from "../libraries/DefinitionProofs.sol";
import {Quorum} from "../libraries/Quorum.sol";
import {StreamProofs} from "../libraries/StreamProofs.sol";
import {AllowedCalls} from "./AllowedCalls.sol";

/// @title Makes the calls that a quorum certified in a tick of `Workflow.watch`
/// @notice Anyone can submit a tick, with the proof of a guarded feed. A tick acts only if its operators read a block
/// that already had the previous action, so one need acts once. The contract has no owner.
/// @dev A tick's value is packed: this contract's address, the number (uint64) and hash of the block that the operators
/// read on this chain, the calls' gas limit (uint32), and the calls.
contract StreamForwarder is AllowedCalls {
    /// @notice The tick was observed before the latest action took effect. Submit a later tick.
    error AlreadyActed(uint256 actedInBlock, uint256 observedBlock);
    /// @notice The block that the operators read is not an ancestor of this block, as after a reorg. Submit a later
    /// tick.
    error ObservedOtherBlock(uint256 observedBlock);
    /// @notice The tick's calls are for another forwarder. Submit them to `expected`.
    error OtherForwarder(address expected);
    /// @notice The tick is older than the forwarder's `maxAge`. Submit a later tick.
    error CallExpired(uint256 time);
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

    /// @param valueHash The keccak256 hash of the tick's value.
    /// @param time The time at which the tick was due.
    event Forwarded(bytes32 indexed valueHash, uint256 time);

    /// @dev The number of seconds by which a tick may be ahead of the block timestamp, as in the feeds.
    uint256 private constant MAX_CLOCK_LEAD = 60;
    /// @dev Honest operators sign no longer value, and an arbiter's search for evidence ends at this length.
    uint256 private constant MAX_VALUE_BYTES = 2_560;
    uint256 private constant BLOCK_START = 20;
    uint256 private constant HASH_START = 28;
    uint256 private constant GAS_START = 60;
    uint256 private constant CALLS_START = 64;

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
    /// @notice The seconds after a tick's due time for which its calls can be made.
    uint32 public immutable maxAge;

    /// @notice The block of the latest action, or else that of the deployment.
    uint256 public actedInBlock = block.number;

    /// @param source The stream. Its operator set and threshold, and the minimum stake, must meet the policy's rules.
    constructor(
        StreamProofs.Source memory source,
        Quorum.Limits memory limits,
        ITrustPolicy policy_,
        uint32 maxAge_,
        AllowedCall[] memory calls
    ) AllowedCalls(calls, source.homeChain == block.chainid) {
        if (source.threshold > Quorum.BASIS_POINTS) revert StreamProofs.NotAThreshold(source.threshold);
        if (maxAge_ == 0) revert NoMaxAge();
        Quorum.validate(limits);
        policy_.requireQuorum(source.operatorSet, source.threshold, limits.minStake);
        bytes32 nameHash = policy_.workflowNameHash();
        if (nameHash != source.workflowNameHash) revert OtherPolicy(source.workflowNameHash, nameHash);
        (policy, guard, maxAge) = (policy_, policy_.guard(), maxAge_);
        (homeChain, stateMachine) = (source.homeChain, source.stateMachine);
        (workflowCreator, workflowNameHash) = (source.creator, nameHash);
        (phaseIndex, payloadHash) = (source.phaseIndex, source.payloadHash);
        (avs, operatorSetId) = (source.operatorSet.avs, source.operatorSet.id);
        (verifier, isEcdsa, threshold) = (source.verifier, source.isEcdsa, source.threshold);
        (tableOverlap, minStake, maxTableAge) = (source.tableOverlap, limits.minStake, limits.maxTableAge);
    }

    /// @notice Verifies a tick and makes its calls. If a call reverts, nothing is recorded.
    /// Requirements: the tick has calls (NotCalls) for this contract (OtherForwarder) and chain (CallsForOtherChain);
    /// it read a block of this chain (ObservedOtherBlock) that has the latest action (AlreadyActed); its time is valid
    /// (CallExpired, TooEarly, BeforeResume); the guard is not stopped (GuardStopped); the policy trusts the definition
    /// (DefinitionNotTrusted) and the initiator (InitiatorNotTrusted); a quorum signed it for this stream
    /// (TableBeforeResume, and errors of StreamProofs, Quorum and the verifier); each call is listed (CallNotAllowed),
    /// gets its gas (TooLittleGas) and succeeds (TargetWithoutCode, CallReverted).
    /// @dev A tick without calls is verified before it is rejected, whatever its age. Simulating one therefore shows
    /// whether the next call would be accepted.
    function update(bytes calldata proof) external {
        DefinitionProofs.Single calldata single = DefinitionProofs.decode(proof);
        bytes calldata value = single.proof.value;
        if (value.length == 0) _verify(single.proof, single.definitionHash);
        if (value.length <= CALLS_START || value.length > MAX_VALUE_BYTES) revert NotCalls();
        if (address(bytes20(value)) != address(this)) revert OtherForwarder(address(bytes20(value)));
        _requireCurrent(uint64(bytes8(value[BLOCK_START:])), bytes32(value[HASH_START:]));
        _verify(single.proof, single.definitionHash);
        // No tick can have observed this block yet, so this also rejects a reentrant update.
        actedInBlock = block.number;
        emit Forwarded(keccak256(value), single.proof.time);
        _forward(value[CALLS_START:], uint32(bytes4(value[GAS_START:])));
    }

    /// @notice Returns `actedInBlock`. GasDeposits pays for an update that advances this number.
    function latestRound() external view returns (uint256) {
        return actedInBlock;
    }

    /// @dev The EVM knows the last 256 hashes. On a chain with fast blocks, a valid tick may have read an older block.
    function _requireCurrent(uint256 observedBlock, bytes32 observedHash) private view {
        if (CallRule.isVoid(observedBlock, actedInBlock)) revert AlreadyActed(actedInBlock, observedBlock);
        bytes32 canonical = blockhash(observedBlock);
        if (observedBlock >= block.number || (canonical != 0 && canonical != observedHash)) {
            revert ObservedOtherBlock(observedBlock);
        }
    }

    /// @dev Applies the rules of GuardedStream, whose price interface a forwarder must not inherit.
    function _verify(StreamProofs.Proof calldata proof, bytes32 definitionHash) private {
        (uint256 time, uint64 resumedAt) = (proof.time, guard.requireRunning());
        if (proof.value.length != 0 && CallRule.hasExpired(time, maxAge)) revert CallExpired(time);
        if (time > block.timestamp + MAX_CLOCK_LEAD) revert TooEarly(time);
        if (time <= resumedAt) revert BeforeResume(resumedAt, time);
        policy.requireTrustedExecution(definitionHash, proof.initiator);
        uint32 table = DefinitionProofs.verify(
            _source(), proof, DefinitionProofs.SINGLE, definitionHash, Quorum.Limits(minStake, maxTableAge)
        );
        if (table <= resumedAt && table != verifier.latestReferenceTimestamp(OperatorSet(avs, operatorSetId))) {
            revert TableBeforeResume(resumedAt, table);
        }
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
