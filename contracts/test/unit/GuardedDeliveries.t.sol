// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {GuardChecks} from "../../src/GuardChecks.sol";
import {GuardedDeliveries} from "../../src/GuardedDeliveries.sol";
import {RemoteDeliveries} from "../../src/RemoteDeliveries.sol";
import {IGuard} from "../../src/interfaces/IGuard.sol";
import {IGuardedDeliveries} from "../../src/interfaces/IGuardedDeliveries.sol";
import {Report} from "../../src/interfaces/IReports.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {IWorkflowStateMachineErrors as Errors} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Quorum} from "../../src/libraries/Quorum.sol";
import {ReportDigests} from "../../src/libraries/ReportDigests.sol";
import {NotingConsumer} from "../support/Consumers.sol";
import {Reported} from "../support/Reported.sol";

/// @title A consumer that records the definition hash that its deliveries contract names
contract DefinitionRecorder is NotingConsumer {
    bytes32 public definition;

    function onResult(CertifiedResult calldata certified) external override {
        definition = IGuardedDeliveries(msg.sender).definitionOf(certified.workflowId);
        ++count;
    }
}

/// @notice A guard stops deliveries on both chains, and consumers on both learn the result's definition hash.
contract GuardedDeliveriesTest is Reported {
    IGuard private guard;
    GuardedDeliveries private guarded;
    RemoteDeliveries private unguarded;
    DefinitionRecorder private here = new DefinitionRecorder();
    DefinitionRecorder private there = new DefinitionRecorder();
    bytes32 private definition;

    function setUp() public {
        setUpReports();
        guard = IGuard(deployed("Guard", abi.encode(address(this), named("guardian"))));
        guarded = GuardedDeliveries(deployed("GuardedDeliveries", abi.encode(machine, guard)));
        bytes memory arguments =
            abi.encode(HOME, reports, table, false, five, TWO_THIRDS, Quorum.Limits(1, 10 days), guard);
        (unguarded, remote) = (remote, RemoteDeliveries(deployed("GuardedRemoteDeliveries", arguments)));
        guarded.setConsumer(workflowId, 0, address(here), GAS);
        reports.setConsumer(workflowId, 0, ELSEWHERE, address(there), GAS, 0);
        definition = machine.getWorkflow(workflowId).definitionHash;
    }

    function test_consumersOnBothChainsLearnTheDefinition() external {
        bytes32 executionId = completedBy(address(this), RESULT);
        guarded.deliver(executionId, 0, 1, RESULT);
        (bytes memory report, bytes memory certificate) = _signed(executionId, definition);
        bring(report, certificate);
        vm.assertEq(here.definition(), definition, "on the source chain");
        vm.assertEq(there.definition(), definition, "on the destination chain");
        vm.assertEq(IGuardedDeliveries(address(remote)).definitionOf(workflowId), bytes32(0), "after the delivery");
    }

    function test_aRelayerCannotChangeOrAddTheDefinition() external {
        bytes32 executionId = completedBy(address(this), RESULT);
        (bytes memory report,) = _signed(executionId, definition);
        (, bytes memory ofAnother) = _signed(executionId, keccak256("untrusted"));
        bytes memory plain = reportOf(executionId, 1, RESULT);
        bytes memory ofPlain = signedBy(FOUR_OF_FIVE, plain);
        _refusesSignature(remote, report, ofAnother);
        _refusesSignature(remote, report, ofPlain);
        _refusesSignature(remote, plain, ofPlain);
    }

    function test_anUnguardedContractRejectsTheNewFormat() external {
        bytes32 executionId = completedBy(address(this), RESULT);
        (bytes memory report, bytes memory certificate) = _signed(executionId, definition);
        _refusesSignature(unguarded, report, certificate);
    }

    function test_aStopHoldsBackEarlierExecutionsForGood() external {
        bytes32 before = completedBy(address(this), RESULT);
        uint64 startedAt = uint64(block.timestamp);
        vm.prank(named("guardian"));
        guard.stop();
        _bothRefuse(before, abi.encodeWithSelector(IGuard.GuardStopped.selector));
        guard.resume();
        _bothRefuse(before, abi.encodeWithSelector(GuardChecks.StartedBeforeResume.selector, startedAt, startedAt));

        vm.warp(startedAt + 1);
        bytes32 later = completedBy(address(this), RESULT);
        guarded.deliver(later, 0, 2, RESULT);
        (bytes memory report, bytes memory certificate) = _signed(later, definition);
        bring(report, certificate);
        vm.assertTrue(here.count() == 1 && there.count() == 1, "only the later execution");

        guard.stop();
        _bothRefuse(later, abi.encodeWithSelector(ConsumerCalls.AlreadyDelivered.selector, later, 0));
    }

    function _bothRefuse(bytes32 executionId, bytes memory why) private {
        (bytes memory report, bytes memory certificate) = _signed(executionId, definition);
        vm.expectRevert(why);
        guarded.deliver(executionId, 0, number, RESULT);
        refuses(report, certificate, why);
    }

    function _refusesSignature(RemoteDeliveries target, bytes memory report, bytes memory certificate) private {
        vm.chainId(ELSEWHERE);
        vm.expectPartialRevert(Errors.InvalidMessageHash.selector);
        target.deliver(report, certificate);
    }

    /// @dev Returns the latest execution's report with this definition hash, and a quorum's certificate for it.
    function _signed(bytes32 executionId, bytes32 hash) private returns (bytes memory report, bytes memory) {
        vm.chainId(HOME);
        Report memory fields = reports.reportOf(ELSEWHERE, executionId, 0, number, RESULT);
        uint256 expiresAt = block.timestamp + LIFETIME;
        report = abi.encodePacked(abi.encode(fields), hash, expiresAt);
        bytes32 id = ReportDigests.expiringId(ReportDigests.reportId(five, fields), expiresAt);
        uint32 newest = table.latestReferenceTimestamp(five);
        id = ReportDigests.idWithDefinition(id, hash);
        bytes32 message = ReportDigests.messageHash(HOME, address(reports), id, newest, keccak256(report));
        return (report, abi.encode(certify(newest, message, FOUR_OF_FIVE)));
    }
}
