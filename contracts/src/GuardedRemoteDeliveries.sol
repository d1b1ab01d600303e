// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {GuardChecks} from "./GuardChecks.sol";
import {RemoteDeliveriesWithLimits} from "./RemoteDeliveriesWithLimits.sol";
import {ICertificateVerifier, OperatorSet} from "./interfaces/ICertificateVerifier.sol";
import {IGuard} from "./interfaces/IGuard.sol";
import {Consumer} from "./interfaces/IReports.sol";
import {CertifiedResult} from "./interfaces/IResultConsumer.sol";
import {Quorum} from "./libraries/Quorum.sol";
import {ReportDigests} from "./libraries/ReportDigests.sol";

/// @title RemoteDeliveries that a guardian can stop, and that tells consumers which definition produced a result
/// @notice Accepts only reports that carry the workflow's definition hash: the output of `Reports.reportOf`, then the
/// hash, then the expiry. Each operator reads the hash from the state machine. In addition to the requirements of
/// `RemoteDeliveries.deliver`, the guard is not stopped (GuardStopped), and the execution started after the guard
/// was last resumed (StartedBeforeResume).
contract GuardedRemoteDeliveries is RemoteDeliveriesWithLimits, GuardChecks {
    /// @dev The workflow version and definition hash in the latest report. Valid only while `_isDelivering` is set.
    bytes32 private transient _workflowId;
    bytes32 private transient _definitionHash;

    constructor(
        uint256 homeChain_,
        address reports_,
        ICertificateVerifier verifier_,
        bool isEcdsa_,
        OperatorSet memory operatorSet_,
        uint16 threshold_,
        Quorum.Limits memory limits,
        IGuard guard_
    )
        RemoteDeliveriesWithLimits(homeChain_, reports_, verifier_, isEcdsa_, operatorSet_, threshold_, limits)
        GuardChecks(guard_)
    {}

    /// @notice Returns the definition hash in the report being delivered. Returns zero for any other workflow version,
    /// and outside a delivery.
    function definitionOf(bytes32 workflowId) external view returns (bytes32) {
        return _isDelivering && workflowId == _workflowId ? _definitionHash : bytes32(0);
    }

    function _readExtension(bytes calldata report, bytes32 workflowId, bytes32 expiringId)
        internal
        override
        returns (bytes32)
    {
        (_workflowId, _definitionHash) = (workflowId, bytes32(report[report.length - 64:]));
        return ReportDigests.idWithDefinition(expiringId, _definitionHash);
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
