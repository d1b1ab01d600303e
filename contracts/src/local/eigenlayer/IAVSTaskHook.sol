// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ITaskMailboxTypes} from "./ITaskMailbox.sol";

/// @title Hooks through which an AVS validates and prices its TaskMailbox tasks
/// @notice Derived from the ABI of EigenLayer's `IAVSTaskHook`. A hook rejects an action by reverting.
/// @dev WARNING: the mailbox calls `handlePostTaskResultSubmission` inside its reentrancy guard, so that hook cannot
/// create a follow-up task.
interface IAVSTaskHook {
    /// @notice Called before a task is created.
    function validatePreTaskCreation(address caller, ITaskMailboxTypes.TaskParams calldata taskParams) external view;

    /// @notice Called after a task has been created and its fee collected.
    function handlePostTaskCreation(bytes32 taskHash) external;

    /// @notice Called before a result is verified. As a view, this hook cannot verify a certificate with a non-signer
    /// that the verifier has not cached.
    function validatePreTaskResultSubmission(
        address caller,
        bytes32 taskHash,
        bytes calldata cert,
        bytes calldata result
    ) external view;

    /// @notice Called after a result has been accepted and the fee paid out.
    function handlePostTaskResultSubmission(address caller, bytes32 taskHash) external;

    /// @notice Returns the task's fee, in the operator set's fee token.
    function calculateTaskFee(ITaskMailboxTypes.TaskParams calldata taskParams) external view returns (uint96);
}
