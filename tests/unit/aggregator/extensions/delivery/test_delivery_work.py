"""Aggregators that bring results to consumers, on virtual time and a chain that does as it is told."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from aggregator.console import delivery_notes
from aggregator.event_dispatcher import EventDispatcher
from aggregator.extensions.delivery.console_notes import describe_deliveries
from aggregator.extensions.delivery.jobs import pending_results
from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.retry_policy import MAX_UNSPONSORED_REVERTS, SAME_BLOCK_BACKOFF_S
from aggregator.leader_rotation import LeaderRotation
from aggregator.timing import TimingConfig
from aggregator.work.retries import TOP_UP_POLL_S, WorkState
from hourglass.chain.calls import Call, Receipt, SubmitPhaseResult
from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.port import Block
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import (
    ConsumerSet,
    Delivered,
    DeliverResult,
    DeliveryArguments,
    DeliveryCover,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    RefusalOutcome,
)
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Round,
    TxHash,
    WorkflowId,
)

AGGREGATORS = tuple(Address(bytes([number]) * 20) for number in (1, 2))
FEED, STRANGER = Address(b"\xfe" * 20), Address(b"\x05" * 20)
WORKFLOW, PHASE = WorkflowId(b"\x01" * 32), PhaseIndex(0)
BLOCK_S, TURN_S = 2.0, 5.0
TX = TxHash(b"\x07" * 32)


class Chain:
    """`Deliveries` and its state machine. A block comes every other second."""

    address = Address(b"\xde" * 20)
    head_notifier = None

    def __init__(self) -> None:
        self.told: list[tuple[Address, ExecutionId]] = []
        """Who was told of which delivery."""
        self.blocks: list[list[Any]] = [[]]
        self.forks = 0
        self.pool: list[Any] = [ConsumerSet(WORKFLOW, PHASE, Consumer(FEED, 100_000))]
        self.sent: list[tuple[float, Address, int]] = []
        """When, by whom, and the execution's number."""
        self.is_judged = True
        self.paid_deliveries: int | None = None
        """How many deliveries the creator pays for in all, or None if nobody asks."""
        self.works: list[DeliveryWork] = []
        self.trouble: Callable[[DeliveryArguments], DeliveryRefusal | None] = lambda _: None

    def tell(self, who: Address, execution: ExecutionId) -> None:
        self.told.append((who, execution))

    def complete(self, number: int, by: Address = FEED) -> None:
        which = ExecutionId(number.to_bytes(32, "big"))
        self.pool.append(WorkflowExecutionStarted(which, WORKFLOW, by, b""))
        self.pool.append(PhaseCompleted(which, PHASE, Attempt(1), Round(0), b"", 1, 1, FEED))

    async def make_blocks(self) -> None:
        while True:
            await asyncio.sleep(BLOCK_S)
            self.blocks.append(self.pool)
            self.pool = []

    def reorg(self, depth: int) -> None:
        """Replace the newest blocks by empty ones."""
        self.forks += 1
        self.blocks[-depth:] = [[] for _ in range(depth)]
        self.fork_at = len(self.blocks) - depth

    fork_at = 10**9

    def _hash(self, number: int) -> bytes:
        fork = self.forks if number >= self.fork_at else 0
        return number.to_bytes(16, "big") + fork.to_bytes(16, "big")

    async def start_block(self) -> BlockNumber:
        return BlockNumber(0)

    async def head(self) -> Block:
        found = await self.block(BlockNumber(len(self.blocks) - 1))
        assert found is not None
        return found

    async def block(self, number: BlockNumber) -> Block | None:
        if number >= len(self.blocks):
            return None
        return Block(
            number, self._hash(number), self._hash(number - 1 if number else 0), ChainTime(2 * number)
        )

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[Any, ...]:
        return tuple(
            (LoggedDeliveryEvent if isinstance(event, ConsumerSet | Delivered) else LoggedEvent)(
                BlockNumber(number), self._hash(number), index, TX, event
            )
            for number in range(first, last + 1)
            for index, event in enumerate(self.blocks[number])
        )

    async def events_in_block(self, block: Block) -> tuple[Any, ...]:
        return await self.events(block.number, block.number)

    async def aggregators(self) -> tuple[Address, ...]:
        return AGGREGATORS

    async def count_executions_before(self, block: BlockNumber) -> int:
        return sum(
            isinstance(event, WorkflowExecutionStarted) for told in self.blocks[:block] for event in told
        )

    async def get_workflow_id(self, execution: ExecutionId) -> WorkflowId | None:
        return WORKFLOW

    async def get_execution_number(self, execution: ExecutionId) -> int:
        return int.from_bytes(execution, "big")

    async def get_consumer(self, workflow: WorkflowId, phase: PhaseIndex) -> Consumer | None:
        return Consumer(FEED, 100_000)

    def delivered(self, where: list[list[Any]] | None = None) -> list[int]:
        """Numbers of executions whose results have arrived, as the chain has it now."""
        return [
            int.from_bytes(event.execution_id, "big")
            for block in where or self.blocks
            for event in block
            if isinstance(event, Delivered)
        ]

    async def prepare_delivery(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        await asyncio.sleep(0.05)
        if arguments.number in self.delivered():
            return DeliveryRefusal(RefusalOutcome.DELIVERED, "")
        ready = DeliverResult(self.address, arguments.execution_id, is_checked_on_chain=self.is_judged)
        if self.paid_deliveries is not None:
            if not (left := self.paid_deliveries - len(self.delivered())):
                raise ChainError(Reason.DELIVERY_UNPAID)
            ready = replace(ready, cover=DeliveryCover(FEED, cost_wei=1, available_wei=left))
        return self.trouble(arguments) or ready

    async def is_sponsored_initiator(self, workflow: WorkflowId, initiator: Address) -> bool:
        return initiator != STRANGER

    def sender(self, who: Address) -> Callable[[Call], Awaitable[Receipt]]:
        async def send(call: Call) -> Receipt:
            assert isinstance(call, DeliverResult)
            number = int.from_bytes(call.data, "big")
            self.sent.append((asyncio.get_running_loop().time(), who, number))
            self.pool.append(Delivered(ExecutionId(call.data), PHASE, FEED))
            while number not in self.delivered():
                await asyncio.sleep(0.1)
            return Receipt(TX, BlockNumber(0), True, 1, 1, ())

        return send


def play(
    story: Callable[[Chain], Coroutine[Any, Any, None]], workers: tuple[Address, ...] = AGGREGATORS
) -> Chain:
    """Tell a story while these aggregators work."""

    async def main() -> Chain:
        chain = Chain()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(chain.make_blocks())]
            for who in workers:
                turns = LeaderRotation(who, TimingConfig(turn_s=TURN_S))
                work = DeliveryWork(
                    turns=turns,
                    deliveries=chain,
                    send=chain.sender(who),
                    delivered=partial(chain.tell, who),
                )
                chain.works.append(work)
                told: Any = chain
                feed = EventDispatcher(AllEvents(told), chain.start_block, 1.0, subscribers=[work])
                work.request_rescan = feed.request_resync
                following = turns.poll_allowlist(chain.aggregators, lambda: None)
                tasks += map(group.create_task, (work.run(group), feed.run(), following))
            await story(chain)
            for task in tasks:
                task.cancel()
        return chain

    return run_simulated(main, 1)


def test_of_two_aggregators_one_delivers_and_the_next_one_if_it_is_gone() -> None:
    async def story(chain: Chain) -> None:
        for number in range(1, 9):
            chain.complete(number)
        await asyncio.sleep(60)

    together = play(story)
    first = submission_order(AGGREGATORS, ExecutionId(WORKFLOW), PHASE)[0]
    assert [(who, number) for _, who, number in together.sent] == [(first, number) for number in range(1, 9)]
    for alone in AGGREGATORS:
        assert play(story, (alone,)).delivered() == list(range(1, 9)), "in order"


def test_every_aggregator_receives_new_deliveries_but_none_from_before_its_start() -> None:
    async def story(chain: Chain) -> None:
        chain.blocks[0] = [Delivered(ExecutionId(bytes(32)), PHASE, FEED)]
        chain.complete(1)
        await asyncio.sleep(30)

    assert sorted(play(story).told) == [(who, (1).to_bytes(32, "big")) for who in AGGREGATORS]


def test_unpaid_deliveries_are_counted_and_resume_in_order_soon_after_a_top_up() -> None:
    def unpaid(_: DeliveryArguments) -> None:
        raise ChainError(Reason.DELIVERY_UNPAID)

    async def story(chain: Chain) -> None:
        chain.trouble = unpaid
        for number in range(1, 4):
            chain.complete(number)
        await asyncio.sleep(1_000)
        assert (chain.works[0].count_unpaid(), chain.sent) == (3, [])
        chain.trouble = lambda _: None
        await asyncio.sleep(TOP_UP_POLL_S + 2 * BLOCK_S)
        assert (chain.works[0].count_unpaid(), chain.delivered()) == (0, [1, 2, 3])

    play(story, AGGREGATORS[:1])


def test_a_new_result_does_not_overtake_those_that_waited_for_a_top_up() -> None:
    def unpaid(_: DeliveryArguments) -> None:
        raise ChainError(Reason.DELIVERY_UNPAID)

    async def story(chain: Chain) -> None:
        chain.trouble = unpaid
        chain.complete(1)
        chain.complete(2)
        await asyncio.sleep(1_000)
        oldest = next(chain.works[0].pending.iter_undelivered())
        await asyncio.sleep(oldest.progress.next_try - chain.works[0].now + 1)
        chain.trouble = lambda _: None
        chain.complete(3)
        chain.complete(4)
        await asyncio.sleep(TOP_UP_POLL_S + 2 * BLOCK_S)
        assert chain.delivered() == [1, 2, 3, 4]

    play(story, AGGREGATORS[:1])


def test_a_result_that_stays_unpaid_does_not_block_a_cheaper_one() -> None:
    def first_is_unpaid(arguments: DeliveryArguments) -> None:
        if arguments.number == 1:
            raise ChainError(Reason.DELIVERY_UNPAID)

    async def story(chain: Chain) -> None:
        chain.trouble = first_is_unpaid
        chain.complete(1)
        await asyncio.sleep(100)
        chain.complete(2)
        await asyncio.sleep(4 * BLOCK_S)
        assert chain.delivered() == [2]

    play(story, AGGREGATORS[:1])


def test_a_backlog_is_delivered_only_as_far_as_a_top_up_pays() -> None:
    async def story(chain: Chain) -> None:
        chain.paid_deliveries = 0
        for number in range(1, 7):
            chain.complete(number)
        await asyncio.sleep(100)
        for chain.paid_deliveries in (2, 6):
            await asyncio.sleep(TOP_UP_POLL_S + 2 * BLOCK_S)
            assert chain.delivered() == list(range(1, chain.paid_deliveries + 1))

    play(story, AGGREGATORS[:1])


def test_a_delivery_in_flight_is_no_failure_and_leaves_a_receipt_without_an_error() -> None:
    first = ExecutionId((1).to_bytes(32, "big"))

    async def meet_pending_delivery(_: Call) -> Receipt:
        error = RevertedError(Reason.CALL_FAILS, "AlreadyDelivered")
        error.is_foretold = True
        raise error

    async def story(chain: Chain) -> None:
        (work,) = chain.works
        work.send = meet_pending_delivery
        chain.complete(1)
        await asyncio.sleep(20)
        (note,) = describe_deliveries(work, {first})
        assert work.pending.deliveries[first, PHASE].progress.error
        assert (note.unfinished.word, work.status(first)[0]["error"]) == ("Delivering", "")

        chain.trouble = lambda _: DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "busy")
        await asyncio.sleep(100)
        assert work.status(first)[0]["error"] == "busy"
        block = len(chain.blocks)
        chain.pool.append(Delivered(first, PHASE, FEED))
        await asyncio.sleep(2 * BLOCK_S)
        (note,) = describe_deliveries(work, {first})
        assert (note.unfinished, note.receipt) == (None, delivery_notes.Receipt(FEED, block, TX))
        assert (note.sentence.endswith(": delivered"), work.status(first)[0]["error"]) == (True, "")

        chain.reorg(len(chain.blocks) - block)
        await asyncio.sleep(2 * BLOCK_S)
        assert [note.receipt for note in describe_deliveries(work, {first})] == [None]

    play(story, AGGREGATORS[:1])


def test_a_delivery_that_a_reorg_takes_back_is_made_again() -> None:
    async def story(chain: Chain) -> None:
        chain.complete(1)
        await asyncio.sleep(30)
        assert chain.delivered() == [1]
        (block,) = [number for number, event in enumerate(chain.blocks) if chain.delivered([event])]
        chain.reorg(len(chain.blocks) - block)
        assert chain.delivered() == []
        await asyncio.sleep(60)
        assert chain.delivered() == [1]

    assert len(play(story).sent) == 2


def test_failing_consumer_delays_no_other_result_and_is_retried_until_fixed() -> None:
    async def story(chain: Chain) -> None:
        chain.trouble = lambda arguments: (
            DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "busy") if arguments.number == 1 else None
        )
        chain.complete(1)
        chain.complete(2)
        await asyncio.sleep(60)
        assert chain.delivered() == [2]
        chain.trouble = lambda _: None
        await asyncio.sleep(120)
        assert chain.delivered() == [2, 1]

    assert len(play(story).sent) == 2


def test_where_nobody_else_keeps_the_order_an_aggregator_does_and_says_so_once() -> None:
    async def story(chain: Chain) -> None:
        chain.is_judged = False
        chain.trouble = lambda arguments: (
            DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "busy") if arguments.number == 1 else None
        )
        for number in (1, 2, 3):
            chain.complete(number)
        await asyncio.sleep(60)
        chain.trouble = lambda _: None
        await asyncio.sleep(120)
        assert chain.delivered() == [2, 3]

    with capture_logs() as logs:
        play(story, AGGREGATORS[:1])
    assert [entry["consumer"] for entry in logs if entry["event"] == "a consumer obeys strangers"] == [
        str(FEED)
    ]


@pytest.mark.parametrize(
    "error", [ChainError(Reason.CHAIN_UNREACHABLE, "gone"), RuntimeError("a mistake")], ids=["chain", "bug"]
)
def test_an_endpoint_that_fails_and_a_mistake_of_ours_cost_time_only(error: Exception) -> None:
    async def story(chain: Chain) -> None:
        def fail(_: DeliveryArguments) -> DeliveryRefusal | None:
            raise error

        chain.trouble = fail
        chain.complete(1)
        await asyncio.sleep(100)
        chain.trouble = lambda _: None
        await asyncio.sleep(60)
        assert chain.delivered() == [1]

    # Printed with all local values, a traceback takes seconds.
    with capture_logs() as logs:
        play(story)
    assert logs


def test_third_party_results_have_lower_priority_and_are_dropped_without_an_alert() -> None:
    async def story(chain: Chain) -> None:
        chain.complete(1)
        await asyncio.sleep(30)
        chain.trouble = lambda arguments: (
            DeliveryRefusal(RefusalOutcome.HOPELESS, "NotAPrice()") if arguments.number == 2 else None
        )
        for number in range(2, 100):
            chain.complete(number, by=STRANGER)
        chain.complete(100)
        await asyncio.sleep(200)

    chain = play(story, AGGREGATORS[:1])
    numbers = [number for _, _, number in chain.sent]
    assert numbers.index(100) < 10, "a few at once, and the creator's first"
    (work,) = chain.works
    assert work.given_up == 0
    refused = [delivery for delivery in work.pending.deliveries.values() if delivery.arguments.number == 2]
    assert [delivery.progress.state for delivery in refused] == [WorkState.DECLINED]


@pytest.mark.parametrize(
    ("age_s", "earlier_tries", "alerts"),
    [
        pytest.param(600, [], 1, id="expired during a short outage"),
        pytest.param(7_200, [], 0, id="expired long ago"),
        pytest.param(7_200, [DeliveryRefusal(RefusalOutcome.TRY_AGAIN, "paused")], 1, id="still retried"),
        pytest.param(7_200, [ChainError(Reason.DELIVERY_UNPAID)], 1, id="still unpaid"),
    ],
)
def test_a_restart_repeats_no_alert_for_a_result_that_was_lost_long_before(
    age_s: int, earlier_tries: list[DeliveryRefusal | ChainError], alerts: int
) -> None:
    async def story(chain: Chain) -> None:
        (work,) = chain.works
        work.turns.set_block_time(12)
        chain.complete(1)
        chain.blocks += [chain.pool, *([] for _ in range(age_s // 12))]
        expired = DeliveryRefusal(RefusalOutcome.HOPELESS, "ResultExpired(1, 300)")
        chain.pool, chain.trouble = [], Mock(side_effect=[*earlier_tries, expired])
        await asyncio.sleep(60)
        assert [each.progress.state for each in work.pending.deliveries.values()] == [WorkState.GIVEN_UP]
        assert work.given_up == alerts

    play(story, AGGREGATORS[:1])


def test_same_block_delivery_resumes_after_a_revert_and_backs_off_while_reverts_continue() -> None:
    execution, void = ExecutionId((1).to_bytes(32, "big")), RevertedError(Reason.CALL_REFUSED, "CallVoid")
    void.was_mined = True
    submitted = SubmitPhaseResult(execution, PHASE, Round(0), b"", Mock())

    async def story(chain: Chain) -> None:
        async def is_sent_after(backoffs: float, error: RevertedError | None = void) -> bool:
            await asyncio.sleep(backoffs * SAME_BLOCK_BACKOFF_S)
            send = AsyncMock(side_effect=error)
            await chain.works[0].deliver_in_same_block(send, submitted)
            return send.called

        chain.pool.append(WorkflowExecutionStarted(execution, WORKFLOW, FEED, b""))
        assert [await is_sent_after(wait) for wait in (0.2, 0.9, 0.2, 1.9)] == [True, False, True, False]
        assert [await is_sent_after(wait, error=None) for wait in (0.2, 0)] == [True, True]
        assert [await is_sent_after(wait) for wait in (0, 1.1)] == [True, True], "successes undo the doubling"

    play(story, AGGREGATORS[:1])


def test_a_consumer_that_spends_gas_on_strangers_results_gets_no_more_of_them() -> None:
    async def story(chain: Chain) -> None:
        async def revert(call: Call) -> Receipt:
            assert isinstance(call, DeliverResult)
            number = int.from_bytes(call.data, "big")
            chain.sent.append((0.0, FEED, number))
            raise RevertedError(Reason.CALL_REFUSED, "ConsumerFailed")

        (work,) = chain.works
        work.send = revert
        for number in range(1, 20):
            chain.complete(number, by=STRANGER)
        await asyncio.sleep(3_000)

    assert len(play(story, AGGREGATORS[:1]).sent) <= 2 * MAX_UNSPONSORED_REVERTS + 4


def test_leader_rotates_over_time_but_not_while_results_are_pending(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pending_results, "LEADER_BLOCKS", 1)

    def unpaid(_: DeliveryArguments) -> None:
        raise ChainError(Reason.DELIVERY_UNPAID)

    async def story(chain: Chain) -> None:
        for number in range(1, 9):
            chain.complete(number)
            await asyncio.sleep(5 * BLOCK_S)
        assert {who for _, who, _ in chain.sent} == set(AGGREGATORS)
        chain.trouble = unpaid
        for number in range(9, 17):
            chain.complete(number)
            await asyncio.sleep(2 * BLOCK_S)
        waiting = [delivery for work in chain.works for delivery in work.pending.iter_undelivered()]
        assert (len(waiting), len({delivery.leader_term for delivery in waiting})) == (16, 1)
        chain.trouble = lambda _: None
        await asyncio.sleep(1_000)
        assert chain.delivered() == list(range(1, 17))

    play(story)
