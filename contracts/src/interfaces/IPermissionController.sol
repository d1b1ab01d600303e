// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title EigenLayer's PermissionController, which records who may act for an account
/// @notice Derived from EigenLayer's ABI.
interface IPermissionController {
    /// @notice Returns true if `caller` may call the function `selector` of `target` on behalf of `account`. Authorized
    /// callers are the account's admins, their appointees for that function, and the account itself if it has no
    /// admins.
    function canCall(address account, address caller, address target, bytes4 selector) external view returns (bool);
}

/// @title An EigenLayer contract, such as the AllocationManager, that exposes the PermissionController's address
interface IPermissionControllerHolder {
    function permissionController() external view returns (IPermissionController);
}
