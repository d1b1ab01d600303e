"""The cause that a session states for a missed deadline. The stakes are 40, 25, 15, 12 and 8 %."""

from dataclasses import replace
from itertools import product

import pytest
from support import samples
from unit.aggregator.test_session import attest, decided, observe, session

from aggregator.attempt.events import RefusalReceived, SubmissionFailed, TimerFired
from hourglass.reasons import Reason
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phases import PhaseType
from messages.types import Refusal

END = float(samples.TIMEOUT_S)


def refuse(made, numbers, reason, now=0.0, outage=None):
    for number in numbers:
        operator = samples.OPERATORS[number] if isinstance(number, int) else number
        refusal = Refusal(samples.OBSERVATION_SLOT, samples.SET, operator, reason.code, "", outage=outage)
        made.receive(RefusalReceived(refusal), now)


def keep_asking(made, until):
    for now in range(0, int(until), 15):
        made.receive(TimerFired(0.0), float(now))


def test_silence_is_an_outage():
    assert session().find_miss_cause(END) is MissCause.OUTAGE


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        (Reason.PERMANENT_ERROR, MissCause.PERMANENT),
        (Reason.HANDLER_FAILED, MissCause.FAILURE),
        (Reason.HANDLER_TIMED_OUT, MissCause.FAILURE),
        (Reason.INVALID_DEFINITION, MissCause.FAILURE),
        (Reason.START_UNAUTHORIZED, MissCause.FAILURE),
        (Reason.BELOW_WATERMARK, MissCause.OUTAGE),
        (Reason.CHAIN_UNREACHABLE, MissCause.OUTAGE),
        (Reason.RATE_LIMITED, MissCause.OUTAGE),
        (Reason.RELEASE_DELAYED, MissCause.OUTAGE),
        (Reason.HTTP_UNREACHABLE, MissCause.OUTAGE),
        (Reason.PHASE_NOT_OPEN, MissCause.OUTAGE),
    ],
)
def test_refusals_that_rule_out_a_quorum_decide_the_cause(reason, cause):
    made = session()
    refuse(made, [0], reason)
    assert made.find_miss_cause(END) is cause


@pytest.mark.parametrize("reason", [Reason.PERMANENT_ERROR, Reason.HANDLER_FAILED])
def test_a_minority_cannot_spend_an_execution_while_the_others_are_silent(reason):
    made = session()
    refuse(made, [1, 4, Address(b"\x99" * 20)], reason)
    assert made.find_miss_cause(END) is MissCause.OUTAGE


@pytest.mark.parametrize(
    ("first", "last_reason", "last", "cause"),
    [
        (None, Reason.HANDLER_TIMED_OUT, "http_timed_out", MissCause.FAILURE),
        (None, Reason.HANDLER_FAILED, "http_timed_out", MissCause.FAILURE),
        ("http_failed", Reason.HANDLER_TIMED_OUT, None, MissCause.OUTAGE),
        (None, Reason.HANDLER_FAILED, "http_failed", MissCause.OUTAGE),
        ("http_failed", Reason.HANDLER_FAILED, None, MissCause.OUTAGE),
        ("http_timed_out", Reason.HANDLER_FAILED, None, MissCause.FAILURE),
    ],
)
def test_a_run_that_failed_by_itself_decides_unless_a_server_was_down(first, last_reason, last, cause):
    made = session()
    refuse(made, [0], Reason.HANDLER_FAILED, outage=first)
    refuse(made, [0], last_reason, END, outage=last)
    assert made.find_miss_cause(END) is cause


RUNS = {
    "a bug": (Reason.HANDLER_FAILED, None),
    "a wrong type": (Reason.HANDLER_WRONG_TYPE, None),
    "an error status": (Reason.HANDLER_FAILED, "http_failed"),
    "an endpoint's error": (Reason.HANDLER_FAILED, "state_unavailable"),
    "a request without an answer": (Reason.HANDLER_FAILED, "http_timed_out"),
    "cut short in a request": (Reason.HANDLER_TIMED_OUT, "chain_unreachable"),
    "cut short": (Reason.HANDLER_TIMED_OUT, None),
    "working": (Reason.STILL_WORKING, None),
    "waiting": (Reason.STILL_WORKING, "http_timed_out"),
    "busy": (Reason.BUSY, None),
    "late": (Reason.DEADLINE_PASSED, None),
}


def test_the_order_of_the_runs_in_an_attempts_last_minute_does_not_matter():
    for length in (1, 2, 3):
        for names in product(RUNS, repeat=length):
            made = session()
            for now, name in enumerate(names, int(END) - length):
                refuse(made, [0], RUNS[name][0], float(now), RUNS[name][1])
            has_bug = not {"a bug", "a wrong type"}.isdisjoint(names)
            was_down = not {"an error status", "an endpoint's error"}.isdisjoint(names)
            expected = MissCause.FAILURE if has_bug and not was_down else MissCause.OUTAGE
            assert made.find_miss_cause(END) is expected, names


def test_a_failure_stands_when_its_operator_is_working_again_or_late():
    made = session()
    for reason in (Reason.HANDLER_FAILED, Reason.STILL_WORKING, Reason.BUSY, Reason.DEADLINE_PASSED):
        refuse(made, [0], reason)
    assert made.find_miss_cause(END) is MissCause.FAILURE


def test_a_signature_replaces_its_operators_failure():
    made = session()
    refuse(made, [0], Reason.HANDLER_FAILED)
    attest(made, 0)
    assert made.find_miss_cause(END) is MissCause.OUTAGE


@pytest.mark.parametrize(("dissenters", "cause"), [((2, 3), MissCause.OUTAGE), ((1, 3), MissCause.FAILURE)])
def test_disagreement_is_a_failure_only_if_the_silent_could_not_have_settled_it(dissenters, cause):
    made = session()
    attest(made, 0)
    for number in dissenters:
        attest(made, number, b"other")
    assert made.find_miss_cause(END) is cause


def test_a_resent_observation_does_not_hide_a_value_outside_the_tolerance():
    made = session(PhaseType.COORDINATION)
    observe(made, 0, 5)
    refuse(made, [0], Reason.OUTSIDE_TOLERANCE)
    observe(made, 0, 5)
    assert made.find_miss_cause(END) is MissCause.FAILURE


@pytest.mark.parametrize(
    ("answered_at", "cause"), [(END - 20, MissCause.UNMET), (END - 200, MissCause.OUTAGE)]
)
def test_a_condition_is_unmet_only_if_operators_watched_it_until_the_deadline(answered_at, cause):
    made = session()
    refuse(made, range(5), Reason.CONDITION_UNMET, answered_at)
    keep_asking(made, END)
    assert made.find_miss_cause(END) is cause


@pytest.mark.parametrize(("began_at", "cause"), [(10.0, MissCause.FAILURE), (END - 30, MissCause.OUTAGE)])
def test_a_handler_is_too_slow_only_if_it_had_half_the_attempt(began_at, cause):
    made = session()
    for now in (began_at, END - 5):
        refuse(made, range(5), Reason.STILL_WORKING, now)
    assert made.find_miss_cause(END) is cause


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        (Reason.BALANCE_SPENT, MissCause.OUTAGE),
        (Reason.FEE_CAPPED, MissCause.OUTAGE),
        (Reason.CALL_EXPIRED, MissCause.OUTAGE),
        (Reason.TOO_MUCH_GAS, MissCause.FAILURE),
    ],
)
def test_a_certificate_that_was_not_mined_is_an_outage_unless_none_could_be(reason, cause):
    made = session()
    decided(made)
    made.receive(SubmissionFailed(reason, ""), 1.0)
    assert made.find_miss_cause(END) is cause


def test_a_trigger_that_never_came_is_no_outage():
    made = session(opened=False)
    waiting = type(made)(replace(made.terms, started=replace(samples.STARTED, waiting=True)))
    assert waiting.find_miss_cause(END) is MissCause.UNMET


@pytest.mark.parametrize(
    "earlier", [None, Reason.CHAIN_UNREACHABLE, Reason.SECRET_MISSING, Reason.CONDITION_UNMET]
)
def test_a_run_that_began_late_and_met_the_deadline_is_no_failure(earlier):
    made = session()
    if earlier is not None:
        refuse(made, range(5), Reason.STILL_WORKING, 2.0)
        refuse(made, range(5), earlier, END - 5)
    refuse(made, range(5), Reason.STILL_WORKING, END - 2)
    refuse(made, range(5), Reason.HANDLER_TIMED_OUT, END)
    assert made.find_miss_cause(END) is MissCause.OUTAGE


@pytest.mark.parametrize(("began_at", "ended_at"), [(2.0, END), (END / 2 + 1, END - 61)])
def test_a_timeout_is_a_failure_after_half_the_attempt_or_well_before_the_deadline(began_at, ended_at):
    made = session()
    refuse(made, range(5), Reason.STILL_WORKING, began_at)
    for now in (ended_at, END):
        refuse(made, range(5), Reason.HANDLER_TIMED_OUT, now)
    assert made.find_miss_cause(END) is MissCause.FAILURE


@pytest.mark.parametrize("last", [Reason.STILL_WORKING, Reason.HANDLER_TIMED_OUT])
@pytest.mark.parametrize(("is_rebooted", "cause"), [(True, MissCause.OUTAGE), (False, MissCause.FAILURE)])
def test_the_time_of_a_reboot_does_not_count_as_the_handlers(last, is_rebooted, cause):
    made = session()
    for now in range(0, int(END), 15):
        made.receive(TimerFired(0.0), float(now))
        if not (is_rebooted and 0 < now < END - 20):
            refuse(made, range(5), Reason.STILL_WORKING, now + 1.0)
    refuse(made, range(5), last, END)
    assert made.find_miss_cause(END) is cause


def test_a_chain_read_that_ran_out_of_time_leaves_the_handlers_failure_standing():
    made = session()
    refuse(made, [0], Reason.HANDLER_FAILED)
    refuse(made, [0], Reason.HANDLER_FAILED, END, outage="chain_unreachable")
    assert made.find_miss_cause(END) is MissCause.FAILURE


@pytest.mark.parametrize(
    ("failures", "unmet_after", "cause"),
    [
        pytest.param(["http_failed"], None, MissCause.UNMET, id="one error of the watch's API"),
        pytest.param(["http_failed"], "http_failed", MissCause.OUTAGE, id="the handler's API was down"),
        pytest.param([], "http_failed", MissCause.OUTAGE, id="the same, after an aggregator's restart"),
        pytest.param([None], None, MissCause.FAILURE, id="the handler has failed"),
        pytest.param([None, "http_failed"], None, MissCause.OUTAGE, id="an error does not hide that"),
    ],
)
def test_a_false_condition_decides_after_an_outage_unless_it_has_held(failures, unmet_after, cause):
    made = session()
    for outage in failures:
        refuse(made, range(5), Reason.HANDLER_FAILED, outage=outage)
    refuse(made, range(5), Reason.CONDITION_UNMET, END - 5, outage=unmet_after)
    assert made.find_miss_cause(END) is cause


@pytest.mark.parametrize(
    "reason", [Reason.RESULT_TOO_LARGE, Reason.SECRET_IN_RESULT, Reason.PERFORMER_CRASHED]
)
def test_a_resent_observation_does_not_hide_a_failure_of_the_reducer(reason):
    made = session(PhaseType.COORDINATION)
    refuse(made, [0], Reason.HANDLER_FAILED, outage="http_failed")
    observe(made, 0, 5)
    assert made.find_miss_cause(END) is MissCause.OUTAGE
    refuse(made, [0], reason)
    observe(made, 0, 5)
    assert made.find_miss_cause(END) is MissCause.FAILURE


def test_a_permanent_error_counts_after_an_outage_too():
    made = session()
    refuse(made, [1], Reason.HANDLER_FAILED, outage="http_failed")
    refuse(made, [1], Reason.PERMANENT_ERROR)
    refuse(made, [2], Reason.HANDLER_FAILED)
    assert made.find_miss_cause(END) is MissCause.FAILURE
