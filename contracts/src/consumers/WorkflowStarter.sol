// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IFeeVault} from "../interfaces/IFeeVault.sol";
import {CertifiedResult} from "../interfaces/IResultConsumer.sol";
import {IWorkflowExecutions, IWorkflowRegistry} from "../interfaces/IWorkflowStateMachine.sol";
import {ResultConsumer} from "./ResultConsumer.sol";

/// @title Consumer that starts another workflow with each result as the payload
/// @notice The next workflow may belong to another AVS and state machine. This contract is the initiator of the new
/// executions, and pays `fee` in ether for each, so it must be funded. If the price rises above `fee`, deliveries
/// revert until the creator calls `setFee`.
/// Executions start in delivery order, so the latest execution may not carry the latest result. Override
/// `_takesOldResults` if only the latest result matters.
contract WorkflowStarter is ResultConsumer {
    /// @notice The workflow's creator rejected the ether transfer. The balance can only be spent on executions.
    error CreatorTakesNoEther();

    IWorkflowExecutions public immutable next;
    bytes32 public immutable nextWorkflow;
    uint256 public fee;

    constructor(
        address deliveries_,
        address workflowCreator_,
        string memory workflowName,
        IWorkflowExecutions next_,
        bytes32 nextWorkflow_,
        uint256 fee_
    ) ResultConsumer(deliveries_, workflowCreator_, workflowName) {
        (next, nextWorkflow, fee) = (next_, nextWorkflow_, fee_);
    }

    receive() external payable {}

    /// @notice Sets the ether sent with each execution. Any excess over the price becomes this contract's credit in the
    /// fee vault; see `giveBackFees`. Only the workflow's creator may call this function.
    function setFee(uint256 fee_) external onlyCreator {
        fee = fee_;
    }

    /// @notice Sends this contract's entire ether balance to the workflow's creator. Only the creator may call this
    /// function.
    function giveBack() external onlyCreator {
        (bool success,) = _creatorHere().call{value: address(this).balance}("");
        if (!success) revert CreatorTakesNoEther();
    }

    /// @notice Sends this contract's refunds and overpayments from a fee vault to the workflow's creator. Anyone may
    /// call this function for the state machine's current vault. Only the creator may pass another vault, such as a
    /// replaced one.
    /// @param token The ERC-20 token, or zero for ether.
    function giveBackFees(IFeeVault vault, address token) external {
        bool isCurrent = address(vault) == IWorkflowRegistry(address(next)).feeVault();
        if (!isCurrent && msg.sender != _creatorHere()) revert NotTheCreator(_creatorHere(), msg.sender);
        vault.withdrawTo(token, _creatorHere());
    }

    function _act(CertifiedResult calldata certified) internal override {
        next.executeWorkflow{value: fee}(nextWorkflow, certified.result);
    }

    /// @dev Accepts results in any order, because each result starts its own execution.
    function _takesOldResults() internal view virtual override returns (bool) {
        return true;
    }
}
