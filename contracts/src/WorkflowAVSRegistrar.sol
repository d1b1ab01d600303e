// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IAVSRegistrar, IWorkflowAVSRegistrar} from "./interfaces/IAVSRegistrar.sol";
import {IPermissionControllerHolder} from "./interfaces/IPermissionController.sol";

/// @title AVS registrar that controls which operators may join the AVS's operator sets
/// @notice Registration is open to all operators until the AVS restricts it to an allowlist. A registered operator
/// appears in the operator tables once it has stake and a registered key. Aggregators belong to no operator set; the
/// state machine lists them.
/// @dev Deploy this contract on Ethereum, where EigenLayer's AllocationManager runs.
/// WARNING: a BN254 certificate includes a proof for every non-signer, however small its stake. Each non-signer costs
/// about 105,000 gas once per table, and with more than about 150 a result no longer fits in a transaction. An attacker
/// who registers that many low-stake operators can halt an open operator set.
contract WorkflowAVSRegistrar is IWorkflowAVSRegistrar {
    // ── Storage ──────────────────────────────────────────────────────────────────────────────────────

    address public immutable allocationManager;
    address public immutable avs;
    mapping(address operator => string) private _sockets;
    /// @inheritdoc IWorkflowAVSRegistrar
    bool public isOpen = true;
    /// @inheritdoc IWorkflowAVSRegistrar
    mapping(address operator => bool) public isAdmitted;

    // ── Constructor ──────────────────────────────────────────────────────────────────────────────────

    /// @dev Reverts with NoContract if the AllocationManager address has no code.
    constructor(address allocationManager_, address avs_) {
        if (allocationManager_.code.length == 0) revert NoContract(allocationManager_);
        allocationManager = allocationManager_;
        avs = avs_;
    }

    // ── Administration ───────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IWorkflowAVSRegistrar
    function setOpen(bool open) external {
        _requireAvs();
        isOpen = open;
        emit DoorSet(open);
    }

    /// @inheritdoc IWorkflowAVSRegistrar
    function setAdmitted(address[] calldata operators, bool admitted) external {
        _requireAvs();
        for (uint256 i = 0; i < operators.length; ++i) {
            isAdmitted[operators[i]] = admitted;
            emit OperatorAdmitted(operators[i], admitted);
        }
    }

    // ── Registrations ────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IAVSRegistrar
    /// @dev Requirements:
    /// - the caller is the AllocationManager;
    /// - `avs_` is this registrar's AVS;
    /// - registration is open, or the operator is on the allowlist;
    /// - `data` is empty, or a socket encoded as `abi.encode(string)`.
    function registerOperator(address operator, address avs_, uint32[] calldata, bytes calldata data) external {
        _checkCall(avs_);
        if (!isOpen && !isAdmitted[operator]) revert NotAdmitted(operator);
        if (data.length != 0) _setSocket(operator, abi.decode(data, (string)));
    }

    /// @inheritdoc IAVSRegistrar
    /// @dev Keeps the operator's socket, because the operator may still belong to other operator sets. Requirements:
    /// - the caller is the AllocationManager;
    /// - `avs_` is this registrar's AVS.
    function deregisterOperator(address, address avs_, uint32[] calldata) external view {
        _checkCall(avs_);
    }

    // ── Views ────────────────────────────────────────────────────────────────────────────────────────

    /// @inheritdoc IAVSRegistrar
    function supportsAVS(address avs_) external view returns (bool supported) {
        return avs_ == avs;
    }

    /// @inheritdoc IWorkflowAVSRegistrar
    function getOperatorSocket(address operator) external view returns (string memory socket) {
        return _sockets[operator];
    }

    // ── Internals ────────────────────────────────────────────────────────────────────────────────────

    /// @dev Reverts unless EigenLayer's PermissionController authorizes the caller to act for the AVS. The AVS itself
    /// may be a contract that cannot call this registrar.
    function _requireAvs() private view {
        bool authorized = IPermissionControllerHolder(allocationManager).permissionController()
            .canCall(avs, msg.sender, address(this), msg.sig);
        if (!authorized) revert OnlyAvs(msg.sender);
    }

    function _checkCall(address avs_) private view {
        if (msg.sender != allocationManager) revert OnlyAllocationManager(msg.sender);
        if (avs_ != avs) revert AvsNotSupported(avs_);
    }

    function _setSocket(address operator, string memory socket) private {
        _sockets[operator] = socket;
        emit OperatorSocketSet(operator, socket);
    }
}
