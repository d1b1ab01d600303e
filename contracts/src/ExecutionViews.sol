// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {WorkflowRecords} from "./WorkflowRecords.sol";
import {OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IWorkflowExecutions} from "./interfaces/IWorkflowStateMachine.sol";
import {Payloads} from "./libraries/Payloads.sol";
import {PhaseDigests} from "./libraries/PhaseDigests.sol";
import {PhaseResults} from "./libraries/PhaseResults.sol";

/// @title View functions for executions and their phases
abstract contract ExecutionViews is IWorkflowExecutions, WorkflowRecords {
    using PhaseResults for Phase;

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IWorkflowExecutions
    function getExecution(bytes32 executionId) external view returns (ExecutionView memory) {
        Execution storage execution = _execution(executionId);
        return ExecutionView({
            asOf: uint64(block.timestamp),
            executionId: executionId,
            workflowId: _workflowIdOf(execution),
            initiator: execution.initiator,
            status: execution.status,
            startedAt: execution.startedAt,
            deadline: _deadlineOf(_workflowOf(execution), execution),
            phaseCount: execution.phaseCount,
            resolvedMask: _resolvedOf(execution),
            payload: Payloads.read(_state(), execution)
        });
    }

    /// @inheritdoc IWorkflowExecutions
    function getPhase(bytes32 executionId, uint32 phaseIndex) external view returns (PhaseView memory view_) {
        Execution storage execution = _execution(executionId);
        Phase storage phase = _phase(executionId, execution, phaseIndex);
        Workflow storage workflow = _workflowOf(execution);
        PhaseConfig storage config = _config(workflow, phaseIndex);

        view_.asOf = uint64(block.timestamp);
        view_.blockNumber = uint64(block.number);
        view_.executionStatus = execution.status;
        view_.workflowId = _workflowIdOf(execution);
        view_.definitionHash = workflow.definitionHash;
        view_.phaseType = config.phaseType;
        view_.status = _statusOf(executionId, phaseIndex);
        view_.attempt = _attemptOf(execution, phaseIndex);
        OperatorSet memory operatorSet = _operatorSet(workflow, config, phaseIndex);
        view_.avs = operatorSet.avs;
        view_.operatorSetId = operatorSet.id;
        view_.consensusThreshold = config.consensusThreshold;
        view_.referenceTimestamp = phase.referenceTimestamp;
        view_.startedAt = phase.startedAt;
        view_.startedBlock = phase.startedBlock;
        if (phase.startedAt != 0) {
            view_.deadline = _deadlineFrom(phase.startedAt, workflow, execution, config);
            CallCache memory cache;
            view_.inputsHash = _inputsHash(cache, workflow, execution, config, phase);
        }
        view_.result = phase.read();
        view_.resultHash = _resultHashOf(phase);
        view_.aggregators = _state().aggregators;
        view_.curve = _isEcdsa(config) ? CurveType.ECDSA : CurveType.BN254;
    }

    /// @inheritdoc IWorkflowExecutions
    function getPhaseStatus(bytes32 executionId, uint32 phaseIndex) external view returns (PhaseStatus) {
        return _statusOf(executionId, phaseIndex);
    }

    /// @inheritdoc IWorkflowExecutions
    function getPhaseResult(bytes32 executionId, uint32 phaseIndex) external view returns (bytes memory) {
        return _phase(executionId, _execution(executionId), phaseIndex).read();
    }

    /// @inheritdoc IWorkflowExecutions
    function getMessageHash(bytes32 executionId, uint32 phaseIndex, uint32 round, bytes calldata result)
        external
        view
        returns (bytes32)
    {
        Execution storage execution = _execution(executionId);
        Phase storage phase = _phase(executionId, execution, phaseIndex);
        if (phase.startedAt == 0) revert PhaseNotActive(_recordedStatus(execution, phaseIndex));
        Workflow storage workflow = _workflowOf(execution);
        PhaseConfig storage config = _config(workflow, phaseIndex);
        CallCache memory cache;
        return PhaseDigests.messageHash(
            _operatorSet(workflow, config, phaseIndex),
            PhaseDigests.slot(executionId, phaseIndex, phase.attempt, round),
            _inputsHash(cache, workflow, execution, config, phase),
            keccak256(result)
        );
    }

    /// @inheritdoc IWorkflowExecutions
    function getApprovalDigest(bytes32 executionId, uint32 phaseIndex) external view returns (bytes32) {
        Execution storage execution = _execution(executionId);
        _phase(executionId, execution, phaseIndex); // Reverts if there is no such phase.
        return PhaseDigests.approvalDigest(executionId, phaseIndex, _attemptOf(execution, phaseIndex));
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Returns the recorded status, or TIMED_OUT if the phase is still open after its deadline. All views derive the
    /// status here.
    function _statusOf(bytes32 executionId, uint32 phaseIndex) private view returns (PhaseStatus status) {
        Execution storage execution = _execution(executionId);
        Phase storage phase = _phase(executionId, execution, phaseIndex);
        status = _recordedStatus(execution, phaseIndex);
        if (status != PhaseStatus.ACTIVE && status != PhaseStatus.CONDITIONAL_WAITING) return status;
        Workflow storage workflow = _workflowOf(execution);
        uint64 deadline = _deadlineFrom(phase.startedAt, workflow, execution, _config(workflow, phaseIndex));
        if (block.timestamp > deadline) return PhaseStatus.TIMED_OUT;
    }
}
