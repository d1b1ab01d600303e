// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {Deliveries} from "../../src/Deliveries.sol";
import {RemoteDeliveries} from "../../src/RemoteDeliveries.sol";
import {Reports} from "../../src/Reports.sol";
import {OperatorSet} from "../../src/interfaces/ICertificateVerifier.sol";
import {Report} from "../../src/interfaces/IReports.sol";
import {ReportDigests} from "../../src/libraries/ReportDigests.sol";
import {EcdsaOperators} from "./EcdsaOperators.sol";

/// @title Two chains in one: a state machine with its contracts at home, and what takes its results elsewhere
/// @notice Which chain it is decides only what `block.chainid` says: both verifiers have the same address and tables there.
abstract contract Reported is EcdsaOperators {
    uint256 internal constant HOME = 1;
    uint256 internal constant ELSEWHERE = 8_453;
    uint32 internal constant GAS = 500_000;
    uint256 internal constant FOUR_OF_FIVE = 30;
    uint256 internal constant LIFETIME = 1 hours;

    Deliveries internal deliveries;
    Reports internal reports;
    RemoteDeliveries internal remote;
    bytes32 internal workflowId;
    uint64 internal number;

    function setUpReports() internal {
        vm.chainId(HOME);
        setUpEcdsa(3);
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        reports = Reports(deployed("Reports", abi.encode(machine, deliveries)));
        remote = remoteFor(address(reports), five, false);
        workflowId = registered(two());
    }

    function remoteFor(address source, OperatorSet memory set, bool isEcdsa) internal returns (RemoteDeliveries) {
        address verifier = isEcdsa ? address(ecdsaTable) : address(table);
        return
            RemoteDeliveries(deployed("RemoteDeliveries", abi.encode(HOME, source, verifier, isEcdsa, set, TWO_THIRDS)));
    }

    /// @dev An execution whose first phase has this result.
    function completedBy(address initiator, bytes memory result) internal returns (bytes32 executionId) {
        vm.chainId(HOME);
        vm.prank(initiator);
        executionId = machine.executeWorkflow(workflowId, "payload");
        ++number;
        submit(executionId, 0, result, EVERYBODY);
    }

    /// @dev The answer of Reports, with the expiry that operators add to it.
    function reportOf(bytes32 executionId, uint64 which, bytes memory result) internal returns (bytes memory) {
        vm.chainId(HOME);
        return expiring(reports.reportOf(ELSEWHERE, executionId, 0, which, result));
    }

    function expiring(Report memory report) internal view returns (bytes memory) {
        return abi.encodePacked(abi.encode(report), block.timestamp + LIFETIME);
    }

    function messageOf(OperatorSet memory set, address source, uint32 timestamp, bytes memory report)
        internal
        pure
        returns (bytes32)
    {
        bytes32 id = ReportDigests.reportId(set, abi.decode(report, (Report)));
        uint256 expiresAt;
        assembly ("memory-safe") {
            expiresAt := mload(add(report, mload(report)))
        }
        id = ReportDigests.expiringId(id, expiresAt);
        return ReportDigests.messageHash(HOME, source, id, timestamp, keccak256(report));
    }

    function signedBy(uint256 mask, bytes memory report) internal view returns (bytes memory) {
        uint32 newest = table.latestReferenceTimestamp(five);
        return abi.encode(certify(newest, messageOf(five, address(reports), newest, report), mask));
    }

    /// @dev By whoever likes, on the other chain.
    function bring(bytes memory report, bytes memory certificate) internal {
        vm.chainId(ELSEWHERE);
        vm.prank(named("anybody"));
        remote.deliver(report, certificate);
    }

    function bringSigned(bytes memory report) internal {
        bring(report, signedBy(FOUR_OF_FIVE, report));
    }

    /// @dev That it reverts with this, and nothing is done.
    function refuses(bytes memory report, bytes memory certificate, bytes memory why) internal {
        vm.chainId(ELSEWHERE);
        vm.expectRevert(why);
        remote.deliver(report, certificate);
    }
}
