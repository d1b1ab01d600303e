"""What the watcher asks for next, and what it delivers, on chains of every shape."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.waiting import TIMEOUT_S

from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.operator_table import Operator
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.endpoints.block_ranges import MAX_RANGE, RangeSize
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.events.followed_blocks import (
    MAX_CONCURRENT_BLOCKS,
    FindCommonAncestor,
    FollowedBlocks,
    ReadEachBlock,
    ReadSettledRange,
    WaitForBlock,
)
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.chain.port import Block
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.identifiers import (
    SETTLED_DEPTH,
    Address,
    BasisPoints,
    BlockNumber,
    ChainId,
    ChainTime,
    OperatorSetId,
    StakeWeight,
    WorkflowId,
)
from hourglass.workflow.phases import PhaseType

ZERO = BlockNumber(0)
POLL_S = 0.0
"""Loop time between two looks: none, so that a test waits for nothing."""


def block(number: int, fork: int = 0, parent_fork: int | None = None) -> Block:
    parent = bytes([fork if parent_fork is None else parent_fork]) + (number - 1).to_bytes(
        4, "big", signed=True
    )
    return Block(BlockNumber(number), bytes([fork]) + number.to_bytes(4, "big"), parent, ChainTime(number))


def trail_to(last: int) -> FollowedBlocks:
    trail = FollowedBlocks(ZERO)
    for number in range(last + 1):
        trail.extend(block(number))
    return trail


# ── Deciding ──────────────────────────────────────────────────────────────────────────────────────────


def test_far_behind_the_head_blocks_are_taken_in_ranges() -> None:
    assert FollowedBlocks(ZERO, RangeSize(100)).next_step(
        block(5_000), BlockNumber(5_000)
    ) == ReadSettledRange(ZERO, BlockNumber(99))


def test_a_range_ends_where_blocks_may_still_be_replaced() -> None:
    head = block(SETTLED_DEPTH + 9)
    assert FollowedBlocks(ZERO).next_step(head, head.number) == ReadSettledRange(ZERO, BlockNumber(9))


def test_near_the_head_a_few_blocks_are_taken_each_by_its_hash() -> None:
    head = block(SETTLED_DEPTH - 1)
    assert FollowedBlocks(ZERO).next_step(head, head.number) == ReadEachBlock(
        ZERO, BlockNumber(MAX_CONCURRENT_BLOCKS - 1)
    )
    assert trail_to(20).next_step(block(21), BlockNumber(21)) == ReadEachBlock(
        BlockNumber(21), BlockNumber(21)
    )


def test_at_the_head_there_is_nothing_to_do() -> None:
    assert trail_to(20).next_step(block(20), BlockNumber(20)) == WaitForBlock()


def test_unconfirmed_blocks_are_not_taken() -> None:
    assert trail_to(20).next_step(block(23), BlockNumber(20)) == WaitForBlock()


def test_replaced_block_triggers_a_reorg_search() -> None:
    assert trail_to(20).next_step(block(20, fork=1), BlockNumber(20)) == FindCommonAncestor()
    assert trail_to(20).next_step(block(18, fork=1), BlockNumber(18)) == FindCommonAncestor()


def test_an_endpoint_that_lags_is_no_reorg() -> None:
    assert trail_to(20).next_step(block(17), BlockNumber(17)) == WaitForBlock()


def test_only_a_child_of_the_latest_delivered_block_follows() -> None:
    assert trail_to(20).extends_tip(block(21))
    assert not trail_to(20).extends_tip(block(21, fork=1))
    assert trail_to(20).extends_tip(block(21, fork=1, parent_fork=0))


def test_cutting_forgets_what_came_after_the_block_that_stands() -> None:
    trail = trail_to(20)
    assert trail.rewind_to(block(15)) == 16
    assert trail.tip == block(15)
    assert trail.rewind_to(None) == 0
    assert trail.tip is None


@given(st.lists(st.sampled_from(["answered", "refused", "failed"]), max_size=40))
def test_ranges_stay_between_one_block_and_the_most_that_endpoints_allow(answers: list[str]) -> None:
    size = RangeSize()
    for answer in answers:
        {"answered": size.record_success, "refused": size.record_rejection, "failed": size.record_failure}[
            answer
        ]()
        assert 1 <= size.blocks <= MAX_RANGE


def test_how_long_a_block_takes_is_known_also_after_the_chain_has_stood_still() -> None:
    trail = FollowedBlocks(ZERO)
    assert trail.block_s == 0
    for number, time in enumerate((0, 12, 24, 36, 7_236, 7_248, 7_260)):
        trail.extend(replace(block(number), timestamp=ChainTime(time)))
    assert trail.block_s == 12


@pytest.mark.parametrize("most", [10, 500, 2_000])
def test_endpoints_range_limit_is_learnt_and_rarely_probed(most: int) -> None:
    """A year of Ethereum, read by an aggregator that starts."""
    size, blocks, asked, refused = RangeSize(), 0, 0, 0
    while asked < 1_000:
        asked += 1
        if size.blocks > most:
            refused += 1
            size.record_rejection()
        else:
            blocks += size.blocks
            size.record_success()
    assert refused < 25
    assert blocks > 900 * most


# ── Delivering ────────────────────────────────────────────────────────────────────────────────────────

ADMIN = Account(address_of(b"\x11" * 32), b"\x11" * 32)
HOME = StateMachineSettings(ChainId(1), Address(b"\xaa" * 20), Address(b"\xbb" * 20), ADMIN.address)
KEY = SecretKey(5).public_key(default_backend())
DEFINITION = WorkflowDefinition(
    "w", (PhaseDefinition("a", PhaseType.IMMEDIATE, 600, (), b"", 1, b"", 0, BasisPoints(1)),)
)
PLAN_GAS, PLAN_FEE = 1_000_000, 10**11


@dataclass
class Story:
    """A chain that changes while it is watched: before each of the watcher's requests, perhaps."""

    ledger: Ledger
    workflow: WorkflowId
    changes: list[tuple[str, int]]
    executed: int = 0
    seen: set[str] = field(default_factory=set)
    """Which kinds of changes came to pass."""

    def __post_init__(self) -> None:
        self.endpoint = MemoryChain(self.ledger, self.before)

    async def before(self, _method: str) -> None:
        if not self.changes:
            self.endpoint.lag = 0
            return
        kind, amount = self.changes.pop()
        match kind:
            case "execute":
                for _ in range(amount):
                    self.executed += 1
                    self.send(ExecuteWorkflow(self.workflow, self.executed.to_bytes(4, "big")))
            case "mine":
                for _ in range(amount):
                    self.ledger.mine()
            case "reorg" | "reorg and keep":
                depth = min(amount, self.ledger.head.number - 2)
                if depth > 0:
                    self.ledger.reorg(depth, keep_transactions=kind.endswith("keep"), grow=amount % 2)
            case "reorg while away":
                self.ledger.reorg(min(amount, self.ledger.head.number - 2) or 1, grow=SETTLED_DEPTH + amount)
            case "lag":
                self.endpoint.lag = amount
            case "fail":
                raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")

    def send(self, call: ExecuteWorkflow | RegisterWorkflow) -> None:
        nonce = self.ledger.next_nonce(ADMIN.address)
        self.ledger.submit(call, TransactionPlan(nonce, PLAN_GAS, PLAN_FEE, 1), ADMIN)


def story(changes: list[tuple[str, int]]) -> Story:
    ledger = Ledger(HOME, (ADMIN.address,))
    operator = Operator(Address(b"\x01" * 20), KEY.g1, KEY.g2, (StakeWeight(1),))
    ledger.publish_table(OperatorSetId(HOME.avs, 1), [operator])
    told = Story(ledger, WorkflowId(b""), changes)
    told.send(RegisterWorkflow(DEFINITION))
    (told.workflow,) = ledger.latest_block.state.workflows
    return told


@dataclass(slots=True)
class Fold:
    """What somebody knows who believes the watcher."""

    events: list[LoggedEvent] = field(default_factory=list)

    def take(self, seen: LoggedEvent | Reorged | HeadAdvanced) -> None:
        match seen:
            case LoggedEvent():
                place = (seen.block, seen.log_index)
                assert not self.events or place > (self.events[-1].block, self.events[-1].log_index)
                self.events.append(seen)
            case Reorged(first_removed):
                self.events = [event for event in self.events if event.block < first_removed]
            case HeadAdvanced():
                pass


def canonical(ledger: Ledger) -> list[LoggedEvent]:
    blocks = (ledger.get_block(number) for number in range(ledger.head.number + 1))
    return [event for block in blocks if block is not None for event in block.events]


async def fold_until_quiet(told: Story, poll_s: float = POLL_S, heads: HeadNotifier | None = None) -> Fold:
    """Follow until nothing changes any more and the newest block, mined by the last change, is announced."""
    fold, events = Fold(), watch(told.endpoint, ZERO, poll_s, heads=heads)
    async with asyncio.timeout(None if heads else TIMEOUT_S), aclosing(events):
        async for seen in events:
            fold.take(seen)
            told.seen.add(type(seen).__name__)
            quiet = not told.changes and told.endpoint.lag == 0
            if quiet and isinstance(seen, HeadAdvanced) and seen.block == told.ledger.head:
                return fold
    raise AssertionError("the watcher ended")


CHANGES = st.lists(
    st.tuples(
        st.one_of(
            st.tuples(st.just("execute"), st.integers(1, 2)),
            st.tuples(st.just("mine"), st.integers(1, 90)),
            st.tuples(st.sampled_from(["reorg", "reorg and keep"]), st.integers(1, 12)),
            st.tuples(st.just("reorg while away"), st.integers(1, 3)),
            st.tuples(st.just("lag"), st.integers(0, 6)),
            st.tuples(st.just("fail"), st.just(1)),
        ),
        st.integers(0, 12),
    ),
    max_size=20,
).map(lambda told: [step for change, rests in told for step in (change, *[("rest", 0)] * rests)])
"""Changes, told from the end, with time for the watcher to catch up after some of them."""


@settings(max_examples=150)
@given(CHANGES)
def test_folding_what_is_delivered_gives_the_canonical_chains_events(changes: list[tuple[str, int]]) -> None:
    # Told from the end: the last change is one more block, whose announcement ends the watching.
    told = story([("execute", 1), *changes])
    fold = asyncio.run(fold_until_quiet(told))
    assert fold.events == canonical(told.ledger)


@settings(max_examples=50)
@given(CHANGES, st.lists(st.tuples(st.integers(0, 40), st.sampled_from([0.0, 0.1, 1.0, 60.0])), min_size=1))
def test_arbitrary_head_notifications_do_not_change_delivered_events(
    changes: list[tuple[str, int]], announced: list[tuple[int, float]]
) -> None:
    async def announce() -> AsyncGenerator[BlockNumber]:
        for number, pause_s in announced:
            await asyncio.sleep(pause_s)
            yield BlockNumber(number)

    async def follow() -> Fold:
        heads = HeadNotifier([announce])
        try:
            return await fold_until_quiet(told, 1.0, heads)
        finally:
            await heads.close()

    told = story([("execute", 1), *changes])
    assert run_simulated(follow, 0).events == canonical(told.ledger)


def test_blocks_that_were_delivered_and_then_replaced_are_taken_back() -> None:
    rest = [("rest", 0)] * 40
    told = story([("execute", 1), ("reorg", 2), *rest, ("execute", 1), ("execute", 1)])
    fold = asyncio.run(fold_until_quiet(told))
    assert "Reorged" in told.seen
    assert fold.events == canonical(told.ledger)


def test_an_endpoint_that_fails_again_and_again_costs_time_and_nothing_else() -> None:
    told = story([("execute", 2), *[("fail", 1)] * 20, ("execute", 1)])
    assert asyncio.run(fold_until_quiet(told)).events == canonical(told.ledger)


def test_an_endpoint_that_answers_one_request_at_a_time_is_followed_all_the_same() -> None:
    told, is_busy, refused = story([]), False, 0

    async def alone(_method: str) -> None:
        nonlocal is_busy, refused
        if is_busy:
            refused += 1
            raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")
        is_busy = True
        await asyncio.sleep(0)
        is_busy = False

    for _ in range(20):
        told.send(ExecuteWorkflow(told.workflow, b""))
    told.endpoint = MemoryChain(told.ledger, alone)
    assert asyncio.run(fold_until_quiet(told)).events == canonical(told.ledger)
    assert refused


def test_watching_from_a_later_block_delivers_what_came_from_there_on() -> None:
    told = story([])
    for _ in range(5):
        told.send(ExecuteWorkflow(told.workflow, b""))
    first = BlockNumber(told.ledger.head.number - 2)

    async def watched() -> list[LoggedEvent | Reorged | HeadAdvanced]:
        seen: list[LoggedEvent | Reorged | HeadAdvanced] = []
        async with aclosing(watch(told.endpoint, first, POLL_S)) as events:
            async for event in events:
                seen.append(event)
                if isinstance(event, HeadAdvanced):
                    break
        return seen

    *delivered, head = asyncio.run(watched())
    assert delivered == [block_event for block_event in canonical(told.ledger) if block_event.block >= first]
    assert isinstance(head, HeadAdvanced)
    assert (head.block, head.now) == (told.ledger.head, told.ledger.head.timestamp)


def test_unconfirmed_events_wait_until_enough_blocks_stand_on_theirs() -> None:
    told = story([])
    told.send(ExecuteWorkflow(told.workflow, b""))
    started_in = told.ledger.head

    async def watched() -> list[HeadAdvanced]:
        heads: list[HeadAdvanced] = []
        async with aclosing(watch(told.endpoint, ZERO, POLL_S, confirmations=2)) as events:
            async for event in events:
                if isinstance(event, HeadAdvanced):
                    heads.append(event)
                    told.ledger.mine()
                if isinstance(event, LoggedEvent) and event.block == started_in.number:
                    break
        return heads

    heads = asyncio.run(watched())
    assert [head.block.number for head in heads] == [started_in.number - 2, started_in.number - 1]
    assert heads[0].now == started_in.timestamp, "ticks are due and deadlines pass by the newest block"
