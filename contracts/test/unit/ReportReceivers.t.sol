// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {Deliveries} from "../../src/Deliveries.sol";
import {CallingReceiver, ReportReceiver} from "../support/Consumers.sol";
import {Flows} from "../support/Flows.sol";

/// @notice A contract written for CRE can't tell who started an execution, nor when: Deliveries keeps strangers and old results away.
/// @dev Plan: test/tree/deliveries.tree
contract ReportReceiversTest is Flows {
    uint32 private constant GAS = 500_000;

    Deliveries private deliveries;
    ReportReceiver private receiver;
    bytes32 private workflowId;
    uint64 private number;
    address private stranger = named("stranger");

    function setUp() public {
        setUpFlows();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        receiver = new ReportReceiver();
        workflowId = registered(two());
        _name(workflowId, address(receiver));
    }

    function _name(bytes32 workflow, address account) private {
        deliveries.setConsumer(workflow, 0, account, GAS);
        deliveries.setConsumer(workflow, 1, account, GAS);
    }

    function _certified(address initiator, bytes32 workflow, bytes memory result)
        private
        returns (bytes32 executionId)
    {
        vm.prank(initiator);
        executionId = machine.executeWorkflow(workflow, "");
        ++number;
        complete(executionId, 0, result);
        complete(executionId, 1, result);
    }

    function _own(bytes memory result) private returns (bytes32) {
        return _certified(address(this), workflowId, result);
    }

    function _refused(bytes32 executionId, uint64 which, bytes memory result, bytes memory reason) private {
        bytes memory before = receiver.report();
        vm.expectRevert(reason);
        vm.prank(stranger);
        deliveries.deliver(executionId, 0, which, result);
        vm.assertEq(receiver.report(), before, "nothing has changed");
    }

    // ── Who started it ───────────────────────────────────────────────────────────────────────────────

    function test_deliveryOfThirdPartyExecutionReverts() external {
        bytes32 executionId = _certified(stranger, workflowId, "pay the stranger");
        bytes memory reason = abi.encodeWithSelector(ConsumerCalls.StartedByStranger.selector, address(this), stranger);
        _refused(executionId, 1, "pay the stranger", reason);
        // Whom the stranger trusts is nobody's concern.
        vm.prank(stranger);
        deliveries.setStarter(stranger, true);
        _refused(executionId, 1, "pay the stranger", reason);
    }

    function test_whatIsStartedForTheCreatorCountsWhileTheyTrustTheStarter() external {
        bytes32 first = _certified(named("schedule"), workflowId, "first");
        deliveries.setStarter(named("schedule"), true);
        deliveries.deliver(first, 0, 1, "first");
        vm.assertEq(receiver.report(), "first", "acted on");
        deliveries.setStarter(named("schedule"), false);
        bytes memory reason =
            abi.encodeWithSelector(ConsumerCalls.StartedByStranger.selector, address(this), named("schedule"));
        _refused(_certified(named("schedule"), workflowId, "second"), 2, "second", reason);
    }

    // ── In order ─────────────────────────────────────────────────────────────────────────────────────

    function test_olderResultCannotOverwriteNewerResult() external {
        bytes32 old = _own("old");
        bytes32 latest = _own("new");
        deliveries.deliver(latest, 1, 2, "new");
        _refused(old, 1, "old", abi.encodeWithSelector(ConsumerCalls.OldResult.selector, 2, 1));
        deliveries.deliver(latest, 0, 2, "new"); // another phase of the same execution
        vm.assertTrue(deliveries.isDelivered(workflowId, 0, 2), "both phases");
        vm.assertTrue(!deliveries.isDelivered(workflowId, 0, 1), "not marked");
    }

    function test_aNewVersionOfTheWorkflowKeepsTheOrder() external {
        bytes32 old = _own("old");
        bytes32 next = registered(two());
        _name(next, address(receiver));
        deliveries.deliver(_certified(address(this), next, "new"), 0, 2, "new");
        _refused(old, 1, "old", abi.encodeWithSelector(ConsumerCalls.OldResult.selector, 2, 1));
    }

    function test_anotherCreatorCannotHoldUpTheResults() external {
        bytes32 own = _own("own");
        machine.authorizeWorkflowCreator(stranger, true);
        vm.prank(stranger);
        bytes32 hostile = registered(two());
        vm.prank(stranger);
        deliveries.setConsumer(hostile, 0, address(receiver), GAS);
        deliveries.deliver(_certified(stranger, hostile, "later"), 0, 2, "later");
        deliveries.deliver(own, 0, 1, "own");
        vm.assertEq(receiver.report(), "own", "acted on");
    }

    /// @dev The receiver pays somebody, who brings the next result before the receiver has stored this one.
    function test_aLaterResultCannotComeWithinAnEarlierOne() external {
        CallingReceiver calling = new CallingReceiver(address(deliveries));
        _name(workflowId, address(calling));
        (bytes32 old, bytes32 latest) = (_own("old"), _own("new"));
        deliveries.setConsumer(workflowId, 0, address(calling), 3 * GAS); // enough for another phase's delivery
        calling.setCall(abi.encodeCall(Deliveries.deliver, (latest, 1, 2, "new")));
        vm.expectRevert(abi.encodeWithSelector(ConsumerCalls.OldResult.selector, 2, 1));
        deliveries.deliver(old, 0, 1, "old");
        calling.setCall("");
        deliveries.deliver(old, 0, 1, "old");
        deliveries.deliver(latest, 1, 2, "new");
        vm.assertEq(calling.report(), "new", "the latest is in effect");
    }

    // ── Since it was named ───────────────────────────────────────────────────────────────────────────

    function test_executionStartedBeforeSetConsumerIsRejected() external {
        bytes32 old = _own("last year's");
        vm.warp(START + 365 days);
        receiver = new ReportReceiver();
        deliveries.setConsumer(workflowId, 0, address(receiver), GAS);
        bytes memory reason = abi.encodeWithSelector(ConsumerCalls.StartedTooEarly.selector, START + 365 days, START);
        _refused(old, 1, "last year's", reason);
        deliveries.deliver(_own("of the same second"), 0, 2, "of the same second");
        vm.assertEq(receiver.report(), "of the same second", "acted on");
    }

    function test_moreGasKeepsTheTimeOfNaming_andNamingAgainDropsWhatWasNotDelivered() external {
        bytes32 executionId = _own("result");
        vm.warp(START + 10);
        deliveries.setConsumer(workflowId, 0, address(receiver), 2 * GAS);
        vm.assertEq(deliveries.namedAt(workflowId, 0), START, "kept");
        uint256 snapshot = vm.snapshotState();
        deliveries.deliver(executionId, 0, 1, "result");
        vm.assertEq(receiver.report(), "result", "acted on");
        vm.revertToState(snapshot);
        deliveries.setConsumer(workflowId, 0, address(0), GAS);
        deliveries.setConsumer(workflowId, 0, address(receiver), GAS);
        bytes memory reason = abi.encodeWithSelector(ConsumerCalls.StartedTooEarly.selector, START + 10, START);
        _refused(executionId, 1, "result", reason);
    }

    /// @dev The steps of an update: nobody is named in the old contract any longer before the new one knows the receiver.
    function test_aMoveToNewDeliveriesRepeatsNothing() external {
        bytes32 executionId = _own("once");
        deliveries.deliver(executionId, 0, 1, "once");
        vm.warp(START + 1);
        deliveries.setConsumer(workflowId, 0, address(0), GAS);
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        deliveries.setConsumer(workflowId, 0, address(receiver), GAS);
        bytes memory reason = abi.encodeWithSelector(ConsumerCalls.StartedTooEarly.selector, START + 1, START);
        _refused(executionId, 1, "once", reason);
    }

    // ── Cancelled ────────────────────────────────────────────────────────────────────────────────────

    function test_whatWasCertifiedBeforeACancellationIsDelivered() external {
        bytes32 executionId = machine.executeWorkflow(workflowId, "");
        complete(executionId, 0, "certified");
        machine.cancelExecution(executionId);
        deliveries.deliver(executionId, 0, 1, "certified");
        vm.assertEq(receiver.report(), "certified", "acted on");
    }
}
