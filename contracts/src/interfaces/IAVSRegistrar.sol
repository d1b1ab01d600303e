// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

/// @title Callbacks that EigenLayer's AllocationManager makes to an AVS
/// @notice Derived from EigenLayer's ABI.
interface IAVSRegistrar {
    /// @notice Called when an operator registers for operator sets. A revert rejects the registration.
    /// @param data AVS-specific registration data.
    function registerOperator(address operator, address avs, uint32[] calldata operatorSetIds, bytes calldata data)
        external;

    /// @notice Called when an operator deregisters from operator sets. A revert does not prevent the deregistration.
    function deregisterOperator(address operator, address avs, uint32[] calldata operatorSetIds) external;

    /// @notice Returns true if this registrar serves the given AVS. EigenLayer rejects a registrar that returns false.
    function supportsAVS(address avs) external view returns (bool supported);
}

/// @title AVS registrar with an optional operator allowlist and a socket directory
interface IWorkflowAVSRegistrar is IAVSRegistrar {
    /// @notice Emitted when an operator sets its socket (network address). An empty string clears the socket.
    event OperatorSocketSet(address indexed operator, string socket);
    /// @notice Emitted when registration is opened to all operators or restricted to the allowlist.
    event DoorSet(bool open);
    /// @notice Emitted when an operator is added to or removed from the allowlist.
    event OperatorAdmitted(address indexed operator, bool admitted);

    /// @notice The caller is not EigenLayer's AllocationManager. Register through the AllocationManager.
    error OnlyAllocationManager(address caller);
    /// @notice This registrar serves a different AVS. Deploy a registrar for your AVS and set it in the
    /// AllocationManager.
    error AvsNotSupported(address avs);
    /// @notice There is no contract at this address. Deploy the contract first, or correct the address.
    error NoContract(address account);
    /// @notice Registration is restricted and the operator is not on the allowlist. Ask the AVS to add the operator.
    error NotAdmitted(address operator);
    /// @notice The caller is not authorized to act for the AVS. Call from the AVS's account, or from an admin or
    /// appointee in EigenLayer's PermissionController.
    error OnlyAvs(address caller);

    /// @notice Opens registration to all operators, or restricts it to the allowlist. Registered operators are not
    /// affected: remove them with the AllocationManager's `deregisterFromOperatorSets`.
    /// Requirements: the caller is authorized to act for the AVS (OnlyAvs).
    function setOpen(bool open) external;

    /// @notice Adds operators to the allowlist, or removes them. The allowlist applies while registration is
    /// restricted.
    /// Requirements: the caller is authorized to act for the AVS (OnlyAvs).
    function setAdmitted(address[] calldata operators, bool admitted) external;

    /// @notice Returns true if any operator may register, which is the default.
    function isOpen() external view returns (bool open);

    /// @notice Returns true if the operator is on the allowlist.
    function isAdmitted(address operator) external view returns (bool admitted);

    /// @notice Returns the socket (network address) from the operator's most recent registration that included data.
    /// Hourglass nodes communicate over a message bus and do not use sockets; third-party tools may.
    function getOperatorSocket(address operator) external view returns (string memory socket);
}
