// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IWorkflowExecutions} from "../interfaces/IWorkflowStateMachine.sol";
import {WorkflowStarter} from "./WorkflowStarter.sol";

/// @title WorkflowStarter for a destination chain, with a separate account in the role of the workflow's creator
/// @notice A creator that is a contract may not control the same address on the destination chain.
contract RemoteWorkflowStarter is WorkflowStarter {
    /// @notice The account on this chain that may call `ignoreEarlier` and `setFee`, and that receives unspent funds.
    address public immutable creatorHere;

    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        IWorkflowExecutions next_,
        bytes32 nextWorkflow_,
        uint256 fee_,
        address creatorHere_
    ) WorkflowStarter(deliveries_, workflowCreator_, workflowName, next_, nextWorkflow_, fee_) {
        creatorHere = creatorHere_;
    }

    function _creatorHere() internal view override returns (address) {
        return creatorHere;
    }
}
