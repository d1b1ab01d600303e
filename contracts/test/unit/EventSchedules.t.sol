// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {FeeVault} from "../../src/earlier/FeeVault.sol";
import {Schedules} from "../../src/Schedules.sol";
import {
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {EventSchedule} from "../../src/schedules/EventSchedule.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {Coin} from "../support/Coins.sol";
import {Scheduling} from "../support/Scheduling.sol";

/// @notice An event starts one execution. The schedule pays for its owner and listed aggregators, and for nobody else.
/// @dev Plan: test/tree/schedules.tree
contract EventSchedulesTest is Scheduling {
    uint96 private constant FEE = 0.1 ether;

    EventSchedule private schedule;

    function setUp() public {
        setUpSchedules();
        schedule = _created(eachTransfer());
    }

    receive() external payable {}

    function _created(EventSchedule.Terms memory terms) private returns (EventSchedule) {
        return EventSchedule(payable(schedules.createForEvents{value: 1 ether}(terms, limited(1 ether))));
    }

    function _startAs(address who, EventSchedule.Log memory log) private returns (bytes32) {
        vm.prank(who, who);
        return schedule.start(log);
    }

    function _restartAs(address who, bytes32 executionId) private returns (bytes32) {
        vm.prank(who, who);
        return schedule.restart(executionId);
    }

    function _replaceAs(address who, bytes32 executionId) private returns (bytes32) {
        vm.prank(who, who);
        return schedule.replace(executionId);
    }

    function _expectNothingToRestart(bytes32 executionId) private {
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.NothingToRestart.selector, executionId));
    }

    // ── Once each ────────────────────────────────────────────────────────────────────────────────────

    function test_eachEventStartsOneExecutionThatTellsOfIt() external {
        EventSchedule.Log memory log = transferOf(5, 0);
        bytes32 executionId = _startAs(aggregator, log);
        bytes memory payload =
            abi.encode(schedule.EVENT(), named("token"), log.transactionHash, log.index, log.topics, log.data);
        vm.assertEq(machine.getExecution(executionId).payload, payload, "payload");
        vm.expectRevert(EventSchedule.AlreadyStarted.selector);
        schedule.start(log);
        _startAs(aggregator, transferOf(5, 1));
        (address starter, uint96 owed) = schedule.begun(log);
        vm.assertEq(starter, aggregator, "who has started it");
        vm.assertEq(owed, 0, "nothing is ever owed");
    }

    function test_aFilterForZeroMatchesOnlyZero() external {
        EventSchedule.Terms memory burns = eachTransfer();
        burns.topics = new bytes32[](3);
        (burns.topics[0], burns.topics[2]) = (TRANSFER, schedule.EXACTLY_ZERO());
        schedule = _created(burns);
        EventSchedule.Log memory log = transferOf(5, 0);
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(log);
        log.topics[2] = burns.topics[2];
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(log);
        log.topics[2] = 0;
        vm.assertTrue(_startAs(aggregator, log) != 0, "a burn starts an execution");
    }

    function test_otherEventsAndPausedSchedulesStartNothing() external {
        EventSchedule.Log memory other = transferOf(5, 0);
        other.topics[0] = keccak256("Approval(address,address,uint256)");
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(other);
        schedule.setPaused(true);
        vm.expectRevert(ScheduleAccount.Paused.selector);
        schedule.start(transferOf(5, 0));
    }

    function test_aFalseEventAtTheSamePlaceDoesNotBlockTheRealOne() external {
        _startAs(stranger, transferOf(6, 0));
        _startAs(aggregator, transferOf(5, 0));
    }

    function test_aPayloadHoldsTheHashOfDataForWhichItHasNoRoom() external {
        EventSchedule.Log memory log = transferOf(5, 0);
        (address token, bytes32 mark) = (named("token"), schedule.EVENT());
        log.data = new bytes(8_192 - 352);
        bytes memory payload = abi.encode(mark, token, log.transactionHash, log.index, log.topics, log.data);
        vm.assertEq(payload.length, 8_192, "the longest that fits");
        vm.assertEq(machine.getExecution(_startAs(aggregator, log)).payload, payload, "whole");

        log.data = abi.encode(uint32(1), uint32(0), new bytes(16_384), uint256(1), uint256(1), address(0));
        _startAs(stranger, log);
        log.data[200] = 0x01;
        bytes32 executionId = _startAs(aggregator, log);
        bytes memory hashed = abi.encode(token, keccak256(log.data));
        payload = abi.encode(mark, address(0), log.transactionHash, log.index, log.topics, hashed);
        vm.assertEq(machine.getExecution(executionId).payload, payload, "the data's hash");
        vm.expectRevert(EventSchedule.AlreadyStarted.selector);
        schedule.start(log);
        (address starter,) = schedule.begun(log);
        vm.assertEq(starter, aggregator, "who has started it");
        expire(executionId, 0);
        vm.assertEq(machine.getExecution(_restartAs(aggregator, executionId)).payload, payload, "of the same event");

        log.data = new bytes(log.data.length + 1);
        vm.expectPartialRevert(Errors.PayloadTooLarge.selector);
        schedule.start(log);
    }

    /// @dev Results are told with workflow and phase behind their topics: only schedules that ask for these take that form.
    function test_logWithExtraTopicsReverts() external {
        EventSchedule.Log memory long = transferOf(5, 0);
        bytes32[] memory topics = new bytes32[](6);
        (topics[0], topics[1], topics[2]) = (long.topics[0], long.topics[1], long.topics[2]);
        long.topics = topics;
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(long);
        EventSchedule.Terms memory terms = eachTransfer();
        terms.topics = new bytes32[](6);
        terms.topics[0] = TRANSFER;
        schedule = _created(terms);
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(transferOf(5, 0));
        _startAs(aggregator, long);
        long.topics = new bytes32[](7);
        long.topics[0] = TRANSFER;
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(long);
    }

    function test_eventsWithASmallerFirstNumberStartNothing() external {
        vm.assertEq(schedule.atLeast(), 0, "any");
        schedule = EventSchedule(
            payable(schedules.createForEventsFrom{value: 1 ether}(eachTransfer(), 1_000, limited(1 ether)))
        );
        vm.assertEq(schedule.atLeast(), 1_000, "at least");
        vm.assertEq(abi.encode(schedule.terms()), abi.encode(eachTransfer()), "the terms as everywhere");
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(transferOf(999, 0));
        EventSchedule.Log memory short = transferOf(0, 0);
        short.data = hex"ff";
        vm.expectRevert(EventSchedule.OtherEvent.selector);
        schedule.start(short);
        _startAs(aggregator, transferOf(1_000, 0));
    }

    // ── Again after a failure ────────────────────────────────────────────────────────────────────────

    function test_failedEarlyStartCanBeRestarted() external {
        bytes32 early = _startAs(stranger, transferOf(5, 0));
        bytes memory refusal = abi.encodeWithSelector(EventSchedule.NothingToRestart.selector, early);
        vm.expectRevert(refusal);
        schedule.restart(early); // It still runs.
        expire(early, 0);
        bytes32 again = _restartAs(aggregator, early);
        vm.assertEq(machine.getExecution(again).payload, machine.getExecution(early).payload, "of the same event");
        vm.expectRevert(refusal);
        schedule.restart(early); // It is not the latest.
        vm.expectRevert(EventSchedule.AlreadyStarted.selector);
        schedule.start(transferOf(5, 0));
        // Nobody tells the state machine that the deadline has passed.
        pastDeadline(again, 0);
        _restartAs(aggregator, again);
    }

    function test_anEventWithAResultIsNotStartedAgain() external {
        bytes32 executionId = _startAs(aggregator, transferOf(5, 0));
        complete(executionId, 0, "acted on");
        expire(executionId, 1);
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.NothingToRestart.selector, executionId));
        schedule.restart(executionId);
    }

    function test_onlyTheOwnerRestartsACancelledExecution() external {
        bytes32 executionId = _startAs(aggregator, transferOf(5, 0));
        schedule.cancel(executionId);
        _expectNothingToRestart(executionId);
        _restartAs(stranger, executionId);
        _expectNothingToRestart(executionId);
        _restartAs(aggregator, executionId);
        _expectNothingToRestart(executionId);
        _replaceAs(aggregator, executionId);
        assertExecution(schedule.restart(executionId), Types.ExecutionStatus.RUNNING);
    }

    function test_thirdPartyCannotRestartAfterRestartWindow() external {
        bytes32 failed = _startAs(stranger, transferOf(1_000, 0));
        vm.warp(START + 90 days);
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.RestartWindowClosed.selector, START + 1 hours));
        _restartAs(stranger, failed);
    }

    function test_restartsDoNotExtendTheRestartWindow() external {
        bytes32 first = _startAs(stranger, transferOf(5, 0));
        vm.warp(START + 1 hours);
        bytes32 second = _restartAs(stranger, first);
        bytes32 ofAnotherEvent = _startAs(stranger, transferOf(5, 1));
        expire(second, 0);
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.RestartWindowClosed.selector, START + 1 hours));
        _restartAs(stranger, second);
        _restartAs(stranger, ofAnotherEvent);
        _restartAs(aggregator, second);
    }

    function test_anEarlyStartWhosePhasesWereSkippedIsRestarted() external {
        Types.PhaseOptions[] memory options = new Types.PhaseOptions[](1);
        (options[0].maxAttempts, options[0].skipIfUnmet) = (1, true);
        bytes memory priceAbove = abi.encode(uint8(1), abi.encode(uint256(5_000), true));
        machine.registerWorkflowWithOptions(
            WORKFLOW_NAME, one(conditional("alarm", priceAbove)), options, 0, new address[](0)
        );
        bytes32 early = _startAs(stranger, transferOf(5, 0));
        expire(early, 0);
        assertStatus(early, 0, Types.PhaseStatus.SKIPPED);
        assertExecution(early, Types.ExecutionStatus.COMPLETED);

        _expectNothingToRestart(early);
        _restartAs(stranger, early);
        bytes32 again = _restartAs(aggregator, early);
        complete(again, 0, "acted on");
        _expectNothingToRestart(again);
        schedule.restart(again);
    }

    function test_anExecutionOfSomebodyElseIsNotStartedAgain() external {
        bytes32 executionId = _startAs(aggregator, transferOf(5, 0));
        bytes32 copied = machine.executeWorkflow(
            machine.getExecution(executionId).workflowId, machine.getExecution(executionId).payload
        );
        expire(copied, 0);
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.NothingToRestart.selector, copied));
        schedule.restart(copied);
    }

    // ── In place of a running execution ──────────────────────────────────────────────────────────────

    function test_replaceCancelsARunningExecutionAndStartsAnother() external {
        bytes32 early = _startAs(stranger, transferOf(5, 0));
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.ReplacementNotAllowed.selector, stranger));
        _replaceAs(stranger, early);
        uint256 before = aggregator.balance;
        bytes32 again = _replaceAs(aggregator, early);
        vm.assertTrue(aggregator.balance > before, "gas reimbursed");
        assertExecution(early, Types.ExecutionStatus.CANCELLED);
        assertExecution(again, Types.ExecutionStatus.RUNNING);
        vm.assertEq(machine.getExecution(again).payload, machine.getExecution(early).payload, "of the same event");
        _expectNothingToRestart(early);
        schedule.restart(early);
    }

    function test_eachAggregatorReplacesOncePerEventAndTheOwnerAnyNumberOfTimes() external {
        address[] memory listed = new address[](2);
        (listed[0], listed[1]) = (aggregator, named("second aggregator"));
        machine.setAggregators(listed);
        for (uint32 index = 0; index < 2; ++index) {
            bytes32 latest = _startAs(stranger, transferOf(5, index));
            for (uint256 i = 0; i < listed.length; ++i) {
                latest = _replaceAs(listed[i], latest);
                vm.expectRevert(abi.encodeWithSelector(EventSchedule.ReplacementNotAllowed.selector, listed[i]));
                _replaceAs(listed[i], latest);
            }
            schedule.replace(schedule.replace(latest));
        }
    }

    function test_anAggregatorCannotCancelAnotherAggregatorsConditionOrStream() external {
        bytes memory priceAbove = abi.encode(uint8(1), abi.encode(uint256(5_000), true));
        Types.PhaseDefinition[2] memory phases = [conditional("alarm", priceAbove), continuous("price", 60, 0)];
        for (uint32 i = 0; i < phases.length; ++i) {
            registered(one(phases[i]));
            bytes32 waiting = _startAs(aggregator, transferOf(5, i));
            vm.expectRevert(abi.encodeWithSelector(EventSchedule.ReplacementNotAllowed.selector, aggregator));
            _replaceAs(aggregator, waiting);
            schedule.replace(waiting);
            _replaceAs(aggregator, _startAs(stranger, transferOf(6, 10 + i)));
        }
    }

    function test_anExecutionThatHasAResultOrHasEndedIsNotReplaced() external {
        bytes32 running = _startAs(aggregator, transferOf(5, 0));
        complete(running, 0, "acted on");
        _expectNothingToRestart(running);
        schedule.replace(running);
        bytes32 overdue = _startAs(aggregator, transferOf(5, 1));
        pastDeadline(overdue, 0);
        _expectNothingToRestart(overdue);
        schedule.replace(overdue);
    }

    function test_aReplacementThatCannotStartCancelsNothing() external {
        bytes32 running = _startAs(aggregator, transferOf(5, 0));
        schedule.setPaused(true);
        vm.expectRevert(ScheduleAccount.Paused.selector);
        _replaceAs(aggregator, running);
        assertExecution(running, Types.ExecutionStatus.RUNNING);
    }

    // ── Money ────────────────────────────────────────────────────────────────────────────────────────

    function test_aListedAggregatorIsPaidAtOnceAndNearlyAllOfItsGas() external {
        _startAs(aggregator, transferOf(5, 0));
        uint256 before = aggregator.balance;
        // An aggregator encodes its call off-chain, so that gas stays out of the measurement.
        bytes memory call = abi.encodeCall(schedule.start, (transferOf(5, 1)));
        address target = address(schedule);
        vm.prank(aggregator, aggregator);
        uint256 gasBefore = gasleft();
        (bool success, bytes memory response) = target.call(call);
        uint256 used = gasBefore - gasleft();
        vm.assertTrue(success, "started");
        bytes32 executionId = abi.decode(response, (bytes32));
        // With what a transaction costs beside the call, and its calldata.
        used += schedule.TRANSACTION_GAS() + 2_840;
        uint256 paid = (aggregator.balance - before) / PRICE;
        vm.assertTrue(paid <= used && paid > used * 98 / 100, "gas paid back");
        vm.expectRevert(abi.encodeWithSelector(EventSchedule.NothingOwed.selector, executionId));
        schedule.pay(executionId, 0);
    }

    function test_whatTheDepositDoesNotPayForIsNotStarted() external {
        schedule.withdraw(type(uint256).max);
        // The first start takes about 385,000 gas, and a later one 193,000.
        money.deal(address(schedule), 500_000 * PRICE);
        uint256 before = aggregator.balance;
        _startAs(aggregator, transferOf(5, 0));
        vm.assertTrue(aggregator.balance > before, "paid");
        vm.prank(aggregator, aggregator);
        vm.expectPartialRevert(ScheduleAccount.DepositTooSmall.selector);
        schedule.start(transferOf(5, 1));
    }

    function test_thirdPartyStartDoesNotSpendScheduleDeposit() external {
        charging(address(0), FEE);
        money.deal(stranger, 1 ether);
        vm.prank(stranger, stranger);
        vm.expectRevert(abi.encodeWithSelector(ScheduleAccount.FeeNotPaid.selector, 2 * FEE, 2 * FEE - 1));
        schedule.start{value: 2 * FEE - 1}(transferOf(6, 0));
        vm.prank(stranger, stranger);
        bytes32 executionId = schedule.start{value: 2 * FEE}(transferOf(6, 0));
        vm.assertEq(stranger.balance, 1 ether - 2 * FEE, "the stranger has paid");
        expire(executionId, 0);
        vm.prank(stranger, stranger);
        schedule.restart{value: 2 * FEE}(executionId);
        vm.assertEq(stranger.balance, 1 ether - 4 * FEE, "and again");
        vm.assertEq(address(schedule).balance, 1 ether, "nothing of the deposit");
        (, uint96 spent,,,) = schedule.spending();
        vm.assertEq(spent, 0, "nothing of the day's limit");
    }

    function test_thirdPartyPaysTokenFeeFromOwnAllowance() external {
        Coin coin = new Coin("fee");
        charging(address(coin), FEE);
        coin.mint(address(schedule), 1 ether);
        coin.mint(stranger, 2 * FEE);
        vm.prank(stranger, stranger);
        vm.expectPartialRevert(bytes4(keccak256("ERC20InsufficientAllowance(address,uint256,uint256)")));
        schedule.start(transferOf(6, 0));
        vm.prank(stranger);
        coin.approve(address(schedule), 2 * FEE);
        _startAs(stranger, transferOf(6, 0));
        vm.assertEq(coin.balanceOf(stranger), 0, "the stranger has paid");
        vm.assertEq(coin.balanceOf(address(schedule)), 1 ether, "the schedule has not");
    }

    function test_ownerStartSpendsDepositUpToDailyLimit() external {
        charging(address(0), FEE);
        money.deal(address(schedule), 5 ether);
        for (uint32 i = 0; i < 4; ++i) {
            schedule.start(transferOf(5, i));
        }
        vm.expectPartialRevert(ScheduleAccount.DailyLimitReached.selector);
        schedule.start(transferOf(5, 4));
        vm.warp(block.timestamp + 1 days);
        schedule.start(transferOf(5, 4));
    }

    /// @dev The vault gives back what was paid for executions that failed; no false start can turn tokens into idle credit.
    function test_tokensThatTheVaultHasGivenBackAreUsedAgain() external {
        Coin coin = new Coin("fee");
        FeeVault vault = charging(address(coin), FEE);
        coin.mint(address(schedule), 2 * FEE);
        bytes32 executionId = _startAs(aggregator, transferOf(5, 0));
        vm.prank(aggregator, aggregator);
        vm.expectRevert(abi.encodeWithSelector(ScheduleAccount.DepositTooSmall.selector, 2 * FEE, 0));
        schedule.start(transferOf(5, 1));
        expire(executionId, 0);
        vm.assertEq(vault.creditOf(address(coin), address(schedule)), 2 * FEE, "given back");
        _startAs(aggregator, transferOf(5, 1));
    }

    // ── All of them ──────────────────────────────────────────────────────────────────────────────────

    function test_schedulesForEventsAreListedInPagesAndThoseWithEtherAlone() external {
        address empty = schedules.createForEvents(eachTransfer(), limited(1 ether));
        address last = address(_created(eachTransfer()));
        vm.assertEq(schedules.eventCount(), 3, "how many");
        (address[] memory found, uint256[] memory balances) = schedules.funded(2, 10, true);
        vm.assertEq(abi.encode(found), abi.encode(_list(last)), "without the empty one, nor the first");
        vm.assertEq(balances[0], 1 ether, "balance");
        (found,) = schedules.funded(1, 2, true);
        vm.assertEq(abi.encode(found), abi.encode(_list(address(schedule))), "the first page");
        (found,) = schedules.funded(1, 10, false);
        vm.assertEq(found.length, 0, "of the other kind");
        (found, balances) = schedules.forEvents();
        vm.assertEq(found[1], empty, "all of them");
        Schedules.EventOverview memory stands = schedules.eventOverview(found)[0];
        vm.assertEq(abi.encode(stands.owner, stands.balance), abi.encode(this, 1 ether), "how it stands");
        vm.assertEq(stands.terms.emitter, named("token"), "whose events");
        vm.assertEq(schedules.ownerOf(address(schedule)), address(this), "owner");
    }

    function _list(address one) private pure returns (address[] memory list_) {
        list_ = new address[](1);
        list_[0] = one;
    }
}
