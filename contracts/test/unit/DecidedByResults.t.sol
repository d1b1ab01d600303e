// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

import {UUPSUpgradeable} from "@openzeppelin/contracts-upgradeable/proxy/utils/UUPSUpgradeable.sol";

import {ITriggerConditionsTypes as Triggers} from "../../src/interfaces/ITriggerConditions.sol";
import {
    IWorkflowStateMachineErrors as Errors,
    IWorkflowStateMachineEvents as Events,
    IWorkflowStateMachineTypes as Types
} from "../../src/interfaces/IWorkflowStateMachine.sol";
import {Flows} from "../support/Flows.sol";
import {EarlierReleases} from "../support/EarlierReleases.sol";

/// @notice A phase whose condition is about results alone: an alarm, what to do if it is one, and what follows.
/// @dev Plan: test/tree/decidedByResults.tree
contract DecidedByResultsTest is Flows, EarlierReleases {
    bytes private constant YES = abi.encode(1);
    bytes private constant NO = abi.encode(0);
    uint32 private constant ACTS = 1;

    function setUp() public {
        setUpFlows();
    }

    function _branch(bytes memory condition, Types.PhaseOptions memory options) private returns (bytes32) {
        Types.PhaseOptions[] memory all = plain(3);
        all[ACTS] = options;
        return startedWith(
            list(immediate("alarm"), after_(conditional("act", condition), 0), after_(immediate("then"), ACTS)), all
        );
    }

    function _skippable() private pure returns (Types.PhaseOptions memory options) {
        options.skipIfUnmet = true;
    }

    function _onResult(bytes32 executionId, bytes memory result) private returns (bytes memory) {
        vm.recordLogs();
        complete(executionId, 0, result);
        return happened();
    }

    function _with(bytes memory next) private pure returns (bytes memory) {
        return bytes.concat(step(Events.PhaseCompleted.selector, 0), next);
    }

    // ── It holds ─────────────────────────────────────────────────────────────────────────────────────

    function test_whatHoldsStarts_andThenAMissedDeadlineIsAFailure() external {
        Types.PhaseOptions memory options = _skippable();
        options.maxAttempts = 2;
        bytes32 executionId = _branch(above(0, 0), options);
        vm.assertEq(_onResult(executionId, YES), _with(step(Events.PhaseStarted.selector, ACTS)), "starts");
        pastDeadline(executionId, ACTS);
        vm.recordLogs();
        machine.checkPhaseTimeout(executionId, ACTS);
        vm.assertEq(
            happened(),
            bytes.concat(step(Events.PhaseTimedOut.selector, ACTS), step(Events.PhaseStarted.selector, ACTS)),
            "is tried again"
        );
        expire(executionId, ACTS);
        assertStatus(executionId, ACTS, Types.PhaseStatus.TIMED_OUT);
        assertExecution(executionId, Types.ExecutionStatus.FAILED);
    }

    function test_whatAlwaysHoldsIsNeverSkipped() external {
        Types.PhaseOptions[] memory options = plain(1);
        options[0] = _skippable();
        bytes32 executionId = startedWith(one(conditional("always", always())), options);
        expire(executionId, 0);
        assertExecution(executionId, Types.ExecutionStatus.FAILED);
    }

    function test_aSourceStillHasToCome() external {
        Types.PhaseOptions memory options = _skippable();
        options.triggerMode = Types.TriggerMode.SOURCE;
        bytes32 executionId = _branch(above(0, 0), options);
        complete(executionId, 0, YES);
        assertStatus(executionId, ACTS, Types.PhaseStatus.CONDITIONAL_WAITING);
        expire(executionId, ACTS);
        assertStatus(executionId, ACTS, Types.PhaseStatus.SKIPPED);
    }

    // ── It does not ──────────────────────────────────────────────────────────────────────────────────

    function test_whatDoesNotHoldIsSkippedAtOnce() external {
        bytes32 executionId = _branch(above(0, 0), _skippable());
        expectEvent();
        emit Events.PhaseSkipped(executionId, ACTS, 1);
        vm.assertEq(
            _onResult(executionId, NO),
            _with(bytes.concat(step(Events.PhaseSkipped.selector, ACTS), step(Events.PhaseStarted.selector, 2))),
            "what follows starts"
        );
        assertStatus(executionId, ACTS, Types.PhaseStatus.SKIPPED);
        vm.assertEq(inputsOf(executionId, 2), inputsOver(ACTS, 0), "without a result");
        vm.assertEq(machine.getPhase(executionId, ACTS).startedAt, 0, "it never started");
        complete(executionId, 2, RESULT);
        assertExecution(executionId, Types.ExecutionStatus.COMPLETED);
    }

    function test_itFailsAtOnce_ifItMayNotBeSkipped() external {
        Types.PhaseOptions memory options;
        options.maxAttempts = 16;
        bytes32 executionId = _branch(above(0, 0), options);
        expectEvent();
        emit Events.PhaseFailed(executionId, ACTS, 1, Errors.TriggerNotMet.selector);
        complete(executionId, 0, NO);
        assertExecution(executionId, Types.ExecutionStatus.FAILED);
    }

    function test_itsFailurePolicyDecides() external {
        Types.PhaseOptions[] memory options = plain(4);
        options[1].onFailure = Types.FailurePolicy.CONTINUE;
        fallsBack(options[2], 3);
        options[3] = _skippable();
        bytes32 executionId = startedWith(
            list(
                immediate("alarm"),
                after_(conditional("continues", above(0, 5)), 0),
                after_(conditional("falls back", above(0, 6)), 0),
                after_(conditional("skipped instead", above(0, 7)), 0)
            ),
            options
        );
        vm.assertEq(
            _onResult(executionId, abi.encode(5)),
            _with(
                bytes.concat(
                    step(Events.PhaseFailed.selector, 1),
                    step(Events.PhaseGivenUp.selector, 1),
                    step(Events.PhaseFailed.selector, 2),
                    step(Events.PhaseFellBack.selector, 2),
                    step(Events.PhaseSkipped.selector, 3),
                    step(Events.WorkflowCompleted.selector, 0)
                )
            ),
            "in one transaction"
        );
        vm.assertEq(machine.getExecution(executionId).resolvedMask, 15, "all are resolved");
    }

    function test_noSourceIsWaitedFor() external {
        Types.PhaseOptions memory options = _skippable();
        options.triggerMode = Types.TriggerMode.SOURCE;
        bytes32 executionId = _branch(above(0, 0), options);
        complete(executionId, 0, NO);
        assertStatus(executionId, ACTS, Types.PhaseStatus.SKIPPED);
    }

    function test_aResultThatIsMissingComparesAsNothing() external {
        Types.PhaseOptions[] memory options = plain(3);
        options[0].onFailure = Types.FailurePolicy.CONTINUE;
        options[1] = options[2] = _skippable();
        bytes32 executionId = startedWith(
            list(
                immediate("alarm"),
                after_(conditional("if above", above(0, 0)), 0),
                after_(conditional("if not above", opposite(above(0, 0))), 0)
            ),
            options
        );
        expire(executionId, 0);
        assertStatus(executionId, 1, Types.PhaseStatus.SKIPPED);
        assertStatus(executionId, 2, Types.PhaseStatus.ACTIVE);
    }

    // ── Results do not decide ────────────────────────────────────────────────────────────────────────

    function test_whatWaitsForMoreIsWaitedFor() external {
        bytes[] memory both = new bytes[](2);
        (both[0], both[1]) = (above(0, 0), fromTime(START));
        bytes memory condition = abi.encode(Triggers.TriggerConditionType.ALL, abi.encode(both));
        bytes32 executionId = _branch(condition, _skippable());
        complete(executionId, 0, YES);
        assertStatus(executionId, ACTS, Types.PhaseStatus.ACTIVE);
        expire(executionId, ACTS);
        assertStatus(executionId, ACTS, Types.PhaseStatus.SKIPPED);
        executionId = _branch(condition, _skippable());
        complete(executionId, 0, NO);
        assertStatus(executionId, ACTS, Types.PhaseStatus.SKIPPED);
    }

    // ── Earlier releases ─────────────────────────────────────────────────────────────────────────────

    function test_executionsOfAnEarlierReleaseAreDecidedFromTheUpgradeOn() external {
        UUPSUpgradeable(address(machine)).upgradeToAndCall(release030(), "");
        bytes32 open = _branch(above(0, 0), _skippable());
        bytes32 unmet = _branch(above(0, 0), _skippable());
        bytes32 next = _branch(above(0, 0), _skippable());
        complete(open, 0, YES);
        complete(unmet, 0, NO);
        assertStatus(unmet, ACTS, Types.PhaseStatus.ACTIVE);
        UUPSUpgradeable(address(machine)).upgradeToAndCall(implementation(), "");
        complete(next, 0, NO);
        assertStatus(next, ACTS, Types.PhaseStatus.SKIPPED);
        expire(open, ACTS);
        assertExecution(open, Types.ExecutionStatus.FAILED);
        machine.checkPhaseTimeout(unmet, ACTS);
        assertStatus(unmet, ACTS, Types.PhaseStatus.SKIPPED);
    }

    /// @dev Whoever upgrades may leave the conditions' contract as it is.
    function test_conditionsOfAnEarlierReleaseDecideNothing() external {
        address upgraded = address(machine);
        UUPSUpgradeable(upgraded).upgradeToAndCall(release030(), "");
        UUPSUpgradeable(upgraded).upgradeToAndCall(implementationOver(machine.triggerConditions()), "");
        bytes32 executionId = _branch(above(0, 0), _skippable());
        complete(executionId, 0, NO);
        assertStatus(executionId, ACTS, Types.PhaseStatus.ACTIVE);
        expire(executionId, ACTS);
        assertStatus(executionId, ACTS, Types.PhaseStatus.SKIPPED);
    }
}
