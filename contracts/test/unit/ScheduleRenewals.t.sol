// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {Scheduling} from "../support/Scheduling.sol";

/// @notice A timed schedule moves an execution that is only watching to each new table once, within its limits.
contract ScheduleRenewalsTest is Scheduling {
    uint32 private constant WATCHING_SET = 1;
    uint32 private constant OTHER_SET = 2;
    bytes private constant WATCHER = "keep=latest until=alarm,60 median";

    TimedSchedule private schedule;
    bytes32 private original;

    function setUp() public {
        setUpSchedules();
        registered(_startingWith(abi.encode(1, 1, WATCHER)));
        TimedSchedule.Terms memory terms = everyHour();
        terms.overlap = ScheduleAccount.Overlap.SKIP;
        schedule = TimedSchedule(payable(schedules.create{value: 1 ether}(terms, limited(1 ether))));
        original = schedule.startNow();
        _publish(1);
    }

    function _startingWith(bytes memory metadata) private pure returns (Types.PhaseDefinition[] memory phases) {
        phases = two();
        phases[0] = by(continuous("due", 1, 1), WATCHING_SET);
        phases[0].metadata = metadata;
    }

    function _startWithSecondStream(bytes memory reducer) private returns (bytes32) {
        Types.PhaseDefinition[] memory phases = _startingWith(abi.encode(1, 1, WATCHER));
        phases[1] = by(continuous("other", 1, 1), OTHER_SET);
        phases[1].metadata = abi.encode(1, 1, reducer);
        scripted.setTableOf(AVS, OTHER_SET, uint32(START) + 1, 0, STAKE);
        registered(phases);
        return schedule.startNow();
    }

    function _publish(uint32 second) private {
        vm.warp(START + second);
        scripted.setTableOf(AVS, WATCHING_SET, uint32(START) + second, 0, STAKE);
    }

    function _renew(bytes32 executionId) private returns (bytes32) {
        vm.prank(aggregator, aggregator);
        return schedule.renew(executionId);
    }

    function _expectRevert(bytes32 executionId, bytes4 selector) private {
        vm.expectPartialRevert(selector);
        _renew(executionId);
    }

    function test_theReplacementTakesThePlaceOfTheOriginal() external {
        bytes32 replacement = _renew(original);
        assertExecution(original, Types.ExecutionStatus.CANCELLED);
        vm.assertEq(schedule.lastExecution(), replacement, "latest execution");
        vm.assertEq(machine.getPhase(replacement, 0).referenceTimestamp, START + 1, "table");
        vm.assertTrue(aggregator.balance > 0, "the gas is reimbursed");
    }

    function test_eachTablePaysOnce() external {
        bytes32 replacement = _renew(original);
        _expectRevert(original, TimedSchedule.NotWatching.selector);
        _expectRevert(replacement, TimedSchedule.NoNewerTable.selector);
        _publish(2);
        _renew(replacement);
    }

    function test_eachOperatorSetsTableCountsSeparately() external {
        bytes32 executionId = _startWithSecondStream(WATCHER);
        _publish(2);
        executionId = _renew(executionId);
        _expectRevert(executionId, TimedSchedule.NoNewerTable.selector);
        scripted.setTableOf(AVS, OTHER_SET, uint32(START) + 2, 0, STAKE);
        executionId = _renew(executionId);
        vm.assertEq(machine.getPhase(executionId, 1).referenceTimestamp, START + 2, "table");
        _expectRevert(executionId, TimedSchedule.NoNewerTable.selector);
    }

    function test_theOriginalKeepsRunningIfItsSuccessorCannotStart() external {
        bytes32 executionId = _startWithSecondStream(WATCHER);
        _publish(2);
        scripted.setTableOf(AVS, OTHER_SET, uint32(START) + 2, 0, 0);
        _expectRevert(executionId, Errors.RequiredStakeNotMet.selector);
        assertExecution(executionId, Types.ExecutionStatus.RUNNING);
    }

    function test_aVersionWithFewerStreamsTakesOverOnce() external {
        bytes32 executionId = _startWithSecondStream(WATCHER);
        registered(_startingWith(abi.encode(1, 1, WATCHER)));
        _publish(2);
        _expectRevert(_renew(executionId), TimedSchedule.NoNewerTable.selector);
    }

    function test_aWatcherThatSignsItsDefinitionIsRenewed() external {
        bytes32 executionId = _startWithSecondStream("keep=latest sign=definition until=alarm,60 median");
        _publish(2);
        _renew(executionId);
    }

    function test_aWatcherBesideAnOrdinaryStreamIsNotCancelled() external {
        bytes32 executionId = _startWithSecondStream("keep=latest median");
        _publish(2);
        _expectRevert(executionId, TimedSchedule.NotWatching.selector);
    }

    function test_aSeriesOrAnOrdinaryStreamIsNotCancelled() external {
        bytes[5] memory plans = [
            abi.encode(1, 1),
            abi.encode(1, 2, WATCHER),
            abi.encode(1, 1, "keep=latest median"),
            abi.encode(1, 1, "keep=latest my until=alarm,60 median"),
            abi.encode(1, 1, "keep=latest sign=definition untimed")
        ];
        for (uint32 i = 0; i < plans.length; ++i) {
            registered(_startingWith(plans[i]));
            bytes32 executionId = schedule.startNow();
            registered(_startingWith(abi.encode(1, 1, WATCHER)));
            _publish(2 + i);
            _expectRevert(executionId, TimedSchedule.NotWatching.selector);
        }
    }

    function test_aThirdPartyCannotRenew() external {
        vm.expectPartialRevert(TimedSchedule.RenewalNotAllowed.selector);
        vm.prank(stranger);
        schedule.renew(original);
    }

    function test_anExecutionWithAResultIsNotRenewed() external {
        complete(original, 0, "alarm");
        _expectRevert(original, TimedSchedule.NotWatching.selector);
    }

    function test_aVersionThatActsAtOnceIsNotStarted() external {
        registered(two());
        _expectRevert(original, TimedSchedule.NotWatching.selector);
    }

    function test_theOwnersLimitsApply() external {
        schedule.setLimits(limited(1));
        _expectRevert(original, ScheduleAccount.DailyLimitReached.selector);
        schedule.setLimits(ScheduleAccount.Limits(1 ether, 10 gwei, 0));
        _expectRevert(original, TimedSchedule.NotWatching.selector);
        schedule.setPaused(true);
        _expectRevert(original, ScheduleAccount.Paused.selector);
    }
}
