// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {PausableUpgradeable} from "@openzeppelin/contracts-upgradeable/utils/PausableUpgradeable.sol";
import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";

import {WorkflowStateMachineStorage} from "./WorkflowStateMachineStorage.sol";
import {ICertificateVerifier, OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineErrors} from "./interfaces/IWorkflowStateMachine.sol";
import {Payloads} from "./libraries/Payloads.sol";
import {PhaseDigests} from "./libraries/PhaseDigests.sol";
import {PhaseResults} from "./libraries/PhaseResults.sol";
import {PhaseSets} from "./libraries/PhaseSets.sol";
import {StakeTables} from "./libraries/StakeTables.sol";

/// @title Storage accessors shared by WorkflowStateMachine and WorkflowRegistry
/// @notice The pause flag and the reentrancy guard use fixed slots. Both contracts run on the proxy's storage,
/// so they share that state.
abstract contract WorkflowRecords is
    IWorkflowStateMachineErrors,
    WorkflowStateMachineStorage,
    PausableUpgradeable,
    ReentrancyGuardTransient
{
    using PhaseResults for Phase;
    using PhaseSets for uint64;

    /// @dev Values that a call would otherwise read again for each phase that it starts. A cache serves one execution.
    struct CallCache {
        bytes32 payloadHash; // zero until it is needed
        StakeTables.StakeCache stakes;
    }

    // ── Constants ────────────────────────────────────────────────────────────────────────────────────

    uint256 internal constant WORD = PhaseResults.WORD;
    /// @dev The number of storage slots that a PhaseConfig occupies.
    uint256 private constant CONFIG_SLOTS = 6;
    /// @dev The number of phases that `resolvedFirst` covers.
    uint256 private constant FIRST_PHASES = 16;
    uint32 internal constant FIRST_ATTEMPT = 1;

    // ── Lookups ──────────────────────────────────────────────────────────────────────────────────────

    function _workflow(bytes32 workflowId) internal view returns (Workflow storage workflow) {
        workflow = _state().workflows[workflowId];
        if (workflow.creator == address(0)) revert UnknownWorkflow(workflowId);
    }

    function _execution(bytes32 executionId) internal view returns (Execution storage execution) {
        execution = _state().executions[executionId];
        if (execution.status == ExecutionStatus.NONE) revert UnknownExecution(executionId);
    }

    function _phase(bytes32 executionId, Execution storage execution, uint32 phaseIndex)
        internal
        view
        returns (Phase storage)
    {
        if (phaseIndex >= execution.phaseCount) revert UnknownPhase(executionId, phaseIndex);
        return execution.phases[phaseIndex];
    }

    function _workflowIdOf(Execution storage execution) internal view returns (bytes32) {
        uint24 number = execution.workflowNumber;
        return number == 0 ? execution.workflowId : _state().workflowIds[number];
    }

    function _workflowOf(Execution storage execution) internal view returns (Workflow storage) {
        return _state().workflows[_workflowIdOf(execution)];
    }

    /// @dev Returns the bitmask of resolved phases, which no longer block their dependents.
    function _resolvedOf(Execution storage execution) internal view returns (uint64) {
        // Only releases without workflow numbers recorded the first phases in `resolvedMask`.
        if (execution.phaseCount <= FIRST_PHASES && execution.workflowNumber != 0) return execution.resolvedFirst;
        return execution.resolvedFirst | execution.resolvedMask;
    }

    /// @dev Returns a phase's status, whatever the time. A phase that is skipped before it starts gets no slot. It is
    /// recognized as the only kind of phase that is resolved while its record says PENDING.
    function _recordedStatus(Execution storage execution, uint32 index) internal view returns (PhaseStatus status) {
        status = execution.phases[index].status;
        if (status == PhaseStatus.PENDING && _resolvedOf(execution).has(index)) status = PhaseStatus.SKIPPED;
    }

    /// @dev Returns the number of a phase's latest attempt, or 0 if it has had none. A skip counts as an attempt.
    function _attemptOf(Execution storage execution, uint32 index) internal view returns (uint32 attempt) {
        attempt = execution.phases[index].attempt;
        if (attempt == 0 && _resolvedOf(execution).has(index)) attempt = FIRST_ATTEMPT;
    }

    /// @dev Notes that a record exists which earlier releases would misread, so that no upgrade may return to them.
    function _noteCompactRecord() internal {
        _state().hasCompactRecords = true;
    }

    /// @dev Returns `workflow.phases[index]` without a bounds check. The caller must ensure that `index` is in range.
    function _config(Workflow storage workflow, uint32 index) internal view returns (PhaseConfig storage config) {
        PhaseConfig[] storage configs = workflow.phases;
        assembly ("memory-safe") {
            mstore(0, configs.slot)
            config.slot := add(keccak256(0, 0x20), mul(index, CONFIG_SLOTS))
        }
    }

    /// @dev Returns the execution's overall deadline, or 0 if it has none.
    function _deadlineOf(Workflow storage workflow, Execution storage execution) internal view returns (uint64) {
        uint64 timeout = workflow.executionTimeout;
        return timeout == 0 ? 0 : execution.startedAt + timeout;
    }

    /// @dev Returns the deadline of an attempt that starts at `startedAt`, capped at the execution's overall deadline.
    function _deadlineFrom(
        uint64 startedAt,
        Workflow storage workflow,
        Execution storage execution,
        PhaseConfig storage config
    ) internal view returns (uint64 deadline) {
        deadline = startedAt + config.timeout;
        uint64 overall = _deadlineOf(workflow, execution);
        if (overall != 0 && overall < deadline) deadline = overall;
    }

    function _operatorSet(Workflow storage workflow, PhaseConfig storage config, uint32 index)
        internal
        view
        returns (OperatorSet memory)
    {
        bool foreign = config.flags & FLAG_FOREIGN_AVS != 0;
        return OperatorSet(foreign ? workflow.avsOf[index] : _state().avs, config.operatorSetId);
    }

    function _isEcdsa(PhaseConfig storage config) internal view returns (bool) {
        return config.flags & FLAG_ECDSA != 0;
    }

    /// @dev Returns the certificate verifier for the curve of the phase's operator set.
    function _verifierOf(PhaseConfig storage config) internal view returns (ICertificateVerifier) {
        State storage state = _state();
        return ICertificateVerifier(_isEcdsa(config) ? state.ecdsaVerifier : state.verifier);
    }

    function _requiredStake(PhaseConfig storage config) internal view returns (uint256) {
        return config.flags & FLAG_ANY_STAKE != 0 ? 0 : config.requiredStake;
    }

    /// @dev Returns the operator set's latest table if its curve is still accepted and it has the required stake.
    /// Otherwise returns the encoded error.
    function _latestTable(
        StakeTables.StakeCache memory stakeCache,
        PhaseConfig storage config,
        OperatorSet memory operatorSet
    ) internal view returns (uint32 referenceTimestamp, bytes memory errorData) {
        if (!_isEcdsa(config)) errorData = _bn254CutoffError();
        if (errorData.length != 0) return (0, errorData);
        return StakeTables.latestTable(stakeCache, _verifierOf(config), operatorSet, _requiredStake(config));
    }

    /// @dev Returns the encoded Bn254Ended error if the BN254 cutoff has passed, and empty bytes otherwise.
    function _bn254CutoffError() internal view returns (bytes memory errorData) {
        uint32 lastSecond = _state().bn254End;
        if (lastSecond == 0 || block.timestamp <= lastSecond) return errorData;
        return StakeTables.encodeError(Bn254Ended.selector, lastSecond, block.timestamp);
    }

    // ── Results and inputs ───────────────────────────────────────────────────────────────────────────

    /// @dev Returns the phase that supplies this phase's result: the phase itself or, if it failed, the last fallback
    /// that ran.
    function _resultSource(Workflow storage workflow, Execution storage execution, uint32 index)
        internal
        view
        returns (Phase storage phase)
    {
        phase = execution.phases[index];
        while (phase.status == PhaseStatus.TIMED_OUT || phase.status == PhaseStatus.FAILED) {
            PhaseConfig storage config = _config(workflow, index);
            if (config.onFailure != FailurePolicy.FALLBACK) break;
            index = config.fallbackPhase;
            phase = execution.phases[index];
        }
    }

    /// @dev Returns the hash of the phase's result, or zero if the phase has not completed.
    function _resultHashOf(Phase storage phase) internal view returns (bytes32) {
        return phase.status == PhaseStatus.COMPLETED ? phase.hashOf() : bytes32(0);
    }

    /// @dev Returns the hash of the phase's inputs. The hash is stored only if it includes trigger data; otherwise
    /// recomputing is cheaper than storing. Older releases also stored it for other phases.
    function _inputsHash(
        CallCache memory cache,
        Workflow storage workflow,
        Execution storage execution,
        PhaseConfig storage config,
        Phase storage phase
    ) internal view returns (bytes32 inputsHash) {
        if (config.flags & FLAG_TRIGGERED_BY_SOURCE != 0) inputsHash = phase.inputsHash;
        if (inputsHash == 0) inputsHash = _untriggeredInputsHash(cache, workflow, execution, config);
    }

    function _untriggeredInputsHash(
        CallCache memory cache,
        Workflow storage workflow,
        Execution storage execution,
        PhaseConfig storage config
    ) internal view returns (bytes32) {
        uint32[] memory dependencies = _dependencies(config);
        bytes32[] memory resultHashes = new bytes32[](dependencies.length);
        for (uint256 i = 0; i < dependencies.length; ++i) {
            resultHashes[i] = _resultHashOf(_resultSource(workflow, execution, dependencies[i]));
        }
        if (cache.payloadHash == 0) cache.payloadHash = Payloads.hashOf(_state(), execution);
        return PhaseDigests.inputsHash(cache.payloadHash, dependencies, resultHashes);
    }

    /// @dev Returns the phase's dependencies in definition order. Ascending lists are derived from the bitmask instead
    /// of being stored.
    function _dependencies(PhaseConfig storage config) internal view returns (uint32[] memory dependencies) {
        uint64 mask = config.dependencyMask;
        uint32[] storage stored = config.dependencies;
        // A list with fewer than two entries is always ascending, so skip the storage read.
        if (mask.withoutLowest() == 0 || stored.length == 0) return mask.members();
        // The compiler's own copy of the whole list adds 400 bytes to the state machine.
        dependencies = new uint32[](stored.length);
        for (uint256 i = 0; i < dependencies.length; ++i) {
            dependencies[i] = stored[i];
        }
    }
}
