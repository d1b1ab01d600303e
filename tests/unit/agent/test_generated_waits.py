"""Random conditions, histories and outages, against the condition's outcome at every block."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace

from hypothesis import given
from hypothesis import strategies as st
from support import samples

from agent.conditions.event_search import SearchCache
from agent.conditions.timed_waits import TimedWaits
from agent.conditions.wait_window import RECENT_BLOCKS
from agent.handlers import Invocation
from agent.rules.checks import ChainSnapshot, Rejection
from hourglass import call_returns_true, chain_event
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.stored_waits import StoredWait, WaitForm
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    DynamicCondition,
    Not,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phases import PhaseType

FIRST, LAST, END = 100, 120, 320
"""The window's blocks, and the last block in which anything happens."""
MARKET, DELIVERIES = Address(b"\x3a" * 20), Address(b"\x3b" * 20)
LOGGED = [chain_event(MARKET, "Approved()"), chain_event(MARKET, "Cancelled()"), ResultDelivered(1)]
CALLS = [call_returns_true(MARKET, "approved()(bool)"), call_returns_true(MARKET, "frozen()(bool)")]
WAITER = samples.phase(
    PhaseType.CONDITIONAL,
    trigger_condition=encode(Always()),
    metadata=StoredWait(WaitForm.BOOL, DynamicCondition(), 12 * (LAST - FIRST)).encode(),
)


def time_of(block):
    return samples.STARTED_AT + 12 * (block - FIRST)


@dataclass
class History:
    """A chain, and an endpoint that keeps the state of 128 blocks."""

    logged_in: dict
    flipped_in: dict
    latest: int = FIRST
    produced_in: int = FIRST

    def holds(self, condition, block):
        match condition:
            case AllOf(parts) | AnyOf(parts):
                return (all if isinstance(condition, AllOf) else any)(
                    self.holds(each, block) for each in parts
                )
            case Not(part):
                return not self.holds(part, block)
            case TimeThreshold(time):
                return time <= time_of(block)
            case BlockThreshold(number):
                return number <= block
            case CallReturnsTrue():
                return sum(flip <= block for flip in self.flipped_in[condition]) % 2 == 1
            case _:
                return self.logged_in[condition] <= block

    def clock(self):
        return time_of(self.latest)

    async def block(self, number):
        return SimpleNamespace(number=number, timestamp=time_of(number))

    async def logs_matching(self, emitter, topics, first, last):
        leaf = LOGGED[2] if emitter == DELIVERIES else next(x for x in LOGGED if x.topics[0] == topics[0])
        block = self.logged_in[leaf]
        return [ChainLog(block, emitter, topics, b"")] if first <= block <= last else []

    async def call_at_block(self, to, data, block):
        if block.number < self.latest - 128:
            raise ChainError(Reason.ENDPOINT_REFUSED, "missing trie node")
        return BOOL.encode(self.holds(next(call for call in CALLS if call.calldata == data), block.number))

    async def workflow(self, workflow_id): ...

    async def phase(self, execution_id, index):
        return SimpleNamespace(status=PhaseStatus.COMPLETED, started_block=self.produced_in)

    async def execution(self, execution_id):
        return SimpleNamespace(started_at=time_of(FIRST))

    async def execution_events(self, execution_id, first, last):
        started = PhaseStarted(execution_id, 0, 1, samples.SET, 0, 0, b"")
        return [SimpleNamespace(block=FIRST, event=started)] if first <= FIRST <= last else []


async def certify(condition, chain, polls):
    """Return the first result of an operator that polls at these blocks, each with the start of its attempt."""

    async def compute_condition(_code):
        return condition

    identity = SimpleNamespace(confirmations=0, deliveries=DELIVERIES)
    waits = TimedWaits(chain, SimpleNamespace(compute_condition=compute_condition), identity, SearchCache())
    for chain.latest, started in polls:
        attempt = 1 if started == FIRST else 2
        view = samples.view(
            PhaseType.CONDITIONAL,
            attempt=attempt,
            started_block=started,
            started_at=time_of(started),
            block=chain.latest,
            as_of=time_of(chain.latest),
        )
        request = samples.request()
        slot = request.slot._replace(phase_index=0, attempt=attempt)
        request = replace(request, slot=slot, dependency_results=((1, b"calls"),))
        snapshot = ChainSnapshot(view, samples.TABLE, WAITER, phases=(WAITER,))
        outcome = await waits.evaluate(Invocation(request, snapshot, samples.OPERATORS[0]))
        if not isinstance(outcome, Rejection):
            return BOOL.decode(outcome.result)
        assert outcome.reason is Reason.CONDITION_UNMET
    raise AssertionError("The window has passed without a result.")


BLOCKS = st.sampled_from([*range(FIRST, LAST + 4), *range(LAST + 10, END, 30)])
TIMES = st.builds(lambda block, early_s: TimeThreshold(time_of(block) - early_s), BLOCKS, st.integers(0, 11))
LEAVES = st.sampled_from(CALLS) | st.sampled_from(LOGGED) | TIMES | st.builds(BlockThreshold, BLOCKS)
LITERALS = LEAVES | st.builds(Not, LEAVES)


def joined(parts):
    listed = st.lists(parts, min_size=2, max_size=3).map(tuple)
    return st.builds(AllOf, listed) | st.builds(AnyOf, listed) | st.builds(Not, st.builds(AnyOf, listed))


RACES = st.builds(
    lambda call, ending, more: AllOf((call, Not(ending), *more)),
    st.sampled_from(CALLS),
    st.sampled_from(LOGGED) | TIMES,
    st.lists(LITERALS, max_size=1),
)
"""A call that must be true before something else happens. Few other conditions depend on the order of their parts."""
CONDITIONS = st.booleans().flatmap(
    lambda races: RACES if races else joined(LITERALS | RACES | joined(LITERALS))
)
HISTORIES = st.builds(
    History,
    st.fixed_dictionaries(dict.fromkeys(LOGGED, BLOCKS)),
    st.fixed_dictionaries(dict.fromkeys(CALLS, st.sets(BLOCKS, min_size=1, max_size=3))),
)


def can_still_hold(part, chain, block, is_negated):
    """Return False if a negated time, block or log has made the part false for good."""
    match part:
        case Not(inner):
            return can_still_hold(inner, chain, block, not is_negated)
        case AllOf(parts) | AnyOf(parts):
            combine = all if isinstance(part, AllOf) != is_negated else any
            return combine(can_still_hold(each, chain, block, is_negated) for each in parts)
        case _:
            return not is_negated or isinstance(part, CallReturnsTrue) or not chain.holds(part, block)


def keeps_open(part, chain, block, is_negated=False):
    """Return True if a time or a block that can still matter is missing at this block."""
    match part:
        case Not(inner):
            return keeps_open(inner, chain, block, not is_negated)
        case AllOf(parts) | AnyOf(parts):
            is_missing = any(keeps_open(each, chain, block, is_negated) for each in parts)
            return is_missing and can_still_hold(part, chain, block, is_negated)
        case _:
            is_certain = isinstance(part, TimeThreshold | BlockThreshold) and not is_negated
            return is_certain and not chain.holds(part, block)


def find_last_block(condition, chain):
    return next(block for block in range(LAST, END) if not keeps_open(condition, chain, block))


def held_in_window(condition, chain):
    return any(chain.holds(condition, block) for block in range(FIRST, find_last_block(condition, chain) + 1))


@given(CONDITIONS, HISTORIES)
def test_without_an_outage_the_result_is_the_truth(condition, chain):
    polls = [(block, FIRST) for block in range(FIRST, find_last_block(condition, chain) + 2)]
    assert asyncio.run(certify(condition, chain, polls)) is held_in_window(condition, chain)


@given(CONDITIONS, HISTORIES, st.sets(st.integers(FIRST, LAST + 20), max_size=4), st.integers(LAST + 26, END))
def test_after_any_outages_true_means_that_the_whole_condition_held_at_one_block(
    condition, chain, awake, back
):
    last = find_last_block(condition, chain)
    polls = [*((block, FIRST) for block in sorted(awake)), (max(back, last) + 2, back)]
    result, truth = asyncio.run(certify(condition, chain, polls)), held_in_window(condition, chain)
    if not any(isinstance(leaf, CallReturnsTrue) for leaf in leaves_of(condition)):
        assert result is truth
    elif result:
        assert truth or (back > last + RECENT_BLOCKS and chain.holds(condition, back))
