// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {EnumerableSet} from "@openzeppelin/contracts/utils/structs/EnumerableSet.sol";

import {IPermissionController} from "../../interfaces/IPermissionController.sol";

/// @title Stand-in for EigenLayer's PermissionController, for rehearsing a launch
/// @notice An account is its own admin until another admin accepts. Appointees are not supported.
contract LocalPermissionController is IPermissionController {
    using EnumerableSet for EnumerableSet.AddressSet;

    mapping(address account => EnumerableSet.AddressSet) private _accepted;
    mapping(address account => EnumerableSet.AddressSet) private _invited;

    /// @notice The caller is not an admin of the account.
    error NotAdmin();
    /// @notice The address is not an admin of the account.
    error AdminNotSet();
    /// @notice The address is already an admin of the account.
    error AdminAlreadySet();
    /// @notice The address has already been invited.
    error AdminAlreadyPending();
    /// @notice The address has not been invited.
    error AdminNotPending();
    /// @notice The last admin cannot be removed.
    error CannotHaveZeroAdmins();

    /// @notice Invites an admin, who must then call `acceptAdmin`.
    function addPendingAdmin(address account, address admin) external {
        _requireAdmin(account);
        if (_accepted[account].contains(admin)) revert AdminAlreadySet();
        if (!_invited[account].add(admin)) revert AdminAlreadyPending();
    }

    /// @notice Withdraws an invitation.
    function removePendingAdmin(address account, address admin) external {
        _requireAdmin(account);
        if (!_invited[account].remove(admin)) revert AdminNotPending();
    }

    /// @notice Accepts the caller's invitation.
    function acceptAdmin(address account) external {
        if (!_invited[account].remove(msg.sender)) revert AdminNotPending();
        _accepted[account].add(msg.sender);
    }

    /// @notice Removes an admin other than the last.
    function removeAdmin(address account, address admin) external {
        _requireAdmin(account);
        if (_accepted[account].length() < 2) revert CannotHaveZeroAdmins();
        if (!_accepted[account].remove(admin)) revert AdminNotSet();
    }

    /// @notice Returns the account's admins.
    function getAdmins(address account) external view returns (address[] memory admins) {
        admins = _accepted[account].values();
        if (admins.length == 0) {
            admins = new address[](1);
            admins[0] = account;
        }
    }

    /// @notice Returns the invited admins that have not accepted.
    function getPendingAdmins(address account) external view returns (address[] memory) {
        return _invited[account].values();
    }

    /// @inheritdoc IPermissionController
    function canCall(address account, address caller, address, bytes4) external view returns (bool) {
        return isAdmin(account, caller);
    }

    /// @notice Returns true if the caller administers the account.
    function isAdmin(address account, address caller) public view returns (bool) {
        return _accepted[account].contains(caller) || (caller == account && _accepted[account].length() == 0);
    }

    function _requireAdmin(address account) private view {
        if (!isAdmin(account, msg.sender)) revert NotAdmin();
    }
}

/// @title Base of the stand-ins whose functions act for an AVS or an operator
abstract contract LocalPermissions {
    /// @notice The contract that decides who may act for an account.
    IPermissionController public immutable permissionController;

    /// @notice The caller may not act for the account.
    error InvalidPermissions();

    modifier actsFor(address account) {
        if (!_mayActFor(account)) revert InvalidPermissions();
        _;
    }

    constructor(IPermissionController controller) {
        permissionController = controller;
    }

    function _mayActFor(address account) internal view returns (bool) {
        return permissionController.canCall(account, msg.sender, address(this), msg.sig);
    }
}
