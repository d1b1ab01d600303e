// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";
import {IERC20} from "@openzeppelin/contracts/token/ERC20/IERC20.sol";
import {SafeERC20} from "@openzeppelin/contracts/token/ERC20/utils/SafeERC20.sol";

import {IFeeVault} from "../interfaces/IFeeVault.sol";
import {IWorkflowStateMachine} from "../interfaces/IWorkflowStateMachine.sol";

/// @title Proxy account that starts the insured executions of one buyer
/// @notice ExecutionCover creates one account per buyer. The account acts only for that buyer, so a workflow's creator
/// can trust it as a starter (`Deliveries.setStarter`) to the same extent as the buyer.
contract CoverAccount {
    using SafeERC20 for IERC20;

    /// @notice The caller is not authorized. Only ExecutionCover may call `execute`, and only the buyer may call the
    /// other functions.
    error NotAllowed(address expected, address actual);

    IWorkflowStateMachine public immutable machine;
    /// @notice The ExecutionCover contract that created this account.
    address public immutable cover;

    modifier only(address expected) {
        if (msg.sender != expected) revert NotAllowed(expected, msg.sender);
        _;
    }

    /// @param machine_ The address of the state machine's proxy.
    constructor(IWorkflowStateMachine machine_) {
        (machine, cover) = (machine_, msg.sender);
    }

    /// @notice Cancels an insured execution, which forfeits its insurance payout. Only the buyer may call this
    /// function.
    function cancel(bytes32 executionId) external only(buyer()) {
        machine.cancelExecution(executionId);
    }

    /// @notice Sends this account's fee refunds from a vault to the buyer. The vault may be one that the state machine
    /// no longer uses.
    /// @param token The ERC-20 token, or zero for ether.
    function collect(address vault, address token) external only(buyer()) {
        IFeeVault(vault).withdrawTo(token, msg.sender);
    }

    /// @notice Starts an execution. The ether sent with the call pays the fee. A token fee is pulled from the buyer,
    /// who must have approved this account.
    function execute(bytes32 workflowId, bytes calldata payload)
        external
        payable
        only(cover)
        returns (bytes32 executionId)
    {
        address vault = machine.feeVault();
        if (vault != address(0)) _fetchFee(vault, workflowId, payload);
        return machine.executeWorkflow{value: msg.value}(workflowId, payload);
    }

    /// @notice Returns the buyer for which this account acts.
    function buyer() public view returns (address) {
        return address(bytes20(Clones.fetchCloneArgs(address(this))));
    }

    function _fetchFee(address vault, bytes32 workflowId, bytes calldata payload) private {
        uint32 phaseCount = uint32(machine.getWorkflowOptions(workflowId).length);
        (address token, uint256 fee) = IFeeVault(vault).quote(workflowId, address(this), payload, phaseCount);
        if (token == address(0) || fee == 0) return;
        IERC20(token).safeTransferFrom(buyer(), address(this), fee);
        IERC20(token).forceApprove(vault, fee);
    }
}
