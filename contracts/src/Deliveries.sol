// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {CertifiedResults} from "./CertifiedResults.sol";
import {ConsumerCalls} from "./ConsumerCalls.sol";
import {Consumer} from "./interfaces/IReports.sol";
import {CertifiedResult} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachine} from "./interfaces/IWorkflowStateMachine.sol";
import {GasPayments} from "./libraries/GasPayments.sol";

/// @title Delivers certified results to consumer contracts
/// @notice A workflow's creator sets a consumer contract for a phase. Once the phase completes, anyone can deliver the
/// result to that consumer, at most once. This contract only reads the state machine, so a bug here can neither
/// complete nor block a phase, and it works with any release of the state machine.
contract Deliveries is CertifiedResults, ConsumerCalls {
    using GasPayments for GasPayments.Meter;

    /// @notice Emitted when a phase's consumer is set.
    /// @param consumer Zero if the consumer was removed.
    event ConsumerSet(bytes32 indexed workflowId, uint32 indexed phaseIndex, address consumer, uint32 gasLimit);
    event StarterSet(address indexed creator, address indexed starter, bool trusted);

    mapping(bytes32 workflowId => mapping(uint32 phaseIndex => Consumer)) private _consumers;

    /// @notice Returns true if `creator` trusts `starter`, such as a schedule, to start executions on the creator's
    /// behalf.
    mapping(address creator => mapping(address starter => bool)) public startsFor;

    /// @param machine_ The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine_) CertifiedResults(machine_) {}

    // ── State-changing functions ─────────────────────────────────────────────────────────────────────

    /// @notice Sets the consumer contract that receives a phase's results. Setting the same consumer again, for example
    /// to change the gas limit, does not change `namedAt`.
    /// Requirements: the caller is the workflow's creator (NotTheCreator); the gas limit is 1 to MAX_GAS_LIMIT
    /// (GasLimitOutOfRange).
    /// @param consumer The consumer contract, or zero to remove the consumer.
    /// @param gasLimit The gas that the consumer gets for each delivery.
    function setConsumer(bytes32 workflowId, uint32 phaseIndex, address consumer, uint32 gasLimit) external {
        _setConsumer(_consumers[workflowId][phaseIndex], workflowId, consumer, gasLimit);
        emit ConsumerSet(workflowId, phaseIndex, consumer, gasLimit);
    }

    /// @notice Grants or revokes the caller's trust in a starter. Consumers treat executions started by a trusted
    /// starter as started by the caller.
    function setStarter(address starter, bool trusted) external {
        startsFor[msg.sender][starter] = trusted;
        emit StarterSet(msg.sender, starter, trusted);
    }

    /// @notice Delivers a phase's result to its consumer. Anyone may call this function. The caller's gas is reimbursed
    /// from the workflow creator's credit in the fee vault, up to the allowance that the creator has granted this
    /// contract (see IFeeCredits).
    /// Requirements: the phase has completed (NotCompleted); `result` (OtherResult) and `number` (OtherNumber) are
    /// correct; a consumer is set (NoConsumer) and supports a consumer interface (NotAConsumer); the result has not
    /// been delivered (AlreadyDelivered); the remaining gas covers the consumer's limit (TooLittleGas); the consumer
    /// does not revert (ConsumerFailed). For a CRE receiver, also: the creator or a trusted starter started the
    /// execution (StartedByStranger), no earlier than the receiver was set (StartedTooEarly), and no later execution
    /// has been delivered (OldResult).
    /// @param number The execution's sequence number in the state machine, starting at 1.
    /// @param result The result bytes from the PhaseCompleted event.
    function deliver(bytes32 executionId, uint32 phaseIndex, uint64 number, bytes calldata result) external {
        GasPayments.Meter memory meter = GasPayments.start(address(machine), result);
        CertifiedResult memory certified = _loadCertifiedResult(executionId, phaseIndex, number, result);
        Consumer memory consumer = _consumers[certified.workflowId][phaseIndex];
        if (consumer.account == address(0)) revert NoConsumer(certified.workflowId, phaseIndex);
        _deliver(consumer, certified);
        meter.payBack(certified.creator);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @notice Returns the phase's consumer and its gas limit. The address is zero if no consumer is set.
    function consumerOf(bytes32 workflowId, uint32 phaseIndex)
        external
        view
        returns (address consumer, uint32 gasLimit)
    {
        Consumer storage found = _consumers[workflowId][phaseIndex];
        return (found.account, found.gasLimit);
    }

    /// @notice Returns the timestamp at which the phase's consumer was set. A CRE receiver gets no results of
    /// executions that started earlier.
    function namedAt(bytes32 workflowId, uint32 phaseIndex) external view returns (uint64) {
        return _consumers[workflowId][phaseIndex].namedAt;
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    function _trustsStarter(address creator, address starter) internal view override returns (bool) {
        return startsFor[creator][starter];
    }
}
