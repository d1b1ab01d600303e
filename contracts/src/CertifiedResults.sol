// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Consumer} from "./interfaces/IReports.sol";
import {CertifiedResult} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachine, IWorkflowStateMachineTypes as Types} from "./interfaces/IWorkflowStateMachine.sol";

/// @title Base contract that reads certified results from a state machine and lets workflow creators set consumers
abstract contract CertifiedResults {
    // ── Errors ───────────────────────────────────────────────────────────────────────────────────────

    /// @notice Only the workflow's creator may set its consumers. Call from `expected`.
    error NotTheCreator(address expected, address actual);
    /// @notice The consumer's gas limit is out of range. Use 1 to `maximum` gas, so that a delivery fits in one
    /// transaction.
    error GasLimitOutOfRange(uint32 maximum, uint32 actual);
    /// @notice The phase has no consumer. Call `setConsumer` first.
    error NoConsumer(bytes32 workflowId, uint32 phaseIndex);
    /// @notice The phase has not completed, so it has no result yet. Wait for its PhaseCompleted event.
    error NotCompleted(Types.PhaseStatus actual);
    /// @notice The bytes passed differ from the certified result. Take the result from the phase's PhaseCompleted
    /// event.
    error OtherResult(bytes32 expected, bytes32 actual);
    /// @notice The execution number does not match the execution ID. The number is the position of the execution's
    /// WorkflowExecutionStarted event among all such events, starting at 1.
    error OtherNumber(bytes32 executionId, uint64 number);

    // ── Constants and immutables ─────────────────────────────────────────────────────────────────────

    /// @notice The highest gas limit that a consumer can have. Including overhead, a delivery stays below 2^24 gas,
    /// above which a call's gas limit no longer bounds its storage writes (EIP-8037).
    uint32 public constant MAX_GAS_LIMIT = 10_000_000;

    IWorkflowStateMachine public immutable machine;

    /// @param machine_ The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine_) {
        machine = machine_;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Sets a consumer after checking that the caller is the workflow's creator. `namedAt` changes only if the
    /// account changes.
    function _setConsumer(Consumer storage stored, bytes32 workflowId, address account, uint32 gasLimit) internal {
        address creator = machine.getWorkflow(workflowId).creator;
        if (msg.sender != creator) revert NotTheCreator(creator, msg.sender);
        if (gasLimit == 0 || gasLimit > MAX_GAS_LIMIT) revert GasLimitOutOfRange(MAX_GAS_LIMIT, gasLimit);
        if (account != stored.account) (stored.account, stored.namedAt) = (account, uint40(block.timestamp));
        stored.gasLimit = gasLimit;
    }

    /// @dev Builds the CertifiedResult of a completed phase, after checking `result` against the stored hash.
    /// @param number The execution's sequence number. The state machine does not expose it, so it is checked against
    /// the execution ID.
    function _loadCertifiedResult(bytes32 executionId, uint32 phaseIndex, uint64 number, bytes calldata result)
        internal
        view
        returns (CertifiedResult memory certified)
    {
        Types.PhaseView memory phase = machine.getPhase(executionId, phaseIndex);
        if (phase.status != Types.PhaseStatus.COMPLETED) revert NotCompleted(phase.status);
        if (keccak256(result) != phase.resultHash) revert OtherResult(phase.resultHash, keccak256(result));
        Types.ExecutionView memory execution = machine.getExecution(executionId);
        if (_idOf(execution, number) != executionId) revert OtherNumber(executionId, number);
        Types.WorkflowView memory workflow = machine.getWorkflow(phase.workflowId);
        certified.executionId = executionId;
        certified.executionNumber = number;
        certified.workflowId = phase.workflowId;
        certified.creator = workflow.creator;
        certified.workflowName = workflow.name;
        certified.workflowVersion = workflow.version;
        certified.initiator = execution.initiator;
        certified.startedAt = execution.startedAt;
        certified.phaseIndex = phaseIndex;
        certified.phaseStartedAt = phase.startedAt;
        certified.payload = execution.payload;
        certified.result = result;
    }

    /// @dev Recomputes the execution ID in the same way as PhaseDigests.executionId.
    function _idOf(Types.ExecutionView memory execution, uint64 number) private view returns (bytes32) {
        return keccak256(
            abi.encode(
                block.chainid,
                machine,
                execution.workflowId,
                uint256(number),
                execution.initiator,
                keccak256(execution.payload)
            )
        );
    }
}
