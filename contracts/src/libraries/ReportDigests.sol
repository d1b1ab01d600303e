// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {Report} from "../interfaces/IReports.sol";
import {PhaseDigests} from "./PhaseDigests.sol";

/// @title What operators sign so that a result takes effect on another chain
/// @notice Its type differs from a phase's result: neither signature can pass for the other.
library ReportDigests {
    bytes32 internal constant REPORT_TYPEHASH = keccak256(
        "Report(uint256 chainId,address reports,bytes32 reportId,uint32 referenceTimestamp,bytes32 reportHash)"
    );

    /// @notice Which report it is: by whom, for which chain and consumer, of which phase. For each table an operator signs one: so
    ///         never two results, but another once the creator names another consumer, or gives this one more gas.
    function reportId(OperatorSet memory operatorSet, Report memory report) internal pure returns (bytes32) {
        return keccak256(
            abi.encode(
                PhaseDigests.operatorSetKey(operatorSet),
                report.chainId,
                report.certified.executionId,
                report.certified.phaseIndex,
                report.consumer,
                report.isOwnStart
            )
        );
    }

    /// @notice The id of a report that is signed with an expiry. Each expiry has its own id, so renewing a report is not
    ///         double-signing, and a signature without an expiry cannot pass for one with it.
    function expiringId(bytes32 reportId_, uint256 expiresAt) internal pure returns (bytes32) {
        return keccak256(abi.encode(reportId_, expiresAt));
    }

    /// @notice What a certificate for a report is about.
    /// @param homeChain The chain on which `reports` answers.
    /// @param reportHash keccak256 of its answer, followed by the expiry.
    function messageHash(
        uint256 homeChain,
        address reports,
        bytes32 reportId_,
        uint32 referenceTimestamp,
        bytes32 reportHash
    ) internal pure returns (bytes32) {
        return keccak256(abi.encode(REPORT_TYPEHASH, homeChain, reports, reportId_, referenceTimestamp, reportHash));
    }
}
