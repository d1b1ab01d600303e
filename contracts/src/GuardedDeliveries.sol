// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "./Deliveries.sol";
import {GuardChecks} from "./GuardChecks.sol";
import {IGuard} from "./interfaces/IGuard.sol";
import {Consumer} from "./interfaces/IReports.sol";
import {CertifiedResult} from "./interfaces/IResultConsumer.sol";
import {IWorkflowStateMachine} from "./interfaces/IWorkflowStateMachine.sol";

/// @title Deliveries that a guardian can stop
/// @notice In addition to the requirements of `Deliveries.deliver`, the guard is not stopped (GuardStopped), and
/// the execution started after the guard was last resumed (StartedBeforeResume).
contract GuardedDeliveries is Deliveries, GuardChecks {
    /// @param machine_ The address of the state machine's proxy.
    /// @param guard_ The AVS's guard on this chain.
    constructor(IWorkflowStateMachine machine_, IGuard guard_) Deliveries(machine_) GuardChecks(guard_) {}

    /// @notice Returns the definition hash of a workflow version, for a consumer to check against its trust policy.
    /// Requirements: the version exists (UnknownWorkflow).
    function definitionOf(bytes32 workflowId) external view returns (bytes32) {
        return machine.getWorkflow(workflowId).definitionHash;
    }

    /// @dev Checks the guard second, so that a delivered result still reverts with AlreadyDelivered after a stop.
    function _markDelivered(Consumer memory consumer, CertifiedResult memory certified)
        internal
        override
        returns (bool isPending)
    {
        isPending = super._markDelivered(consumer, certified);
        if (isPending) _requireGuardAllows(certified.startedAt);
    }
}
