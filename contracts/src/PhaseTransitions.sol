// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {PhaseConditions} from "./PhaseConditions.sol";
import {OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IWorkflowStateMachineEvents} from "./interfaces/IWorkflowStateMachine.sol";
import {PhaseSets} from "./libraries/PhaseSets.sol";
import {StakeTables} from "./libraries/StakeTables.sol";

/// @title State transitions of an execution's phases
/// @notice Transitions run within one transaction and without recursion. `_resolve` marks a phase as resolved and
/// returns its dependents. `_advance` starts the dependents whose dependencies are all resolved. `_applyFailurePolicy` applies the
/// failure policy to a phase that cannot start or whose last attempt timed out: it fails the execution, resolves the
/// phase, or starts a fallback. A phase whose condition is false given its dependencies' results is skipped or fails
/// immediately. Each phase starts at most once per transition, so the work is bounded by the number of phases.
abstract contract PhaseTransitions is IWorkflowStateMachineEvents, PhaseConditions {
    using PhaseSets for uint64;

    // ── Ending phases ────────────────────────────────────────────────────────────────────────────────

    /// @dev Marks a phase as resolved, together with the chain of phases for which it is the fallback. Returns the
    /// dependents of the primary phase, because fallbacks have no dependents of their own.
    function _resolve(Execution storage execution, Workflow storage workflow, uint32 index)
        internal
        returns (uint64 unblocked)
    {
        PhaseConfig storage config = _config(workflow, index);
        uint64 resolved = PhaseSets.only(index);
        while (config.flags & FLAG_IS_FALLBACK != 0) {
            uint32 primary = config.primary;
            resolved |= PhaseSets.only(primary);
            config = _config(workflow, primary);
        }
        uint16 first = uint16(resolved);
        if (first != 0) execution.resolvedFirst |= first;
        if (first != resolved) execution.resolvedMask |= resolved ^ first;
        return config.dependentMask;
    }

    /// @dev Starts each phase in `unblocked` whose dependencies are all resolved, in index order. Completes the execution
    /// if no phase remains.
    function _advance(
        CallCache memory cache,
        bytes32 executionId,
        Execution storage execution,
        Workflow storage workflow,
        uint64 unblocked
    ) internal {
        while (unblocked != 0 && execution.status == ExecutionStatus.RUNNING) {
            uint32 index = unblocked.lowest();
            unblocked = unblocked.withoutLowest();
            if (_config(workflow, index).dependencyMask & ~_resolvedOf(execution) != 0) continue;
            unblocked |= _open(cache, executionId, execution, workflow, index);
        }
        // A failed execution always has an unresolved non-fallback phase, so it cannot be marked completed here.
        if (_resolvedOf(execution) | workflow.fallbackMask != PhaseSets.first(execution.phaseCount)) return;
        execution.status = ExecutionStatus.COMPLETED;
        emit WorkflowCompleted(executionId);
    }

    /// @dev Starts the phase's next attempt, or applies its failure policy if it cannot start. Returns the dependents
    /// that were unblocked.
    function _open(
        CallCache memory cache,
        bytes32 executionId,
        Execution storage execution,
        Workflow storage workflow,
        uint32 index
    ) internal returns (uint64 unblocked) {
        if (_startOrEnd(cache, executionId, execution, workflow, index)) return 0;
        return _applyFailurePolicy(cache, executionId, execution, workflow, index);
    }

    /// @dev Handles a phase that was skipped or has failed permanently, according to its failure policy. Returns the
    /// dependents that were unblocked.
    function _applyFailurePolicy(
        CallCache memory cache,
        bytes32 executionId,
        Execution storage execution,
        Workflow storage workflow,
        uint32 index
    ) internal returns (uint64 unblocked) {
        while (true) {
            // A phase that has failed has a record, and one that was skipped instead of starting has none.
            if (execution.phases[index].status == PhaseStatus.PENDING) {
                return _resolve(execution, workflow, index);
            }
            PhaseConfig storage config = _config(workflow, index);
            FailurePolicy policy = config.onFailure;
            if (policy == FailurePolicy.FAIL_EXECUTION) {
                _fail(executionId, execution, index);
                return 0;
            }
            if (policy == FailurePolicy.CONTINUE) {
                emit PhaseGivenUp(executionId, index);
                return _resolve(execution, workflow, index);
            }
            uint32 fallbackIndex = config.fallbackPhase;
            emit PhaseFellBack(executionId, index, fallbackIndex);
            if (_startOrEnd(cache, executionId, execution, workflow, fallbackIndex)) return 0;
            index = fallbackIndex;
        }
    }

    function _timeOut(bytes32 executionId, uint32 index, Phase storage phase, uint64 deadline) internal {
        phase.status = PhaseStatus.TIMED_OUT;
        emit PhaseTimedOut(executionId, index, phase.attempt, deadline);
    }

    function _fail(bytes32 executionId, Execution storage execution, uint32 index) internal {
        execution.status = ExecutionStatus.FAILED;
        emit WorkflowFailed(executionId, index);
    }

    // ── Starting phases ─────────────────────────────────────────────────────────────────────────

    /// @dev Starts the phase's next attempt. If the attempt cannot start, skips the phase or marks it as failed, and
    /// returns false. The caller must then resolve a skipped phase, which is all that records the skip.
    function _startOrEnd(
        CallCache memory cache,
        bytes32 executionId,
        Execution storage execution,
        Workflow storage workflow,
        uint32 index
    ) private returns (bool started) {
        Phase storage phase = execution.phases[index];
        PhaseConfig storage config = _config(workflow, index);
        // Dependency results never change, so the condition is evaluated only before the first attempt.
        bool isUnmet = phase.status == PhaseStatus.PENDING && _decisionOf(workflow, execution, config) == Decision.UNMET;
        bytes memory errorData = isUnmet
            ? abi.encodeWithSelector(TriggerNotMet.selector)
            : _start(cache, executionId, execution, workflow, index);
        if (errorData.length == 0) return true;
        uint32 attempt = phase.attempt + 1;
        if (isUnmet && config.flags & FLAG_SKIP_IF_UNMET != 0) {
            _noteCompactRecord();
            emit PhaseSkipped(executionId, index, attempt);
        } else {
            phase.attempt = attempt;
            phase.status = PhaseStatus.FAILED;
            emit PhaseFailed(executionId, index, attempt, bytes4(errorData));
        }
    }

    /// @dev Starts the phase's next attempt. If the attempt cannot start, changes no state and returns the encoded
    /// error.
    function _start(
        CallCache memory cache,
        bytes32 executionId,
        Execution storage execution,
        Workflow storage workflow,
        uint32 index
    ) internal returns (bytes memory errorData) {
        PhaseConfig storage config = _config(workflow, index);
        OperatorSet memory operatorSet = _operatorSet(workflow, config, index);
        uint64 deadline = _deadlineFrom(uint64(block.timestamp), workflow, execution, config);
        uint32 referenceTimestamp;
        (referenceTimestamp, errorData) = _usableTable(cache.stakes, config, operatorSet, deadline);
        if (errorData.length != 0) return errorData;

        Phase storage phase = execution.phases[index];
        uint32 attempt = phase.attempt + 1;
        PhaseStatus status;
        bytes32 inputsHash;
        if (attempt == FIRST_ATTEMPT) {
            bool waits = config.flags & FLAG_TRIGGERED_BY_SOURCE != 0;
            status = waits ? PhaseStatus.CONDITIONAL_WAITING : PhaseStatus.ACTIVE;
            inputsHash = _untriggeredInputsHash(cache, workflow, execution, config);
        } else {
            // A retry keeps the previous attempt's status, so a triggered phase stays triggered.
            status = phase.status;
            inputsHash = _inputsHash(cache, workflow, execution, config, phase);
        }
        phase.status = status;
        phase.attempt = attempt;
        phase.referenceTimestamp = referenceTimestamp;
        phase.startedAt = uint32(block.timestamp);
        phase.startedBlock = uint40(block.number);
        if (status == PhaseStatus.ACTIVE) {
            emit PhaseStarted(
                executionId, index, attempt, operatorSet.avs, operatorSet.id, referenceTimestamp, deadline, inputsHash
            );
        } else {
            emit ConditionalTriggerSet(
                executionId, index, attempt, operatorSet.avs, operatorSet.id, referenceTimestamp, deadline, inputsHash
            );
        }
    }

    /// @dev Returns the operator set's latest table if it has the required stake and stays valid until the deadline.
    /// Otherwise returns the encoded error.
    function _usableTable(
        StakeTables.StakeCache memory stakeCache,
        PhaseConfig storage config,
        OperatorSet memory operatorSet,
        uint64 deadline
    ) private view returns (uint32 referenceTimestamp, bytes memory errorData) {
        (referenceTimestamp, errorData) = _latestTable(stakeCache, config, operatorSet);
        if (errorData.length == 0) {
            errorData = StakeTables.checkFresh(
                _verifierOf(config), operatorSet, referenceTimestamp, deadline, _state().maxTableAge
            );
        }
    }
}
