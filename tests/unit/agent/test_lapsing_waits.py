"""No spelling of a wait lets a time, a block or a delivery lapse while it can still come."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples
from unit.agent.test_generated_waits import CALLS, DELIVERIES, FIRST, LAST, LOGGED, WAITER, History, time_of

from agent.conditions.event_search import SearchCache
from agent.conditions.timed_waits import TimedWaits
from agent.handlers import Invocation
from agent.rules.checks import ChainSnapshot, Rejection
from hourglass import Call, all_of, any_of, at_block, at_time, not_
from hourglass.workflow.call_marks import CALLS_MARKER, OWED_MARKER
from hourglass.workflow.conditions.stored_waits import LAPSED_RESULTS, StoredWait, WaitForm
from hourglass.workflow.conditions.trigger_conditions import Comparison, ResultCompare, ResultDelivered
from hourglass.workflow.streams.actions import CALL, OWED, CallTerms

WINDOW, NEVER = LAST - FIRST, 10**6
ANSWER, VETO, DELIVERED = LOGGED
ELSEWHERE = ResultDelivered(1, 8453)
CALLS_OF = {
    lifetime_s: CallTerms(lifetime_s).encode() + CALL.encode(Call(DELIVERIES, b"data"))
    for lifetime_s in (OWED, 600)
}


@dataclass
class Destination:
    chain: History

    async def is_delivered(self, *_):
        return self.chain.logged_in[DELIVERED] <= self.chain.latest


def judge(
    condition, chain, block, started=FIRST, result=CALLS_OF[OWED], form=None, marker=OWED_MARKER, wait=None
):
    """Return whether the wait has held, or None while it is open. Without a form, a function builds the condition."""

    async def compute_condition(_code):
        return condition

    chain.latest, attempt = block, 1 if started == FIRST else 2
    stored = WAITER.metadata if form is None else StoredWait(form, condition, 12 * WINDOW).encode()
    phase = replace(WAITER, dependencies=(1,), metadata=stored if wait is None else wait.encode())
    times = {"started_at": time_of(started), "as_of": time_of(block)}
    view = samples.view(phase.phase_type, attempt=attempt, started_block=started, block=block, **times)
    request = samples.request()
    slot = request.slot._replace(phase_index=0, attempt=attempt)
    request = replace(request, slot=slot, dependency_results=((1, result),))
    snapshot = ChainSnapshot(view, samples.TABLE, phase, phases=(phase, replace(phase, metadata=marker)))
    handlers = SimpleNamespace(compute_condition=compute_condition)
    identity = SimpleNamespace(confirmations=0, deliveries=DELIVERIES)
    waits = TimedWaits(chain, handlers, identity, SearchCache(Destination(chain)))
    outcome = asyncio.run(waits.evaluate(Invocation(request, snapshot, samples.OPERATORS[0])))
    return None if isinstance(outcome, Rejection) else outcome.result not in LAPSED_RESULTS.values()


def history(delivered_in, answered_in=NEVER, vetoed_in=NEVER):
    logged_in = {DELIVERED: delivered_in, ANSWER: answered_in, VETO: vetoed_in}
    return History(logged_in, {CALLS[0]: {answered_in}})


PARTS = {
    "time": lambda block: at_time(time_of(block)),
    "block": at_block,
    "delivery": lambda _: DELIVERED,
    "delivery to another chain": lambda _: ELSEWHERE,
}
WRAPPERS = st.sampled_from(
    [
        lambda part: all_of(part, ANSWER),
        lambda part: all_of(part, not_(VETO)),
        lambda part: any_of(part, VETO),
        lambda part: not_(any_of(not_(part), VETO)),
        lambda part: not_(not_(part)),
    ]
)
"""These change nothing if the answer comes in time, and the veto never."""


@settings(max_examples=40)
@given(
    st.sampled_from(sorted(PARTS)),
    WRAPPERS,
    st.integers(FIRST, LAST + 200),
    st.integers(FIRST, LAST + 300),
    st.sampled_from([None, WaitForm.BOOL]),
)
def test_every_spelling_waits_for_what_must_come_and_then_holds(kind, wrap, comes_in, looks_in, form):
    condition, chain = wrap(PARTS[kind](comes_in)), history(comes_in, answered_in=FIRST)
    started = FIRST if looks_in <= LAST + 25 else looks_in
    assert judge(condition, chain, looks_in, started, form=form) is (True if comes_in <= looks_in else None)


@pytest.mark.parametrize("form", [None, WaitForm.BOOL, WaitForm.PLACEHOLDER])
@pytest.mark.parametrize(
    ("result", "delivered_in", "block", "expected"),
    [
        (CALLS_OF[OWED], NEVER, 5_000, None),
        (CALLS_OF[600], NEVER, FIRST + 50, None),
        (CALLS_OF[600], FIRST + 50, FIRST + 55, True),
        (CALLS_OF[600], FIRST + 51, FIRST + 55, False),
        (b"a value", LAST + 1, LAST + 1, False),
    ],
    ids=["owed", "not yet expired", "before its expiry", "expired", "no call"],
)
def test_a_delivery_before_no_effect_lapses_only_when_its_call_has_expired(
    result, delivered_in, block, expected, form
):
    assert judge(DELIVERED, history(delivered_in), block, result=result, form=form) is expected


@pytest.mark.parametrize("form", [None, WaitForm.BOOL, WaitForm.PLACEHOLDER])
@pytest.mark.parametrize("delivery", [DELIVERED, ELSEWHERE], ids=["source chain", "another chain"])
@pytest.mark.parametrize(("marker", "expected"), [(OWED_MARKER, True), (CALLS_MARKER, True), (b"", None)])
def test_a_phase_that_needed_no_call_counts_as_delivered_at_once(marker, expected, delivery, form):
    assert judge(delivery, history(NEVER), FIRST, result=b"", form=form, marker=marker) is expected


@pytest.mark.parametrize("answer", [ANSWER, CALLS[0]], ids=["event", "view call"])
@pytest.mark.parametrize(("answered_in", "expected"), [(300 + WINDOW, True), (301 + WINDOW, False)])
def test_an_answer_to_a_late_call_gets_the_whole_timeout(answer, answered_in, expected):
    condition, chain = all_of(DELIVERED, answer), history(300, answered_in)
    assert judge(condition, chain, 299 + WINDOW, started=200) is None
    assert judge(condition, chain, 305 + WINDOW, started=200) is expected


@pytest.mark.parametrize(
    ("limit", "closes_in"),
    [
        (not_(at_time(time_of(LAST))), LAST),
        (not_(at_block(200)), 200),
        (not_(VETO), 150),
        (ResultCompare(1, Comparison.EQUAL, 1), LAST),
    ],
)
def test_a_stated_limit_ends_the_wait_for_an_owed_call_at_the_same_block_after_any_outage(limit, closes_in):
    condition = any_of(all_of(DELIVERED, limit), ANSWER)
    chain = history(NEVER, answered_in=closes_in + 1, vetoed_in=150)
    assert [judge(condition, chain, block) for block in (closes_in, closes_in + 1)] == [None, False]
    assert judge(condition, chain, 5_000, started=5_000) is False
    assert judge(condition, history(NEVER, closes_in, vetoed_in=150), 5_000, started=5_000) is True


@pytest.mark.parametrize("started", [FIRST, 5_000])
@pytest.mark.parametrize("limit", [at_time(time_of(50)), at_block(50)], ids=["time", "block"])
@pytest.mark.parametrize(("delivered_in", "expected"), [(49, True), (50, False)])
def test_a_delivery_within_its_limit_counts_although_the_window_begins_after_that_limit(
    delivered_in, expected, limit, started
):
    chain = replace(history(delivered_in), produced_in=40)
    assert judge(all_of(DELIVERED, not_(limit)), chain, started + WINDOW + 1, started) is expected
