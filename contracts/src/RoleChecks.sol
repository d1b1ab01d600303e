// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {AccessControlUpgradeable} from "@openzeppelin/contracts-upgradeable/access/AccessControlUpgradeable.sol";
import {IAccessControl} from "@openzeppelin/contracts/access/IAccessControl.sol";

/// @title Checks the roles that WorkflowRegistry manages
/// @dev The registry inherits AccessControlUpgradeable and runs on the same storage. Inheriting it here too would add
/// 1,000 bytes of functions that the registry already serves.
abstract contract RoleChecks {
    /// @dev Each equals the registry's public constant of the same name.
    bytes32 internal constant DEFAULT_ADMIN_ROLE = 0;
    bytes32 internal constant TRIGGER_SOURCE_ROLE = keccak256("TRIGGER_SOURCE_ROLE");
    bytes32 internal constant UPGRADER_ROLE = keccak256("UPGRADER_ROLE");

    /// @dev The ERC-7201 location of "openzeppelin.storage.AccessControl".
    bytes32 private constant ROLES_LOCATION = 0x02dd7bc7dec4dceedda775e58dd541e08a116c6c53815c0bd028192f7b626800;

    function _callerHasRole(bytes32 role) internal view returns (bool) {
        AccessControlUpgradeable.AccessControlStorage storage roles;
        assembly ("memory-safe") {
            roles.slot := ROLES_LOCATION
        }
        return roles._roles[role].hasRole[msg.sender];
    }

    function _requireRole(bytes32 role) internal view {
        if (!_callerHasRole(role)) revert IAccessControl.AccessControlUnauthorizedAccount(msg.sender, role);
    }
}
