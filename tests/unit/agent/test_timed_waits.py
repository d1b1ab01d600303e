"""A wait with a window, on a chain with blocks of 12 s whose block 100 starts the first attempt."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from support import samples
from support.nodes.duty_driver import Operator
from support.nodes.mergeable_journal import MergeableMemoryJournal

from agent.conditions.event_search import SearchCache
from agent.conditions.timed_waits import evaluate_with_wait
from agent.handlers import Invocation
from agent.reading.read_point import ReadBlock
from agent.rules.checks import ChainSnapshot, Rejection
from agent.signer.signer import Signer
from hourglass import all_of, any_of, at_block, at_time, call_returns_true, chain_event, not_
from hourglass.certificate.digests import inputs_hash
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError, HandlerError, SignerError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.forms import NEVER
from hourglass.workflow.conditions.stored_waits import (
    WAIT_MARKER,
    EndedWait,
    StoredWait,
    WaitForm,
    wait_of,
)
from hourglass.workflow.conditions.trigger_conditions import Always, DynamicCondition
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.speculation import can_run_speculatively
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.starting_event import EventPosition

START, FIRST, LAST = samples.STARTED_AT, 100, 400
CONFIRMATIONS = 2
MARKET = Address(b"\x3a" * 20)
EVENT, CALL = chain_event(MARKET, "Approved()"), call_returns_true(MARKET, "approved()(bool)")
WAITER = samples.phase(
    PhaseType.CONDITIONAL,
    trigger_condition=encode(Always()),
    metadata=StoredWait(WaitForm.BOOL, DynamicCondition(), 12 * (LAST - FIRST)).encode(),
)


def time_of(block):
    return START + 12 * (block - FIRST)


@dataclass
class Market:
    """An endpoint that keeps the state of 128 blocks."""

    latest: int
    logged_in: int | None = None
    approved_in: int | None = None
    state_read_at: ReadBlock | None = None
    state_machine = samples.MACHINE

    def clock(self):
        return time_of(self.latest)

    async def block(self, number):
        return SimpleNamespace(number=number, timestamp=time_of(number))

    async def head(self):
        return await self.block(self.latest)

    async def logs_matching(self, emitter, topics, first, last):
        is_logged = self.logged_in is not None and first <= self.logged_in <= last
        return [ChainLog(self.logged_in, MARKET, EVENT.topics, b"")] if is_logged else []

    async def call_at_block(self, to, data, block):
        if block.number < self.latest - 128:
            raise ChainError(Reason.ENDPOINT_REFUSED, "missing trie node")
        return BOOL.encode(self.approved_in is not None and block.number >= self.approved_in)

    async def execution(self, execution_id):
        return SimpleNamespace(started_at=START)

    async def execution_events(self, execution_id, first, last):
        started = PhaseStarted(execution_id, 0, 1, samples.SET, 0, 0, b"")
        return [SimpleNamespace(block=FIRST, event=started)] if first <= FIRST <= last else []

    async def phase(self, execution_id, index):
        return view_of(self, FIRST, 1)


def view_of(chain, started_block, attempt):
    return samples.view(
        PhaseType.CONDITIONAL,
        attempt=attempt,
        started_block=started_block,
        started_at=time_of(started_block),
        deadline=time_of(started_block + LAST - FIRST) + 300,
        block=chain.latest,
        as_of=time_of(chain.latest),
        inputs_hash=inputs_hash(samples.PAYLOAD, ()),
    )


def evaluate(condition, chain, started_block=FIRST, attempt=1, phase=WAITER, event=None):
    async def compute_condition(code):
        chain.state_read_at = code.read_point.state_at or code.read_point.at
        if callable(condition):
            return condition(code.read_point.at)
        assert (code.read_point.at.block, code.snapshot.view.deadline) == (FIRST, time_of(LAST))
        if isinstance(condition, HandlerError):
            raise condition
        return condition

    async def watch(_code): ...

    snapshot = ChainSnapshot(view_of(chain, started_block, attempt), samples.TABLE, phase, phases=(WAITER,))
    snapshot, request = replace(snapshot, event_position=event), samples.request()
    request = replace(request, slot=request.slot._replace(phase_index=0, attempt=attempt))
    code = Invocation(request, snapshot, samples.OPERATORS[0])
    handlers = SimpleNamespace(compute_condition=compute_condition, watch=watch)
    identity = SimpleNamespace(confirmations=CONFIRMATIONS, deliveries=None)
    return snapshot, asyncio.run(evaluate_with_wait(code, chain, handlers, identity, SearchCache()))


def result_of(*arguments):
    _, outcome = evaluate(*arguments)
    return outcome.reason if isinstance(outcome, Rejection) else BOOL.decode(outcome.result)


@pytest.mark.parametrize(
    ("condition", "chain", "expected"),
    [
        (EVENT, Market(201, logged_in=200), Reason.CONDITION_UNMET),
        (EVENT, Market(202, logged_in=200), True),
        (EVENT, Market(LAST + 2), Reason.CONDITION_UNMET),
        (EVENT, Market(LAST + 3), False),
        (EVENT, Market(LAST + 9, logged_in=LAST), True),
        (EVENT, Market(LAST + 9, logged_in=LAST + 1), False),
        (CALL, Market(LAST + 9, approved_in=LAST), True),
        (CALL, Market(LAST + 9, approved_in=LAST + 1), False),
        (at_time(time_of(LAST)), Market(LAST + 9), True),
        (at_time(time_of(LAST) + 1), Market(LAST + 9), True),
        (at_time(time_of(LAST + 8)), Market(LAST + 9), Reason.CONDITION_UNMET),
        (all_of(at_time(time_of(LAST + 4)), not_(EVENT)), Market(LAST + 9, LAST + 3), False),
        (all_of(at_time(time_of(LAST + 99)), not_(EVENT)), Market(LAST + 3, 200), False),
        (NEVER, Market(200), Reason.CONDITION_UNMET),
        (all_of(CALL, not_(at_time(time_of(180)))), Market(205, approved_in=180), Reason.CONDITION_UNMET),
        (all_of(CALL, not_(at_time(time_of(180)))), Market(205, approved_in=179), True),
        (all_of(at_time(time_of(110)), not_(EVENT), CALL), Market(205, 130, 150), Reason.CONDITION_UNMET),
        (all_of(at_time(time_of(110)), not_(EVENT), CALL), Market(LAST + 9, 130, 150), False),
    ],
)
def test_only_the_confirmed_blocks_of_the_window_count(condition, chain, expected):
    assert result_of(condition, chain) is expected


@pytest.mark.parametrize(
    ("condition", "facts", "expected"),
    [
        (EVENT, {"logged_in": LAST}, True),
        (EVENT, {"logged_in": LAST + 1}, False),
        (all_of(not_(EVENT), at_time(time_of(200))), {"logged_in": 201}, True),
        (all_of(not_(EVENT), at_time(time_of(200))), {"logged_in": 200}, False),
        (CALL, {"approved_in": 200}, True),
        (CALL, {"approved_in": 5_000}, True),
        (CALL, {"approved_in": 5_001}, False),
        (all_of(CALL, not_(EVENT)), {"approved_in": 4_000, "logged_in": 3_000}, False),
        (all_of(CALL, not_(EVENT)), {"approved_in": 200}, True),
        (all_of(CALL, EVENT), {"approved_in": 200, "logged_in": LAST + 1}, False),
        (all_of(CALL, not_(at_time(time_of(3_000)))), {"approved_in": 4_000}, False),
    ],
)
def test_an_attempt_after_a_long_outage_judges_the_first_window_without_old_state(condition, facts, expected):
    assert result_of(condition, Market(5_005, **facts), 5_000, 2) is expected


@pytest.mark.parametrize(("approved_in", "expected"), [(LAST, True), (LAST + 1, False)])
def test_an_attempt_soon_after_the_window_makes_its_view_calls_at_the_windows_end(approved_in, expected):
    assert result_of(CALL, Market(LAST + 55, approved_in=approved_in), LAST + 50, 2) is expected


@pytest.mark.parametrize(
    ("condition", "facts", "attempt", "seen"),
    [
        (EVENT, {"logged_in": 295}, 1, (295, 295)),
        (EVENT, {"logged_in": 295}, 2, (295, None)),
        (EVENT, {"logged_in": 200}, 1, (200, None)),
        (CALL, {"approved_in": 290}, 1, (None, 290)),
        (CALL, {"approved_in": 110}, 1, (None, None)),
        (any_of(EVENT, at_time(time_of(292))), {"logged_in": 295}, 1, (None, 292)),
        (any_of(EVENT, at_time(time_of(296))), {"logged_in": 295}, 1, (295, 295)),
        (any_of(EVENT, CALL), {"logged_in": 295, "approved_in": 290}, 1, (None, 290)),
        (any_of(EVENT, CALL), {"logged_in": 295, "approved_in": 110}, 1, (None, None)),
        (any_of(EVENT, CALL), {"logged_in": 200, "approved_in": 210}, 1, (200, None)),
        (any_of(EVENT, CALL), {"logged_in": 290, "approved_in": 295}, 2, (290, None)),
        (all_of(EVENT, CALL), {"logged_in": 295, "approved_in": 110}, 1, (295, 295)),
        (all_of(CALL, not_(EVENT)), {"logged_in": 295, "approved_in": 290}, 2, (None, None)),
        (any_of(all_of(EVENT, not_(at_block(200))), at_block(295)), {"logged_in": 250}, 1, (None, 295)),
        (any_of(all_of(EVENT, not_(at_block(200))), at_block(295)), {"logged_in": 199}, 2, (199, None)),
        (any_of(all_of(EVENT, CALL), at_block(295)), {"logged_in": 250}, 1, (None, 295)),
    ],
)
def test_the_branch_gets_the_event_and_a_recent_block_that_ended_its_wait(condition, facts, attempt, seen):
    branch = replace(WAITER, dependencies=(0,), metadata=EndedWait(0, 300, True).encode())
    _, met = evaluate(condition, Market(305, **facts), 300, attempt, branch)
    assert (met.awaited and met.awaited.block, met.held_since and met.held_since.block) == seen
    assert met.result is None


@pytest.mark.parametrize(("approved_in", "read"), [(110, None), (249, None), (250, 250)])
def test_the_branch_reads_no_pruned_state_where_five_minutes_hold_many_blocks(approved_in, read):
    branch = replace(WAITER, dependencies=(0,), metadata=EndedWait(0, 150 * 12, False).encode())
    _, met = evaluate(CALL, Market(305, approved_in=approved_in), 300, 1, branch)
    assert (met.held_since and met.held_since.block) == read


@pytest.mark.parametrize(
    ("is_branch", "started_block", "attempt", "expected"),
    [
        (False, FIRST, 1, FIRST),
        (False, 5_000, 2, 5_000),
        (True, 300, 1, FIRST),
        (True, 150, 2, FIRST),
        (True, 151, 2, 151),
    ],
)
def test_a_later_attempt_computes_the_condition_from_state_that_endpoints_still_have(
    is_branch, started_block, attempt, expected
):
    branch = replace(WAITER, dependencies=(0,), metadata=EndedWait(0, 300, True).encode())
    chain = Market(started_block + 5, logged_in=FIRST + 1)
    evaluate(EVENT, chain, started_block, attempt, branch if is_branch else WAITER)
    assert chain.state_read_at.block == expected


@pytest.mark.parametrize(
    ("age_days", "logged_in", "expected"),
    [(29, -200_000, True), (29, None, False), (31, -200_000, Reason.EVENT_TOO_OLD), (31, 200, True)],
)
def test_an_execution_that_starts_weeks_late_sees_the_answer_or_certifies_nothing(
    age_days, logged_in, expected
):
    block = FIRST - age_days * 7_200
    event = EventPosition(block, b"", time_of(block), 0)
    phase = replace(WAITER, metadata=WAITER.metadata + EARLIER_EVENTS_MARKER)
    assert result_of(EVENT, Market(LAST + 5, logged_in), FIRST, 1, phase, event) is expected


@pytest.mark.parametrize(("age_days", "expected"), [(29, False), (31, Reason.EVENT_TOO_OLD)])
def test_a_veto_that_is_too_old_to_search_for_does_not_count_as_absent(age_days, expected):
    block = FIRST - age_days * 7_200
    event = EventPosition(block, b"", time_of(block), 0)
    phase = replace(WAITER, metadata=WAITER.metadata + EARLIER_EVENTS_MARKER)
    unvetoed = all_of(at_time(time_of(200)), not_(EVENT))
    assert result_of(unvetoed, Market(LAST + 5, -200_000), FIRST, 1, phase, event) is expected


VETO = chain_event(MARKET, "Cancelled()")


@dataclass
class VetoedMarket(Market):
    vetoed_in: int | None = None

    async def logs_matching(self, emitter, topics, first, last):
        market = replace(self, logged_in=self.vetoed_in) if topics == VETO.topics else self
        return await Market.logs_matching(market, emitter, topics, first, last)


@pytest.mark.parametrize("attempt", [1, 2])
@pytest.mark.parametrize(
    ("condition", "facts", "expected"),
    [
        (all_of(EVENT, not_(at_time(time_of(50)))), {"logged_in": 49}, True),
        (all_of(EVENT, not_(at_time(time_of(50)))), {"logged_in": 50}, False),
        (all_of(EVENT, not_(at_block(50))), {"logged_in": 49}, True),
        (all_of(EVENT, at_time(time_of(40)), not_(at_block(50))), {"logged_in": 30}, True),
        (all_of(EVENT, VETO, not_(at_block(50))), {"logged_in": 30, "vetoed_in": 49}, True),
        (all_of(EVENT, VETO, not_(at_block(50))), {"logged_in": 30, "vetoed_in": 50}, False),
        (all_of(EVENT, not_(VETO), at_block(20)), {"logged_in": 30, "vetoed_in": 90}, False),
        (all_of(EVENT, CALL, not_(at_block(50))), {"logged_in": 30, "approved_in": 90}, False),
    ],
)
def test_an_event_before_the_window_meets_a_limit_but_escapes_no_veto(condition, facts, expected, attempt):
    event = EventPosition(10, b"", time_of(10), 0)
    phase = replace(WAITER, metadata=WAITER.metadata + EARLIER_EVENTS_MARKER)
    started = FIRST if attempt == 1 else 5_000
    chain = VetoedMarket(max(started, LAST) + 5, **facts)
    assert result_of(condition, chain, started, attempt, phase, event) is expected


@pytest.mark.parametrize(
    ("function", "block", "expected"),
    [
        (lambda at: at_time(at.time + 12 * 1_000), LAST + 5, Reason.HANDLER_WRONG_TYPE),
        (lambda at: any_of(EVENT, at_block(at.block + 1_000)), LAST + 5, Reason.HANDLER_WRONG_TYPE),
        (lambda at: at_time(at.time + 12 * 1_000), LAST, Reason.CONDITION_UNMET),
        (lambda at: at_time(at.time + 12 * 950), LAST + 5, Reason.CONDITION_UNMET),
        (lambda at: at_block(at.block + 950), LAST + 5, Reason.CONDITION_UNMET),
        (
            lambda at: all_of(at_block(9_000), not_(at_block(at.block + 9_999))),
            LAST + 5,
            Reason.CONDITION_UNMET,
        ),
    ],
    ids=["time", "block", "within the timeout", "time in reach", "block in reach", "fixed"],
)
def test_a_delay_that_no_execution_can_outlast_is_the_functions_failure(function, block, expected):
    phase = replace(WAITER, timeout_s=3_900, options=replace(WAITER.options, max_attempts=3))
    assert result_of(function, Market(block), FIRST, 1, phase) is expected


def sign(condition, chain, restarted_in, is_committed):
    """Return what an operator signs in the first attempt, with a journal that begins in this block."""
    signer = Signer(MergeableMemoryJournal(), samples.operator_keys(0), lambda: time_of(restarted_in))
    signer.check_freshness(time_of(restarted_in), 60)

    def attest(unsigned):
        try:
            return signer.attest(unsigned)
        except SignerError as error:
            return Rejection(error.reason)

    snapshot, outcome = evaluate(condition, chain)
    snapshot = replace(snapshot, speculation_since=START - 600 if is_committed else None)
    operator = Operator(snapshot, attest=attest, evaluate_condition=outcome, run_handler=b"the author's")
    operator.receive(samples.request())
    return operator.reason if operator.reported else BOOL.decode(operator.published[-1].result)


@pytest.mark.parametrize("is_committed", [False, True])
@pytest.mark.parametrize(
    ("restarted_in", "logged_in", "expected"),
    [
        (300, 350, True),
        (300, 200, True),
        (300, None, Reason.BELOW_WATERMARK),
        (LAST + 1, 350, Reason.BELOW_WATERMARK),
    ],
)
def test_an_operator_without_its_journal_signs_only_true_and_only_if_it_restarted_within_the_window(
    restarted_in, logged_in, expected, is_committed
):
    assert sign(EVENT, Market(LAST + 5, logged_in), restarted_in, is_committed) is expected


ANSWERS = st.sampled_from([Always(), NEVER, EVENT, CALL, at_time(time_of(LAST)), not_(CALL)])
BLOCKS = st.integers(FIRST + 2, LAST + 20) | st.integers(LAST - 8, LAST + 8)
FORKS = st.tuples(ANSWERS, st.none() | BLOCKS, st.none() | BLOCKS)


@given(st.lists(BLOCKS, min_size=3, max_size=3).map(sorted), FORKS, FORKS, st.booleans())
@example([110, 200, LAST + 5], (Always(), None, None), (NEVER, None, None), False)
@example([LAST + 3, LAST + 3, LAST + 5], (NEVER, None, None), (Always(), None, None), False)
def test_no_code_and_no_fork_obtains_two_results_across_a_lost_journal(blocks, before, after, is_committed):
    signed_in, lost_in, asked_in = blocks
    first = sign(before[0], Market(signed_in, *before[1:]), FIRST - 60, is_committed)
    second = sign(after[0], Market(asked_in, *after[1:]), lost_in, is_committed)
    assert {first, second} != {True, False}


@pytest.mark.parametrize("logged_in", [200, None])
def test_no_result_of_a_stored_wait_is_signed_for_a_workflow_that_no_code_confirms(logged_in):
    phase = replace(WAITER, metadata=StoredWait(WaitForm.BOOL, EVENT, 12 * (LAST - FIRST)).encode())
    with pytest.raises(HandlerError) as raised:
        evaluate(HandlerError(Reason.PERFORMER_UNSUITED), Market(LAST + 5, logged_in), phase=phase)
    assert raised.value.reason is Reason.PERFORMER_UNSUITED


def test_neither_a_wait_nor_its_branch_is_speculative():
    branch = replace(WAITER, dependencies=(0,), metadata=EndedWait(0, 300, False).encode())
    assert [
        can_run_speculatively(phase, ()) for phase in (WAITER, branch, replace(WAITER, metadata=b""))
    ] == [
        False,
        False,
        True,
    ]


@given(st.binary(max_size=40))
@example(b"\x03" + WAITER.metadata.removeprefix(WAIT_MARKER)[1:])
def test_a_phase_with_a_malformed_or_unknown_wait_is_refused(fields):
    phase = replace(WAITER, metadata=WAIT_MARKER + fields)
    assert wait_of(phase) is None
    assert evaluate(EVENT, Market(200), phase=phase)[1].reason is Reason.UNKNOWN_WORKFLOW


def test_the_branch_gets_no_event_of_an_alternative_that_results_rule_out():
    branch = replace(WAITER, dependencies=(0,), metadata=EndedWait(0, 300, True).encode())
    chain = VetoedMarket(305, logged_in=295, vetoed_in=200)
    _, met = evaluate(any_of(all_of(NEVER, VETO), EVENT), chain, 300, 1, branch)
    assert met.awaited.block == 295
