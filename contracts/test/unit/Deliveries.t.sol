// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {UUPSUpgradeable} from "@openzeppelin/contracts-upgradeable/proxy/utils/UUPSUpgradeable.sol";

import {CertifiedResults} from "../../src/CertifiedResults.sol";
import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {Deliveries} from "../../src/Deliveries.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {HostileConsumer, NotingConsumer, ReportReceiver} from "../support/Consumers.sol";
import {Flows} from "../support/Flows.sol";
import {EarlierReleases} from "../support/EarlierReleases.sol";

/// @notice A consumer is called once with what was certified, whoever brings it and whatever the consumer does.
/// @dev Plan: test/tree/deliveries.tree
contract DeliveriesTest is Flows, EarlierReleases {
    uint32 private constant GAS = 500_000;
    bytes private constant TEXT = "a result of more than thirty-two bytes, for people";

    Deliveries private deliveries;
    NotingConsumer private consumer;
    HostileConsumer private hostile;
    bytes32 private workflowId;
    uint64 private number;

    function setUp() public {
        setUpFlows();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        (consumer, hostile) = (new NotingConsumer(), new HostileConsumer());
        workflowId = registered(two());
        deliveries.setConsumer(workflowId, 0, address(consumer), GAS);
        deliveries.setConsumer(workflowId, 1, address(hostile), GAS);
    }

    /// @dev An execution whose first phases have this result.
    function _completed(uint32 phases, bytes memory result) private returns (bytes32 executionId) {
        executionId = machine.executeWorkflow(workflowId, "payload");
        ++number;
        for (uint32 i = 0; i < phases; ++i) {
            complete(executionId, i, result);
        }
    }

    // ── What is delivered ────────────────────────────────────────────────────────────────────────────

    function test_theConsumerLearnsAllThatItMayJudgeBy() external {
        vm.prank(named("somebody"));
        bytes32 executionId = machine.executeWorkflow(workflowId, "payload");
        vm.warp(START + 7);
        complete(executionId, 0, TEXT);
        vm.expectEmit(true, true, true, true, address(deliveries));
        emit ConsumerCalls.Delivered(executionId, 0, address(consumer));
        vm.prank(named("anybody"));
        deliveries.deliver(executionId, 0, 1, TEXT);
        CertifiedResult memory expected = CertifiedResult({
            executionId: executionId,
            executionNumber: 1,
            workflowId: workflowId,
            creator: address(this),
            workflowName: "price-agreement",
            workflowVersion: 1,
            initiator: named("somebody"),
            startedAt: uint64(START),
            phaseIndex: 0,
            phaseStartedAt: uint64(START),
            payload: "payload",
            result: TEXT
        });
        vm.assertEq(abi.encode(consumer.latest()), abi.encode(expected), "what it learns");
    }

    function test_resultsThatAreStoredByTheirHashAreDeliveredWhole() external {
        bytes memory long = new bytes(16_384);
        deliveries.setConsumer(workflowId, 0, address(new ReportReceiver()), 10_000_000);
        bytes32 executionId = _completed(1, long);
        (address receiver,) = deliveries.consumerOf(workflowId, 0);
        deliveries.deliver(executionId, 0, number, long);
        vm.assertEq(ReportReceiver(receiver).report(), long, "report");
    }

    /// @dev sha256("price-agreement") begins with the ten characters.
    function test_aReceiverOfReportsGetsThemInItsLayout() external {
        ReportReceiver receiver = new ReportReceiver();
        deliveries.setConsumer(workflowId, 1, address(receiver), GAS);
        bytes32 executionId = _completed(2, RESULT);
        deliveries.deliver(executionId, 1, number, RESULT);
        vm.assertEq(receiver.report(), RESULT, "report");
        bytes memory metadata = receiver.metadata();
        vm.assertEq(metadata.length, 64, "length");
        vm.assertEq(metadata, abi.encodePacked(workflowId, bytes10("bcbf141d08"), address(this), uint16(1)), "metadata");
    }

    function test_aStateMachineOfAnEarlierReleaseWillDo() external {
        UUPSUpgradeable(address(machine)).upgradeToAndCall(release030(), "");
        vm.assertEq(bytes(machine.version()), "0.3.0", "release");
        bytes32 executionId = _completed(1, TEXT);
        deliveries.deliver(executionId, 0, number, TEXT);
        vm.assertEq(consumer.latest().result, TEXT, "delivered");
    }

    // ── Once ─────────────────────────────────────────────────────────────────────────────────────────

    function testFuzz_eachResultIsDeliveredOnce(uint8 executions, uint8 which) external {
        uint256 count = 1 + executions % 5;
        bytes32[] memory ids = new bytes32[](count);
        for (uint256 i = 0; i < count; ++i) {
            ids[i] = _completed(1, abi.encode(i));
        }
        uint256 chosen = which % count;
        deliveries.deliver(ids[chosen], 0, uint64(chosen + 1), abi.encode(chosen));
        for (uint64 i = 0; i < count; ++i) {
            vm.assertTrue(deliveries.isDelivered(workflowId, 0, i + 1) == (i == chosen), "its own bit");
            if (i == chosen) {
                vm.expectRevert(abi.encodeWithSelector(ConsumerCalls.AlreadyDelivered.selector, ids[i], 0));
            }
            deliveries.deliver(ids[i], 0, i + 1, abi.encode(i));
        }
        vm.assertEq(consumer.count(), count, "once each");
    }

    // ── Apart ────────────────────────────────────────────────────────────────────────────────────────

    function _refuses(bytes32 executionId, bytes memory why) private {
        vm.expectRevert(why);
        deliveries.deliver(executionId, 1, number, RESULT);
        vm.assertTrue(!deliveries.isDelivered(workflowId, 1, number), "nothing is done");
        assertExecution(executionId, Types.ExecutionStatus.COMPLETED);
    }

    function _failed(bytes memory reason) private view returns (bytes memory) {
        return abi.encodeWithSelector(ConsumerCalls.ConsumerFailed.selector, address(hostile), reason);
    }

    function test_whatAConsumerRefusesCanBeBroughtAgain() external {
        bytes32 executionId = _completed(2, RESULT);
        hostile.setWay(HostileConsumer.Way.REVERTS, "");
        _refuses(executionId, _failed(abi.encodeWithSelector(HostileConsumer.Unwilling.selector, "not today")));
        hostile.setWay(HostileConsumer.Way.NONE, "");
        deliveries.deliver(executionId, 1, number, RESULT);
        vm.assertTrue(deliveries.isDelivered(workflowId, 1, number), "done");
    }

    function test_aConsumerCostsNoMoreThanItsLimit() external {
        bytes32 executionId = _completed(2, RESULT);
        for (uint8 way = uint8(HostileConsumer.Way.BURNS); way <= uint8(HostileConsumer.Way.COMES_BACK); ++way) {
            bytes memory again = abi.encodeCall(Deliveries.deliver, (executionId, 1, number, RESULT));
            hostile.setWay(HostileConsumer.Way(way), again);
            uint256 snapshot = vm.snapshotState();
            uint256 before = gasleft();
            (bool succeeded,) = address(deliveries).call(again);
            uint256 used = before - gasleft();
            vm.assertTrue(used < GAS + 250_000, vm.toString(used));
            vm.assertTrue(succeeded == (way == uint8(HostileConsumer.Way.RETURNS_MUCH)), "what it returns is nobody's");
            vm.revertToState(snapshot);
        }
    }

    function test_aConsumerThatComesBackFindsItDone() external {
        bytes32 executionId = _completed(2, RESULT);
        bytes memory again = abi.encodeCall(Deliveries.deliver, (executionId, 1, number, RESULT));
        hostile.setWay(HostileConsumer.Way.COMES_BACK, again);
        _refuses(executionId, _failed(abi.encodeWithSelector(ConsumerCalls.AlreadyDelivered.selector, executionId, 1)));
    }

    function test_nobodyAndWhoeverTakesNoResultsCanBeNamed_andComeLater() external {
        bytes32 executionId = _completed(2, RESULT);
        address[2] memory others = [named("nobody"), address(machine)];
        for (uint256 i = 0; i < 2; ++i) {
            deliveries.setConsumer(workflowId, 1, others[i], GAS);
            _refuses(executionId, abi.encodeWithSelector(ConsumerCalls.NotAConsumer.selector, others[i]));
        }
        deliveries.setConsumer(workflowId, 1, address(consumer), GAS);
        deliveries.deliver(executionId, 1, number, RESULT);
    }

    /// @dev Whoever brings too little gas can't have the consumer fail.
    function testFuzz_atEveryGasItIsDeliveredOrNothingHappens(uint256 gas) external {
        bytes32 executionId = _completed(1, RESULT);
        gas = bound(gas, 30_000, 1_500_000);
        (bool succeeded, bytes memory reason) =
            address(deliveries).call{gas: gas}(abi.encodeCall(Deliveries.deliver, (executionId, 0, number, RESULT)));
        vm.assertTrue(deliveries.isDelivered(workflowId, 0, number) == succeeded, "all or nothing");
        vm.assertEq(consumer.count(), succeeded ? 1 : 0, "called");
        if (!succeeded) {
            vm.assertTrue(bytes4(reason) != ConsumerCalls.ConsumerFailed.selector, "not the consumer's fault");
        }
    }

    // ── What is refused ──────────────────────────────────────────────────────────────────────────────

    function test_onlyWhatWasCertifiedIsDelivered() external {
        bytes32 executionId = _completed(1, RESULT);
        vm.expectRevert(
            abi.encodeWithSelector(CertifiedResults.OtherResult.selector, keccak256(RESULT), keccak256("another"))
        );
        deliveries.deliver(executionId, 0, number, "another");
        vm.expectRevert(abi.encodeWithSelector(CertifiedResults.OtherNumber.selector, executionId, number + 1));
        deliveries.deliver(executionId, 0, number + 1, RESULT);
        vm.expectRevert(abi.encodeWithSelector(CertifiedResults.NotCompleted.selector, Types.PhaseStatus.ACTIVE));
        deliveries.deliver(executionId, 1, number, RESULT);
        deliveries.setConsumer(workflowId, 0, address(0), GAS);
        vm.expectRevert(abi.encodeWithSelector(CertifiedResults.NoConsumer.selector, workflowId, 0));
        deliveries.deliver(executionId, 0, number, RESULT);
    }

    function test_consumersAreTheCreatorsToName() external {
        vm.expectRevert(abi.encodeWithSelector(CertifiedResults.NotTheCreator.selector, address(this), named("thief")));
        vm.prank(named("thief"));
        deliveries.setConsumer(workflowId, 0, named("thief"), GAS);
        uint32 maximum = deliveries.MAX_GAS_LIMIT();
        vm.expectRevert(abi.encodeWithSelector(CertifiedResults.GasLimitOutOfRange.selector, maximum, maximum + 1));
        deliveries.setConsumer(workflowId, 0, address(consumer), maximum + 1);
    }
}
