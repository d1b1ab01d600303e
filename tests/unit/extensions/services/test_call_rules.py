"""The verdict on a `watch`, from its aggregators' reports and its forwarder's latest action."""

from dataclasses import replace

import pytest
from unit.extensions.services.test_service_verdict import (
    CONSUMER,
    HEALTHY,
    HOUR,
    NOW,
    VERSION,
    report,
    run_of,
)

from hourglass import Call, Context, Workflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.services.facts import FeedFacts, Receiver, Retirement
from hourglass.extensions.services.health import ServiceEffect
from hourglass.extensions.services.verdict import judge_service
from hourglass.reasons import Reason
from hourglass.records.progress import MAX_REVERT_BYTES, parse_progress
from hourglass.workflow.execution.state import PhaseStatus

NOT_ALLOWED = "0x" + load_contract("StreamForwarder").encode_revert("CallNotAllowed", CONSUMER, b"abcd").hex()
OK, OVERDUE = ("healthy",), ("unhealthy", "call_overdue")
FAILS_ONCE, KEEPS_FAILING = ("at_risk", "call_fails"), ("unhealthy", "call_fails")


def version_of(every: int, number: int = VERSION.version):
    workflow = Workflow("keeper", operator_set=1, threshold="66.67%")

    @workflow.watch(every=every, deliver_to=CONSUMER)
    async def upkeep(ctx: Context) -> Call | None:
        return None

    return replace(VERSION, definition=workflow.compile(), version=number)


def due(age_s: int, *reasons: Reason, revert_data: str = "", **options):
    """Return the report of an aggregator whose ticks have had calls for this long."""
    progress = report(*reasons, **options)
    progress["phases"][0] |= {"calls_since": NOW - age_s} | (
        {"revert_data": revert_data} if revert_data else {}
    )
    assert parse_progress(progress) == progress
    return progress


def recorded(missed_s_ago: int | None = None, lasted_s: int = 0, *, run: int = 1, of=None, **fields):
    """Return the report of an aggregator with a record of attempts."""
    missed_at = 0 if missed_s_ago is None else NOW - missed_s_ago
    record = {
        "execution": run_of(run, PhaseStatus.ACTIVE).label,
        "phase": 0,
        "checked_at": NOW,
        "actions": 0,
        "backoff_s": 0,
        "missed_needs": int(bool(missed_at)),
        "missed_since": missed_at - lasted_s,
        "missed_at": missed_at,
        "missed_error": NOT_ALLOWED if missed_at else "0x",
        "idle_proof": "0x",
    }
    progress = (of or report()) | {"forwarders": [record | fields]}
    assert parse_progress(progress) == progress
    return progress


def facts_of(*reports, every: int = 60, acted_s_ago: int | None = None):
    version = version_of(every)
    effect = None if acted_s_ago is None else ServiceEffect(NOW - acted_s_ago, "acted")
    receiver = Receiver(1, CONSUMER, 0, effect, feed=FeedFacts(0, False))
    runs = (run_of(1, PhaseStatus.ACTIVE, version=version),)
    return replace(HEALTHY, latest=version, runs=runs, receivers=(receiver,), reports=reports)


CASES = {
    "idle, and has never acted": (facts_of(report()), OK),
    "idle for days after an action": (facts_of(report(), acted_s_ago=100 * HOUR), OK),
    "due within the grace period": (facts_of(due(180)), OK),
    "due beyond the grace period": (facts_of(due(181)), OVERDUE),
    "due long after an earlier action": (facts_of(due(181), acted_s_ago=HOUR), OVERDUE),
    "a backlog of a day that moves": (facts_of(due(24 * HOUR), acted_s_ago=100), OK),
    "a backlog within its grace period": (facts_of(due(HOUR), acted_s_ago=36 + 60 + 180), OK),
    "a backlog that has stopped": (facts_of(due(HOUR), acted_s_ago=36 + 60 + 181), OVERDUE),
    "an hourly tick that acted": (facts_of(due(3_500, age=3_500), every=HOUR, acted_s_ago=3_488), OK),
    "an hourly tick that did not act": (
        facts_of(due(200, age=200), every=HOUR, acted_s_ago=2 * HOUR),
        OVERDUE,
    ),
    "the second hourly tick did not act": (
        facts_of(due(3_900, age=300), every=HOUR, acted_s_ago=3_888),
        OVERDUE,
    ),
    "a first revert": (facts_of(due(5, revert_data=NOT_ALLOWED)), FAILS_ONCE),
    "reverts beyond the grace period": (facts_of(due(181, revert_data=NOT_ALLOWED)), KEEPS_FAILING),
    "a revert in a backlog": (facts_of(due(HOUR, revert_data=NOT_ALLOWED), acted_s_ago=70), FAILS_ONCE),
    "one hourly tick reverts": (
        facts_of(due(3_000, revert_data=NOT_ALLOWED, age=3_000), every=HOUR),
        FAILS_ONCE,
    ),
    "two hourly ticks revert": (
        facts_of(due(3_900, revert_data=NOT_ALLOWED, age=300), every=HOUR),
        KEEPS_FAILING,
    ),
    "unknown revert data": (facts_of(due(5, revert_data="0x01")), FAILS_ONCE),
    "only the backup has simulated": (facts_of(due(30), due(30, revert_data=NOT_ALLOWED)), FAILS_ONCE),
    "one aggregator has just restarted": (facts_of(due(5), due(HOUR)), OVERDUE),
    "a lagging aggregator remembers a call": (facts_of(report(), due(HOUR, chain_time=NOW - HOUR)), OK),
    "a stalled aggregator remembers a call": (
        facts_of(report(), due(HOUR, Reason.STREAM_STALLED, age=HOUR)),
        OK,
    ),
    "a stalled aggregator remembers a revert": (
        facts_of(report(), due(HOUR, Reason.STREAM_STALLED, revert_data=NOT_ALLOWED, age=HOUR)),
        OK,
    ),
    "an aggregator has missed an hourly tick": (
        facts_of(report(age=300), due(3_900, age=3_900), every=HOUR, acted_s_ago=3_888),
        OK,
    ),
    "the only aggregator is stalled": (
        facts_of(due(HOUR, Reason.STREAM_STALLED, age=HOUR)),
        ("unhealthy", "stream_stalled"),
    ),
    "a call of another execution": (facts_of(report(), due(HOUR, run=9)), OK),
    "a race lost after a success": (facts_of(recorded(HOUR), acted_s_ago=2 * HOUR), FAILS_ONCE),
    "a race lost yesterday": (facts_of(recorded(25 * HOUR), acted_s_ago=30 * HOUR), OK),
    "the only call ever failed yesterday": (facts_of(recorded(25 * HOUR)), FAILS_ONCE),
    "two needs failed": (
        facts_of(recorded(99 * HOUR, missed_needs=2), acted_s_ago=100 * HOUR),
        KEEPS_FAILING,
    ),
    "one need failed for long": (facts_of(recorded(25 * HOUR, 181), acted_s_ago=30 * HOUR), KEEPS_FAILING),
    "a call expired": (facts_of(recorded(HOUR, missed_error="0x")), ("at_risk", "call_expired")),
    "the chain shows a later action": (facts_of(recorded(HOUR, missed_needs=9), acted_s_ago=HOUR - 12), OK),
    "the chain shows an action between two misses": (
        facts_of(recorded(HOUR, 9 * HOUR, missed_needs=2), acted_s_ago=2 * HOUR),
        FAILS_ONCE,
    ),
    "a restart does not hide misses": (facts_of(recorded(), recorded(HOUR, missed_needs=2)), KEEPS_FAILING),
    "an aggregator of 0.8.0 does not hide misses": (facts_of(report(), recorded(HOUR)), FAILS_ONCE),
    "only one aggregator knows the cause": (
        facts_of(recorded(HOUR, missed_error="0x"), recorded(HOUR)),
        FAILS_ONCE,
    ),
    "the next need does not soften the verdict": (
        facts_of(recorded(HOUR, missed_needs=2, of=due(5, revert_data=NOT_ALLOWED))),
        KEEPS_FAILING,
    ),
    "misses of another service": (facts_of(recorded(HOUR, run=9)), OK),
    "a backoff is not overdue": (
        facts_of(due(HOUR), recorded(backoff_s=960, of=due(HOUR)), acted_s_ago=900),
        ("unhealthy", "call_ineffective"),
    ),
    "a cut-off aggregator remembers a backoff": (
        facts_of(recorded(), recorded(backoff_s=960, checked_at=NOW - HOUR)),
        OK,
    ),
    "a long backlog": (facts_of(recorded(actions=59)), OK),
    "changing calls without an end": (facts_of(recorded(actions=60)), ("at_risk", "call_ineffective")),
    "an hourly harvest": (facts_of(recorded(actions=999), every=HOUR), OK),
}


@pytest.mark.parametrize(("facts", "expected"), CASES.values(), ids=CASES)
def test_each_situation_of_a_watch_has_its_state_and_reason(facts, expected) -> None:
    health = judge_service(facts)
    assert (health.state.value, *(problem.reason.code for problem in health.problems)) == expected


def test_calls_of_the_version_that_is_being_replaced_are_judged_too() -> None:
    facts = facts_of(report(), due(HOUR, run=2))
    earlier = run_of(2, PhaseStatus.ACTIVE, version=version_of(60, 1))
    (problem,) = judge_service(replace(facts, runs=(*facts.runs, earlier))).problems
    assert problem.reason is Reason.CALL_OVERDUE


@pytest.mark.parametrize(
    ("ignores_false", "listed", "note_count"),
    [
        (True, ("upkeep", None), 1),
        (False, ("upkeep", None), 0),
        (True, ("other", None), 0),
        (True, ("upkeep", 8453), 0),
    ],
)
def test_an_earlier_forwarder_with_a_token_call_is_only_a_note(ignores_false, listed, note_count) -> None:
    facts = facts_of(recorded())
    receiver = replace(facts.receivers[0], ignores_false=ignores_false)
    calls = frozenset({(*listed, "transfer(address,uint256)")})
    health = judge_service(replace(facts, receivers=(receiver,), token_calls=calls))
    assert (health.state.value, len(health.notes)) == ("healthy", note_count)


def test_a_miss_outlasts_its_execution() -> None:
    facts = facts_of(recorded(HOUR, run=2))
    ended = run_of(2, PhaseStatus.COMPLETED, version=facts.latest)
    (problem,) = judge_service(replace(facts, runs=(*facts.runs, ended))).problems
    assert (problem.reason, "CallNotAllowed" in problem.detail) == (Reason.CALL_FAILS, True)


@pytest.mark.parametrize(
    ("changes", "every", "state", "note_count"),
    [
        ({}, 60, "healthy", 0),
        ({"earlier_build": "StreamForwarder"}, HOUR, "healthy", 1),
        ({"earlier_build": "ResultForwarder"}, 60, "healthy", 1),
        ({"unlisted": (CONSUMER,)}, 60, "at_risk", 0),
        ({"feed": FeedFacts(0, False, "It has no reserve.")}, 60, "at_risk", 0),
        ({"retirement": Retirement(CONSUMER, NOW + HOUR, NOW + 200 * HOUR)}, 60, "healthy", 1),
        ({"retirement": Retirement(CONSUMER, NOW, NOW + 200 * HOUR)}, 60, "at_risk", 0),
        ({"retirement": Retirement(CONSUMER, NOW + HOUR, NOW + 2 * HOUR)}, 60, "at_risk", 0),
    ],
    ids=[
        "nothing",
        "ticks on 0.8.0",
        "results on 0.8.0",
        "stale list",
        "low reserve",
        "pending upgrade",
        "unfinished upgrade",
        "short overlap",
    ],
)
def test_what_does_not_stop_a_keeper_yet_is_a_risk_or_a_note(
    changes, every: int, state: str, note_count: int
) -> None:
    facts = facts_of(report(), every=every)
    health = judge_service(replace(facts, receivers=(replace(facts.receivers[0], **changes),))).to_json()
    assert (health["state"], len(health["notes"])) == (state, note_count)


def test_a_failing_call_is_explained_by_its_decoded_error() -> None:
    (problem,) = judge_service(facts_of(due(5, revert_data=NOT_ALLOWED))).problems
    assert f"CallNotAllowed({CONSUMER}, 0x{b'abcd'.hex()})" in problem.detail


@pytest.mark.parametrize(
    "fields",
    [
        {"calls_since": -1},
        {"calls_since": 2**64},
        {"revert_data": "0x1"},
        {"revert_data": "paused"},
        {"revert_data": "0x" + "00" * (MAX_REVERT_BYTES + 1)},
    ],
    ids=["negative time", "huge time", "half a byte", "text", "too long"],
)
def test_a_report_with_a_malformed_call_field_is_ignored(fields) -> None:
    progress = report()
    progress["phases"][0] |= fields
    assert parse_progress(progress) is None
