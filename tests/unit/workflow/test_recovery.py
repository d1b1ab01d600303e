"""What an event needs after its executions, and for how long a timeout may be withheld."""

from dataclasses import replace
from itertools import count

import pytest
from support import samples

from hourglass import Context, Workflow, call_returns_true
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import CALLS_MARKER, OWED_MARKER
from hourglass.workflow.definition import FailurePolicy, PhaseOptions, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.holding import earliest_timeout, hold_until, may_hold
from hourglass.workflow.execution.miss_causes import MissCause, find_stated_cause
from hourglass.workflow.execution.recovery import EventFacts, EventRun, Step, find_need
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseState, PhaseStatus
from hourglass.workflow.rules import Rules, pin_rules
from hourglass.workflow.starting_event import (
    PHASE_COMPLETED_TOPIC,
    RETRY_INDEX,
    StartingEvent,
    encode_event_payload,
    max_start_delay_s,
)

DAY, MONTH, TIME = 86_400, 30 * 86_400, 1_000
OUTAGE, FAILURE, PERMANENT, UNMET = MissCause.OUTAGE, MissCause.FAILURE, MissCause.PERMANENT, MissCause.UNMET
EVENT = StartingEvent(samples.MACHINE, b"\x07" * 32, 0, (b"\x01" * 32,), b"")
PAYLOAD, RETRY = encode_event_payload(EVENT), encode_event_payload(replace(EVENT, index=RETRY_INDEX))
CONTINUE = PhaseOptions(on_failure=FailurePolicy.CONTINUE)
SKIPPED = "skipped"


def chain_of(*marks, options=None):
    """Return a workflow whose phases follow each other, with these marks."""
    phases = (
        samples.phase(
            name=f"p{index}",
            metadata=mark,
            dependencies=(index - 1,) if index else (),
            options=(options or {}).get(index, PhaseOptions()),
        )
        for index, mark in enumerate(marks)
    )
    return WorkflowDefinition("service", tuple(phases))


OWING, GUARD, UNMARKED = chain_of(b"", OWED_MARKER), chain_of(b"", CALLS_MARKER), chain_of(b"", b"")


def run(definition, *ends, status=None, at=TIME, payload=PAYLOAD, **fields):
    """Return an execution whose phases ended in turn with a result, a cause, SKIPPED, or (SKIPPED, cause)."""
    phases, causes, has_failed = {}, {}, False
    for index, end in enumerate(ends):
        if isinstance(end, MissCause):
            goes_on = definition.phases[index].options.on_failure is FailurePolicy.CONTINUE
            phases[index], causes[index] = PhaseState(PhaseStatus.TIMED_OUT, given_up=goes_on), end
            has_failed |= not goes_on
        elif isinstance(end, bytes):
            result = PhaseCompleted(samples.EXECUTION, index, 1, 0, end, 1, 1, samples.MACHINE)
            phases[index] = PhaseState(PhaseStatus.COMPLETED, completed=result)
        else:
            phases[index] = PhaseState(PhaseStatus.SKIPPED)
            causes |= {} if end == SKIPPED else {index: end[1]}
    status = status or (ExecutionStatus.FAILED if has_failed else ExecutionStatus.COMPLETED)
    state = ExecutionState(samples.EXECUTION, bytes(32), samples.MACHINE, payload, status, phases)
    return EventRun(state, definition, at, causes, **fields)


def need(*runs, now=TIME + 10, life_s=MONTH, **fields):
    return find_need(EventFacts(TIME, EVENT.topics, life_s, runs, **fields), now)


@pytest.mark.parametrize(
    ("runs", "step"),
    [
        ((), Step.START),
        ((run(OWING, status=ExecutionStatus.RUNNING),), Step.WAIT),
        ((run(OWING, b"rain", b"calls"),), Step.NOTHING),
        ((run(OWING, b"rain", SKIPPED),), Step.NOTHING),
        ((run(OWING, b"rain", (SKIPPED, UNMET)),), Step.NOTHING),
        ((run(OWING, b"rain", (SKIPPED, OUTAGE)),), Step.RESUME),
        ((run(OWING, OUTAGE),), Step.RESTART),
        ((run(OWING, FAILURE),), Step.RESTART),
        ((run(OWING, b"rain", OUTAGE),), Step.RESUME),
        ((run(OWING, b"rain", FAILURE),), Step.RESUME),
        ((run(OWING, PERMANENT),), Step.LOST),
        ((run(OWING, b"rain", UNMET),), Step.LOST),
        ((run(UNMARKED, b"rain", OUTAGE),), Step.LOST),
        ((run(OWING, b"rain", status=ExecutionStatus.CANCELLED),), Step.DISMISSED),
        ((run(OWING, PERMANENT), run(OWING, OUTAGE)), Step.RESTART),
        ((run(OWING, b"rain", OUTAGE), run(OWING, b"rain", b"calls", payload=RETRY)), Step.NOTHING),
    ],
)
def test_the_next_step_follows_from_the_latest_execution(runs, step):
    assert need(*runs).step is step


def test_three_failures_lose_an_event_however_many_outages_lie_between():
    failed, outages = run(OWING, FAILURE), [run(OWING, OUTAGE)] * 10
    assert [need(*[failed] * number).not_before - TIME for number in (1, 2)] == [60, 600]
    assert need(failed, *outages, failed, *outages).step is Step.RESTART
    assert need(failed, *outages, failed, *outages, failed).step is Step.LOST


@pytest.mark.parametrize(("life_s", "most"), [(DAY, 12), (MONTH, 27)])
def test_endless_outages_cost_a_bounded_number_of_executions_of_which_the_last_ends_the_life(life_s, most):
    runs = [run(OWING, OUTAGE)]
    while (found := need(*runs, life_s=life_s)).not_before <= found.not_after:
        runs.append(run(OWING, OUTAGE, at=found.not_before))
    assert (len(runs), runs[-1].started_at) == (most, TIME + life_s - 3_600)


def test_aggregators_have_enough_resumes_for_a_month_of_outages_and_two_failures():
    partial = run(OWING, b"rain", OUTAGE)
    assert next(number for number in count(1) if need(*[partial] * number).step is Step.LOST) == 27 + 3


def test_an_event_is_lost_only_after_the_last_second_in_which_anyone_could_start_it():
    assert need(now=TIME + DAY, life_s=DAY).step is Step.START
    lost = need(now=TIME + DAY + 1, life_s=DAY)
    assert (lost.step, lost.reason) == (Step.LOST, Reason.EVENT_TOO_OLD)


def test_an_execution_that_has_acted_is_finished_within_a_month_although_it_owes_nothing():
    freezer, later = chain_of(CALLS_MARKER, CALLS_MARKER), TIME + 20 * DAY
    assert need(run(freezer, b"freeze", OUTAGE), now=later, life_s=DAY).step is Step.RESUME
    assert need(run(freezer, b"", OUTAGE), now=later, life_s=DAY).step is Step.LOST


@pytest.mark.parametrize("runs", [(), (run(OWING, OUTAGE),), (run(OWING, PERMANENT),)])
def test_a_dismissal_ends_recovery_and_loss_alike(runs):
    assert need(*runs, is_dismissed=True).step is Step.DISMISSED


def test_a_failure_after_the_last_effect_is_recovered_or_reported_because_a_workflow_may_await_it():
    assert need(run(chain_of(CALLS_MARKER, b""), b"freeze", OUTAGE)).step is Step.RESUME
    lost = need(run(UNMARKED, b"vote", OUTAGE, consumers={0}))
    assert lost.step is Step.LOST
    assert "Do not repeat the action of 'p0'" in lost.detail


def test_a_skipped_confirmation_of_the_last_effect_loses_nothing():
    assert need(run(UNMARKED, b"vote", (SKIPPED, OUTAGE), consumers={0})).step is Step.NOTHING


def test_a_wait_that_an_outage_has_skipped_is_repeated_only_under_rules_2():
    assert need(run(OWING, (SKIPPED, OUTAGE), SKIPPED)).step is Step.RESTART
    assert need(run(UNMARKED, (SKIPPED, OUTAGE), SKIPPED)).step is Step.LOST


def test_a_call_that_was_decided_without_an_optional_phase_stands():
    either = chain_of(b"", OWED_MARKER, OWED_MARKER, options={0: CONTINUE})
    assert need(run(either, FAILURE, SKIPPED, b"calls")).step is Step.NOTHING


def test_a_call_that_was_decided_without_an_optional_phase_stands_when_a_resume_keeps_it():
    either = chain_of(b"", OWED_MARKER, OWED_MARKER, OWED_MARKER, options={0: CONTINUE})
    resume = run(either, FAILURE, SKIPPED, b"", b"more calls", payload=RETRY)
    resume = replace(
        resume, definition=replace(either, phases=(*either.phases[:3], samples.phase(name="p3")))
    )
    assert need(run(either, FAILURE, SKIPPED, b"calls", OUTAGE), resume).step is Step.NOTHING
    assert need(run(either, FAILURE, SKIPPED, b"", OUTAGE), resume).step is Step.RESUME


@pytest.mark.parametrize("tolerated", [FAILURE, PERMANENT])
def test_a_failure_that_the_author_tolerates_does_not_turn_an_outage_into_a_failure(tolerated):
    optional = chain_of(b"", OWED_MARKER, options={0: CONTINUE})
    assert need(*[run(optional, tolerated, OUTAGE)] * 5).step is Step.RESTART
    assert need(run(optional, tolerated, FAILURE)).step is Step.RESTART
    assert need(*[run(optional, tolerated, FAILURE)] * 3).step is Step.LOST


def test_a_tolerated_wait_that_has_ended_unmet_is_not_opened_again():
    optional = chain_of(b"", b"", OWED_MARKER, options={1: CONTINUE})
    assert need(run(optional, b"rain", UNMET, OUTAGE)).step is Step.LOST


def test_no_later_call_settles_an_owed_call_that_an_outage_has_prevented():
    optional = chain_of(OWED_MARKER, OWED_MARKER, options={0: CONTINUE})
    assert need(run(optional, OUTAGE, b"calls")).step is not Step.NOTHING
    assert need(run(optional, FAILURE, b"calls")).step is Step.NOTHING


def test_a_phase_that_was_given_up_matters_only_if_an_effect_was_skipped_for_it():
    optional = chain_of(b"", b"", OWED_MARKER, options={1: CONTINUE})
    assert need(run(optional, b"rain", OUTAGE, b"calls")).step is Step.NOTHING
    assert need(run(optional, b"rain", OUTAGE, SKIPPED)).step is Step.RESUME


@pytest.mark.parametrize(
    "before", [run(OWING, PERMANENT), run(OWING, b"rain", b"calls"), run(OWING, b"rain", OUTAGE)]
)
@pytest.mark.parametrize("status", [None, ExecutionStatus.RUNNING])
def test_a_strangers_retry_changes_nothing(before, status):
    strangers = run(OWING, FAILURE, status=status, payload=RETRY, is_sponsored=False)
    assert need(before, strangers) == need(before)


def test_strangers_and_early_executions_spend_none_of_the_failures():
    strangers, early = (
        run(OWING, PERMANENT, is_sponsored=False),
        run(OWING, (SKIPPED, UNMET), SKIPPED, at=TIME - 1),
    )
    assert need(*[strangers] * 5).step is need(early).step is Step.RESTART


@pytest.mark.parametrize("cause", MissCause)
def test_a_cause_counts_only_directly_after_the_arguments(cause):
    assert find_stated_cause(bytes(68) + cause.value) is cause
    assert find_stated_cause(bytes(36) + cause.value.ljust(32)) is None
    assert find_stated_cause(bytes(100) + cause.value) is None


def hold_s(definition, index=0, attempt=1, payload=PAYLOAD):
    started = replace(samples.STARTED, phase_index=index, attempt=attempt)
    if not may_hold(definition, started, payload, has_results=index > 0):
        return 0
    return hold_until(definition, started, samples.STARTED_AT) - samples.STARTED_AT


def test_a_wait_is_held_for_a_day_after_its_deadline_whatever_started_it():
    async def price(ctx: Context) -> int:
        return 1

    pin_rules(Rules.CHECKED)
    try:
        waiting = Workflow("service", operator_set=1, threshold="67%")
        first = waiting.immediate(timeout="1m")(price)

        @waiting.when(call_returns_true(samples.MACHINE, "isApproved()"), after=[first], timeout="1d")
        async def resume(ctx: Context) -> int:
            return 1

        definition = waiting.compile()
    finally:
        pin_rules(None)
    assert hold_s(definition, 1) == hold_s(definition, 1, payload=b"timer") == samples.TIMEOUT_S + DAY


def test_a_timeout_is_withheld_for_as_long_as_its_work_lives():
    assert hold_s(OWING) == hold_s(OWING, 1) == hold_s(OWING, payload=b"timer") == MONTH
    assert hold_s(GUARD) == hold_s(UNMARKED) == DAY
    assert hold_s(GUARD, payload=b"timer") == 0


def test_no_hold_lets_a_later_attempt_act_on_stale_results():
    guard = chain_of(b"", CALLS_MARKER, options={1: PhaseOptions(max_attempts=3)})
    assert [hold_s(guard, 1, attempt) for attempt in (1, 2, 3)] == [0, 0, DAY]
    assert hold_s(UNMARKED, 1) == 0


def test_no_hold_delays_another_operator_set_or_extends_a_policys_limit():
    primary = samples.phase(
        metadata=OWED_MARKER, options=PhaseOptions(on_failure=FailurePolicy.FALLBACK, fallback_phase=1)
    )
    for number, expected in ((primary.operator_set_id, MONTH), (primary.operator_set_id + 1, 0)):
        assert (
            hold_s(WorkflowDefinition("service", (primary, samples.phase(operator_set_id=number))))
            == expected
        )
    guarded = replace(EVENT, topics=(PHASE_COMPLETED_TOPIC, *[b"\x01" * 32] * 7))
    assert hold_s(GUARD, payload=encode_event_payload(guarded)) == 0


@pytest.mark.parametrize(
    "easier", [{"operator_set_id": 99}, {"consensus_threshold": 1}, {"required_stake": 0}]
)
def test_no_hold_delays_a_phase_that_can_have_a_quorum_in_place_of_the_missed_one(easier):
    def phase(mark=b"", **options):
        return samples.phase(metadata=mark, required_stake=1, options=PhaseOptions(**options))

    def falling_back_to(index):
        return phase(OWED_MARKER, on_failure=FailurePolicy.FALLBACK, fallback_phase=index)

    fallbacks = WorkflowDefinition(
        "service", (falling_back_to(1), falling_back_to(2), replace(phase(), **easier))
    )
    assert [hold_s(fallbacks, index) for index in range(3)] == [0, 0, MONTH]
    optional = phase(on_failure=FailurePolicy.CONTINUE)
    for mark, changes, expected in ((b"", easier, 0), (b"", {}, DAY), (CALLS_MARKER, easier, DAY)):
        assert hold_s(WorkflowDefinition("service", (optional, replace(phase(mark), **changes)))) == expected


def test_only_owed_work_outlives_the_limit_of_a_guarded_result():
    topics, later = (PHASE_COMPLETED_TOPIC, *[b"\x01" * 32] * 7), TIME + 20 * DAY
    assert hold_s(OWING, payload=encode_event_payload(replace(EVENT, topics=topics))) == MONTH
    for mark, step in ((OWED_MARKER, Step.RESUME), (CALLS_MARKER, Step.LOST)):
        life_s = max_start_delay_s(topics, is_owed=mark == OWED_MARKER)
        half_done = run(chain_of(mark, mark), b"calls", OUTAGE)
        assert find_need(EventFacts(TIME, topics, life_s, [half_done]), later).step is step


def test_the_attempts_of_owed_work_without_a_successor_are_spaced_from_the_second_on():
    def spacings_s(mark, attempts):
        definition = chain_of(mark, options={0: PhaseOptions(max_attempts=attempts)})
        started = (replace(samples.STARTED, phase_index=0, attempt=number + 1) for number in range(attempts))
        return [max(0, earliest_timeout(definition, attempt) - attempt.deadline) for attempt in started]

    assert spacings_s(OWED_MARKER, 3) == [0, 3_600, 0]
    assert spacings_s(OWED_MARKER, 10)[-4:] == [32 * 3_600, 2 * DAY, 2 * DAY, 0]
    assert spacings_s(CALLS_MARKER, 3) == [0, 0, 0]
