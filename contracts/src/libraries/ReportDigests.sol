// SPDX-License-Identifier: MIT
pragma solidity ^0.8.27;

import {OperatorSet} from "../interfaces/ICertificateVerifier.sol";
import {Report} from "../interfaces/IReports.sol";
import {PhaseDigests} from "./PhaseDigests.sol";

/// @title Digests that operators sign for cross-chain reports
/// @notice Reports have their own type hash, so a report signature and a phase result signature cannot be substituted
/// for each other.
library ReportDigests {
    bytes32 internal constant REPORT_TYPEHASH = keccak256(
        "Report(uint256 chainId,address reports,bytes32 reportId,uint32 referenceTimestamp,bytes32 reportHash)"
    );

    /// @notice Returns the ID of a report, derived from the operator set, destination chain, execution, phase and
    /// consumer settings. An operator signs only one result per ID and operator table. Changing the consumer or its gas
    /// limit gives a new ID, which the operator can sign.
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

    /// @notice Returns the ID of a report with an expiry. Each expiry gives a different ID, so renewing a report is not
    /// equivocation, and a signature without an expiry cannot be used as one with an expiry.
    function expiringId(bytes32 reportId_, uint256 expiresAt) internal pure returns (bytes32) {
        return keccak256(abi.encode(reportId_, expiresAt));
    }

    /// @notice Returns the ID of an expiring report that also carries the workflow's definition hash. A signature for
    /// one format is therefore invalid for the other.
    function idWithDefinition(bytes32 expiringId_, bytes32 definitionHash) internal pure returns (bytes32) {
        return keccak256(abi.encode(expiringId_, definitionHash));
    }

    /// @notice Returns the message hash that a certificate for a report signs.
    /// @param homeChain The ID of the source chain, where `reports` is deployed.
    /// @param reportHash The keccak256 hash of the encoded report followed by its expiry.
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
