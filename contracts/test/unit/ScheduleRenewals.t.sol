// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {IWorkflowStateMachineTypes as Types} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {ScheduleAccount} from "../../src/schedules/ScheduleAccount.sol";
import {TimedSchedule} from "../../src/schedules/TimedSchedule.sol";
import {Scheduling} from "../support/Scheduling.sol";

/// @notice A timed schedule moves an execution that is only watching to each new table once, within its limits.
contract ScheduleRenewalsTest is Scheduling {
    uint32 private constant WATCHING_SET = 1;

    TimedSchedule private schedule;
    bytes32 private original;

    function setUp() public {
        setUpSchedules();
        Types.PhaseDefinition[] memory phases = two();
        phases[0] = by(continuous("due", 1, 1), WATCHING_SET);
        phases[0].metadata = abi.encode(1, 1, bytes("keep=latest median"));
        registered(phases);
        TimedSchedule.Terms memory terms = everyHour();
        terms.overlap = ScheduleAccount.Overlap.SKIP;
        schedule = TimedSchedule(payable(schedules.create{value: 1 ether}(terms, limited(1 ether))));
        original = schedule.startNow();
        _publish(1);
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
