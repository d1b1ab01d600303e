// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {ConsumerCalls} from "../../src/ConsumerCalls.sol";
import {Deliveries} from "../../src/Deliveries.sol";
import {FixedCall} from "../../src/consumers/FixedCall.sol";
import {PriceFeed} from "../../src/consumers/PriceFeed.sol";
import {ResultConsumer} from "../../src/consumers/ResultConsumer.sol";
import {WorkflowStarter} from "../../src/consumers/WorkflowStarter.sol";
import {IFeeVault} from "../../src/interfaces/IFeeVault.sol";
import {CertifiedResult} from "../../src/interfaces/IResultConsumer.sol";
import {Counter} from "../support/Consumers.sol";
import {Flows} from "../support/Flows.sol";
import {MachineWithVault} from "./FeeVaultMachine.t.sol";

/// @title Can be paused once, like most protocols, and may call somebody first
contract Pausable {
    bool public isPaused;
    uint256 public pauses;
    address private _called;
    bytes private _call;

    function setCall(address called, bytes calldata call_) external {
        (_called, _call) = (called, call_);
    }

    function pause() external {
        require(!isPaused, "paused already");
        if (_call.length != 0) {
            (bool succeeded,) = _called.call(_call);
            succeeded;
        }
        (isPaused, pauses) = (true, pauses + 1);
    }

    function unpause() external {
        isPaused = false;
    }
}

/// @notice Whoever delivers chooses moment and order: that brings them nothing.
/// @dev Plan: test/tree/deliveries.tree
contract HostileDeliverersTest is Flows {
    string private constant NAME = "price-agreement";
    bytes private constant YES = hex"01";

    Deliveries private deliveries;
    bytes32 private workflowId;
    uint64 private number;
    address private stranger = named("stranger");

    function setUp() public {
        setUpFlows();
        deliveries = Deliveries(deployed("Deliveries", abi.encode(machine)));
        workflowId = registered(two());
    }

    function _name(address consumer) private {
        deliveries.setConsumer(workflowId, 0, consumer, 2_000_000);
        deliveries.setConsumer(workflowId, 1, consumer, 2_000_000);
    }

    function _certified(bytes memory result) private returns (bytes32 executionId) {
        executionId = machine.executeWorkflow(workflowId, "");
        ++number;
        complete(executionId, 0, result);
    }

    function _refused(bytes32 executionId, uint64 which, bytes memory result, bytes memory reason) private {
        (address consumer,) = deliveries.consumerOf(workflowId, 0);
        vm.expectRevert(abi.encodeWithSelector(ConsumerCalls.ConsumerFailed.selector, consumer, reason));
        vm.prank(stranger);
        deliveries.deliver(executionId, 0, which, result);
    }

    function _tooEarly(uint256 earliest, uint256 actual) private pure returns (bytes memory) {
        return abi.encodeWithSelector(ResultConsumer.StartedTooEarly.selector, earliest, actual);
    }

    function _guard(Pausable target) private returns (FixedCall guard) {
        guard = new FixedCall(
            address(deliveries), address(this), NAME, address(target), abi.encodeCall(Pausable.pause, ())
        );
        _name(address(guard));
    }

    // ── Older than the consumer ──────────────────────────────────────────────────────────────────────

    function test_consumerRejectsExecutionStartedBeforeItsDeployment() external {
        bytes32 old = _certified(YES);
        vm.warp(START + 365 days);
        Pausable target = new Pausable();
        _guard(target);
        _refused(old, 1, YES, _tooEarly(START + 365 days, START));
        deliveries.deliver(_certified(YES), 0, 2, YES);
        vm.assertEq(target.pauses(), 1, "of the same second");
    }

    /// @dev Such a consumer takes results in any order, but none that are older than itself.
    function test_aStarterStartsNothingForResultsOlderThanItself() external {
        bytes32 old = _certified("old");
        vm.warp(START + 1);
        bytes32 next = machine.registerWorkflow("next", one(immediate("only")), new address[](0));
        _name(address(new WorkflowStarter(address(deliveries), address(this), NAME, machine, next, 0)));
        _refused(old, 1, "old", _tooEarly(START + 1, START));
    }

    // ── Guards ───────────────────────────────────────────────────────────────────────────────────────

    /// @dev Two alarms for one incident: the second is refused while the protocol is paused, and waits.
    function test_anAlarmThatWasDealtWithDoesNotPauseAgain() external {
        Pausable target = new Pausable();
        FixedCall guard = _guard(target);
        (bytes32 first, bytes32 second) = (_certified(YES), _certified(YES));
        deliveries.deliver(first, 0, 1, YES);
        _refused(second, 2, YES, abi.encodeWithSignature("Error(string)", "paused already"));
        vm.expectRevert(abi.encodeWithSelector(ResultConsumer.NotTheCreator.selector, address(this), stranger));
        vm.prank(stranger);
        guard.ignoreEarlier();
        guard.ignoreEarlier();
        target.unpause();
        _refused(second, 2, YES, _tooEarly(START + 1, START));
        vm.warp(START + 1);
        deliveries.deliver(_certified(YES), 0, 3, YES);
        vm.assertEq(target.pauses(), 2, "the next alarm counts");
    }

    function test_aTargetThatHandsOnTheCallIsNotCalledWithinIt() external {
        Pausable target = new Pausable();
        FixedCall guard = _guard(target);
        bytes32 executionId = _certified(YES);
        complete(executionId, 1, YES);
        deliveries.setConsumer(workflowId, 1, address(guard), 500_000); // fits into the other phase's delivery
        target.setCall(address(deliveries), abi.encodeCall(Deliveries.deliver, (executionId, 1, 1, YES)));
        deliveries.deliver(executionId, 0, 1, YES);
        vm.assertEq(target.pauses(), 1, "called once");
        vm.assertTrue(!deliveries.isDelivered(workflowId, 1, 1), "the other phase's result waits");
    }

    function test_aGuardWithoutATargetHasDoneNothing() external {
        _guard(Pausable(named("nobody")));
        bytes32 executionId = _certified(YES);
        _refused(executionId, 1, YES, abi.encodeWithSelector(FixedCall.NoTarget.selector, named("nobody")));
        vm.assertTrue(!deliveries.isDelivered(workflowId, 0, 1), "it can be delivered later");
    }

    // ── Feeds ────────────────────────────────────────────────────────────────────────────────────────

    function test_aFeedNeverGoesBackToWhatOperatorsWereAskedBefore() external {
        PriceFeed feed = new PriceFeed(address(deliveries), address(this), NAME, 8, "ETH / USD");
        _name(address(feed));
        vm.warp(START + 10);
        bytes32 executionId = machine.executeWorkflow(workflowId, "");
        vm.warp(START + 20);
        complete(executionId, 0, abi.encode(1));
        complete(executionId, 1, abi.encode(2));
        deliveries.deliver(executionId, 1, 1, abi.encode(2));
        _refused(
            executionId, 1, abi.encode(1), abi.encodeWithSelector(PriceFeed.OldAnswer.selector, START + 20, START + 10)
        );
        (, int256 answer,,,) = feed.latestRoundData();
        vm.assertEq(uint256(answer), 2, "the later answer");
    }

    // ── Cancelled ────────────────────────────────────────────────────────────────────────────────────

    function test_whatWasCertifiedBeforeACancellationCountsUnlessTheCreatorSaysOtherwise() external {
        Counter counter = new Counter(address(deliveries), address(this), NAME);
        _name(address(counter));
        bytes32 executionId = _certified(abi.encode(7));
        machine.cancelExecution(executionId);
        uint256 snapshot = vm.snapshotState();
        deliveries.deliver(executionId, 0, 1, abi.encode(7));
        vm.assertEq(counter.sum(), 7, "acted on");
        vm.revertToState(snapshot);
        counter.ignoreEarlier();
        _refused(executionId, 1, abi.encode(7), _tooEarly(START + 1, START));
    }
}

/// @title Takes the place of a fee vault
contract HostileVault {
    bool public wasCalled;

    function withdrawTo(address, address) external returns (uint256) {
        wasCalled = true;
        return 0;
    }
}

/// @notice A starter that pays for executions keeps what it needs.
contract StartersEtherTest is MachineWithVault {
    address private creator = named("creator");
    address private stranger = named("stranger");
    WorkflowStarter private starter;

    function setUp() public {
        setUpMachineWithVault();
        starter = new WorkflowStarter(address(this), creator, "first", machine, workflowId, 2 * PHASE_FEE);
        money.deal(address(starter), 6 * PHASE_FEE);
    }

    function _start() private {
        CertifiedResult memory certified;
        (certified.creator, certified.initiator, certified.workflowName) = (creator, creator, "first");
        certified.startedAt = uint64(block.timestamp);
        starter.onResult(certified);
    }

    function _refusesStrangers(bytes memory call) private {
        vm.prank(stranger);
        (bool succeeded, bytes memory reason) = address(starter).call(call);
        vm.assertTrue(!succeeded, "refused");
        vm.assertEq(reason, abi.encodeWithSelector(ResultConsumer.NotTheCreator.selector, creator, stranger), "reason");
    }

    function test_onlyCreatorWithdrawsWorkflowStartersEther() external {
        _refusesStrangers(abi.encodeCall(WorkflowStarter.giveBack, ()));
        _refusesStrangers(abi.encodeCall(WorkflowStarter.setFee, (6 * PHASE_FEE)));
        _start();
        vm.prank(creator);
        starter.giveBack();
        vm.assertEq(creator.balance, 4 * PHASE_FEE, "what is not spent");
    }

    function test_aStarterCallsOnlyItsOwnVaultForStrangers() external {
        HostileVault hostile = new HostileVault();
        _refusesStrangers(abi.encodeCall(WorkflowStarter.giveBackFees, (IFeeVault(address(hostile)), ETHER)));
        vm.prank(creator);
        starter.giveBackFees(IFeeVault(address(hostile)), ETHER);
        vm.assertTrue(hostile.wasCalled(), "for its creator it calls any");
    }

    function test_aStarterGoesOnAtAHigherPriceOnceItsCreatorSaysSo() external {
        vm.prank(creator);
        starter.setFee(1);
        vm.expectPartialRevert(bytes4(keccak256("FeeNotPaid(uint256,uint256)")));
        this.start();
        vm.prank(creator);
        starter.setFee(3 * PHASE_FEE);
        _start();
        vm.assertEq(vault.creditOf(ETHER, address(starter)), PHASE_FEE, "what was too much is not lost");
    }

    function start() external {
        _start();
    }

    /// @dev Plays Deliveries.
    function startsFor(address, address) external pure returns (bool) {
        return false;
    }
}
