"""What follows a missed deadline, case by case."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import samples

from hourglass.workflow.definition import PhaseOptions, TriggerMode
from hourglass.workflow.execution.after_deadline import DeadlineAction, action_after_deadline
from hourglass.workflow.execution.state import PhaseState, PhaseStatus
from hourglass.workflow.identifiers import Attempt, ChainTime
from hourglass.workflow.phases import PhaseType

NOW = ChainTime(samples.DEADLINE + 1)


def state(attempt: int = 1, status: PhaseStatus = PhaseStatus.ACTIVE) -> PhaseState:
    return PhaseState(status, replace(samples.STARTED, attempt=Attempt(attempt)))


def after(
    options: PhaseOptions,
    phase: PhaseState,
    kind: PhaseType = PhaseType.IMMEDIATE,
    execution_deadline: int | None = None,
) -> DeadlineAction:
    deadline = None if execution_deadline is None else ChainTime(execution_deadline)
    return action_after_deadline(samples.phase(kind, options=options), phase, NOW, deadline)


def test_without_options_a_phase_has_one_attempt_and_then_has_failed() -> None:
    assert after(PhaseOptions(), state()) is DeadlineAction.FAIL


@given(allowed=st.integers(0, 16), used=st.integers(1, 16))
def test_attempts_follow_each_other_until_they_are_used_up(allowed: int, used: int) -> None:
    expected = DeadlineAction.RETRY if used < max(allowed, 1) else DeadlineAction.FAIL
    assert after(PhaseOptions(max_attempts=allowed), state(used)) is expected


@pytest.mark.parametrize("options", [PhaseOptions(max_attempts=3), PhaseOptions(skip_if_unmet=True)])
def test_after_the_executions_own_deadline_nothing_follows_but_at_it_something_may(
    options: PhaseOptions,
) -> None:
    kind = PhaseType.CONDITIONAL
    assert after(options, state(), kind, NOW - 1) is DeadlineAction.END_EXECUTION
    assert after(options, state(), kind, NOW) is not DeadlineAction.END_EXECUTION


@pytest.mark.parametrize(
    ("mode", "status", "expected"),
    [
        (TriggerMode.OPERATORS, PhaseStatus.ACTIVE, DeadlineAction.SKIP),
        (TriggerMode.SOURCE, PhaseStatus.CONDITIONAL_WAITING, DeadlineAction.SKIP),
        # Its condition held: what timed out is the work.
        (TriggerMode.SOURCE, PhaseStatus.ACTIVE, DeadlineAction.RETRY),
    ],
)
def test_a_phase_is_skipped_only_if_its_condition_may_not_have_held(
    mode: TriggerMode, status: PhaseStatus, expected: DeadlineAction
) -> None:
    options = PhaseOptions(max_attempts=2, trigger_mode=mode, skip_if_unmet=True)
    assert after(options, state(status=status), PhaseType.CONDITIONAL) is expected


def test_a_phase_whose_condition_results_have_met_is_not_skipped_unless_it_waits_for_its_source() -> None:
    for mode, status, expected in (
        (TriggerMode.OPERATORS, PhaseStatus.ACTIVE, DeadlineAction.RETRY),
        (TriggerMode.SOURCE, PhaseStatus.CONDITIONAL_WAITING, DeadlineAction.SKIP),
    ):
        options = PhaseOptions(max_attempts=2, trigger_mode=mode, skip_if_unmet=True)
        phase = samples.phase(PhaseType.CONDITIONAL, options=options)
        assert action_after_deadline(phase, state(status=status), NOW, None, is_met=True) is expected


def test_a_waiting_phase_that_may_not_be_skipped_waits_again() -> None:
    options = PhaseOptions(max_attempts=2, trigger_mode=TriggerMode.SOURCE)
    waiting = state(status=PhaseStatus.CONDITIONAL_WAITING)
    assert after(options, waiting, PhaseType.CONDITIONAL) is DeadlineAction.RETRY
    last = state(attempt=2, status=PhaseStatus.CONDITIONAL_WAITING)
    assert after(options, last, PhaseType.CONDITIONAL) is DeadlineAction.FAIL
