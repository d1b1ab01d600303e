"""Results for consumer contracts: each that is owed (owed_results.py) is simulated, and sent if the consumer takes it.

No phase waits for a consumer, but one whose condition is a delivery.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from aggregator.leader_rotation import DELIVERY, MOST_PAID_FOR_STRANGERS, OVER, Waits, WorkState, insist
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from hourglass.chain.block_time import REWIND, Span
from hourglass.chain.calls import SubmitPhaseResult
from hourglass.chain.past_events import Earlier
from hourglass.chain.watcher import HeadAdvanced
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import (
    Delivered,
    Deliveries,
    DeliverResult,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    Refused,
)
from hourglass.extensions.delivery.contracts.receivers import REMEDY
from hourglass.extensions.delivery.jobs.pending_results import OwedResult, OwedResults, Place
from hourglass.reasons import Reason
from hourglass.workflow.events import LoggedEvent
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex, WorkflowId

OWNERS_AGAIN_S = 60.0
"""After it could not be found out who has started executions. That decides the order of results only."""
POOL_LOOKS, POOL_LOOK_S = 12, 0.25
"""How often, and how many seconds apart, an endpoint is asked for what a result in its pool leads to."""
LATEST = Span(1_000, 1_000)
"""Earlier ones whose results are known before any is delivered: most that are owed at a start have just completed."""

log = structlog.get_logger(__name__)


@dataclass(eq=False, kw_only=True)
class DeliveryWork(Work[OwedResult]):
    """Owned by the event loop."""

    at_once = 32
    for_creators = 24

    name: str = "deliveries"
    deliveries: Deliveries
    send: SendCall
    waits: Waits = DELIVERY
    delivered: Callable[[ExecutionId], None] = lambda _: None
    """Told of each execution in which a consumer has just acted on a result, whoever delivered it."""
    read_again: Callable[[], None] = lambda: None
    """Has the chain's history read again: events must have been left out."""
    is_stream: Callable[[WorkflowId, PhaseIndex], Awaitable[bool]] | None = None
    """Is the phase a stream? Its feeds get values (`stream_feeds.py`), and not its result. None: no phase is."""
    owed: OwedResults = field(default_factory=OwedResults)
    given_up: int = 0
    """Deliveries, since the start."""
    _is_following: bool = False
    """Has it caught up with the newest block?"""
    _has_read_latest: bool = False
    """The latest earlier results, too: those of one workflow arrive in order, if they can."""
    _unprotected: set[Place] = field(default_factory=set)
    """The places whose consumers strangers can have act, and of which the log has said so."""
    _latest: dict[Place, asyncio.Event] = field(default_factory=dict)
    """Set once the latest result that was chosen for a consumer has been simulated."""
    _order: dict[OwedResult, tuple[asyncio.Event | None, asyncio.Event]] = field(default_factory=dict)
    """The event of the result before each that is under way, and its own."""
    _unknown: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when events may not tell all about a result."""

    # ── What is owed ──────────────────────────────────────────────────────────────────────────────────

    async def begin(self, first: BlockNumber) -> None:
        """Read the events anew."""
        self.owed = OwedResults(first, self.waits)
        self._is_following = self._has_read_latest = False

    def add(self, logged: Any) -> None:
        """An event."""
        if isinstance(logged, LoggedEvent | LoggedDeliveryEvent):
            self.owed.add(logged.block, logged.event, self.now)
            if isinstance(logged.event, Delivered) and self._is_following:
                self.delivered(logged.event.execution_id)

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """What happened before."""
        events = [
            (one.block, one.event)
            for one in earlier.events
            if isinstance(one, LoggedEvent | LoggedDeliveryEvent)
        ]
        self.owed.add_earlier(events, self.now, earlier.is_last)
        if earlier.is_last or self.owed.first - earlier.first >= LATEST.blocks(self.turns.pace.block_s):
            self._has_read_latest = True
        self._look()

    def rewind(self, first_removed: BlockNumber) -> None:
        """After a reorg."""
        self.owed.rewind(first_removed, self.now)

    def on_block(self, head: HeadAdvanced) -> None:
        """Results may have become due."""
        self._is_following = True
        self.owed.rewind_blocks = REWIND.blocks(head.block_s)
        self._look()

    def _look(self) -> None:
        if not self.owed.is_idle:
            self._unknown.set()
            self.news.set()

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """What events do not tell."""
        return self._learn(), self._learn_owners()

    async def _learn(self) -> None:
        """Ask for what events have not told yet of new results."""
        while True:
            await self._unknown.wait()
            self._unknown.clear()
            owed, contract = self.owed, self.deliveries
            await self._learn_count()
            for execution in owed.unknown_executions:
                workflow = await insist(partial(contract.workflow_of, execution), what="deliveries")
                if workflow is not None:
                    number = await insist(partial(contract.number_of, execution), what="deliveries")
                    owed.know_execution(execution, workflow, number)
            for place in owed.unknown_places:
                consumer = await insist(partial(contract.consumer_of, *place), what="deliveries")
                owed.know_consumer(place, consumer)
            self.news.set()

    async def _learn_count(self) -> None:
        owed = self.owed
        if owed.started_before is None:
            read = partial(self.deliveries.executions_before, owed.first)
            owed.know_count(await insist(read, what="deliveries"))

    async def _learn_owners(self) -> None:
        while True:
            await self.news.wait()
            try:
                for workflow, initiator in self.owed.unknown_starts:
                    is_own = await self.deliveries.is_own_start(workflow, initiator)
                    self.owed.owners.learn((workflow, initiator), is_own)
            except Exception as error:
                log.warning("it is unknown whose executions results come from", error=str(error))
                await asyncio.sleep(OWNERS_AGAIN_S)
            await asyncio.sleep(1.0)

    # ── Bringing it ───────────────────────────────────────────────────────────────────────────────────

    def due(self) -> Iterable[OwedResult]:
        """All that is owed, in the order of completion."""
        return self.owed.open() if self._has_read_latest else ()

    def ready_at(self, one: OwedResult) -> float:
        """The order of aggregators is the same for all executions of a workflow: taken by different ones, a later
        result could arrive first, and then many consumers refuse the earlier one."""
        if one.progress.state in OVER or self.owed.consumer_of(*one.place) is None:
            return float("inf")
        if self.is_strangers(one) and self.owed.owners.reverts(one.place) >= MOST_PAID_FOR_STRANGERS:
            return float("inf")
        return self.turns.begins_at(one.progress, ExecutionId(one.workflow_id), one.arguments.phase_index)

    def group_of(self, one: OwedResult) -> Hashable:
        """No workflow keeps another one's results waiting."""
        return one.place

    def is_strangers(self, one: OwedResult) -> bool:
        """Is it a result of a stranger's execution?"""
        return self.owed.owners.is_strangers(one.start)

    def chosen(self, one: OwedResult) -> None:
        """A consumer's results are simulated and sent one after another. None waits until the one before is mined."""
        self._order[one] = self._latest.get(one.place), asyncio.Event()
        self._latest[one.place] = self._order[one][1]

    async def do(self, one: OwedResult) -> None:
        """Simulate and send it."""
        before, simulated = self._order.pop(one)
        try:
            if before is not None:
                await before.wait()
            ready = await self._prepare(one)
        finally:
            simulated.set()
            if self._latest.get(one.place) is simulated:
                del self._latest[one.place]
        if not ready.is_judged:
            ready = self._judged(one, ready)
        if isinstance(ready, DeliveryRefusal):
            self._refused(one, ready)
            return
        if self.stopping.is_set():
            return
        try:
            receipt = await self.send(ready)
        except RevertedError as error:
            await self._explain(one, error)
            return
        self._took(one)
        log.info("delivered", gas_used=receipt.gas_used, **self.named(one))

    async def _prepare(self, one: OwedResult) -> DeliverResult | DeliveryRefusal:
        if self.is_stream is not None and await self.is_stream(*one.place):
            return DeliveryRefusal(Refused.DECLINED, "a stream's feed gets its values, not its result")
        return await self.deliveries.prepare(one.arguments, self.turns.me)

    async def deliver_with(self, send: SendCall, submitted: SubmitPhaseResult) -> None:
        """Call the consumer right behind a result that is being submitted, so that one block has both.

        If that fails, the result is delivered once the chain has it, as any other.
        """
        await self._learn_count()
        arguments = self.owed.expected((submitted.execution_id, submitted.phase_index), submitted.result)
        if arguments is None:
            return
        try:
            for _ in range(POOL_LOOKS):
                ready = await self.deliveries.prepare(arguments, self.turns.me, after_pool=True)
                if isinstance(ready, DeliverResult) and ready.is_judged:
                    await send(ready)
                    return
                await asyncio.sleep(POOL_LOOK_S)
        except ChainError as error:
            if isinstance(error, RevertedError) and error.was_mined and arguments.workflow_id is not None:
                self.owed.only_mined.add((arguments.workflow_id, arguments.phase_index))

    def _judged(
        self, one: OwedResult, ready: DeliverResult | DeliveryRefusal
    ) -> DeliverResult | DeliveryRefusal:
        """An older result is kept from a consumer that could not refuse it."""
        if one.place not in self._unprotected:
            self._unprotected.add(one.place)
            consumer = self.owed.consumer_of(*one.place)
            named = {"consumer": "" if consumer is None else str(consumer.account)}
            log.warning("a consumer obeys strangers", detail=REMEDY, **named, **self.named(one))
        latest = self.owed.later_than(one)
        if latest is None:
            return ready
        return DeliveryRefusal(Refused.DECLINED, f"the result of a later execution is in effect: {latest}")

    async def _explain(self, one: OwedResult, error: RevertedError) -> None:
        """Why was it refused after its simulation had succeeded? Most often another aggregator was faster."""
        if error.is_foretold:
            raise ChainError(error.reason, "Another account's transaction is under way.") from error
        found: DeliverResult | DeliveryRefusal = await self.deliveries.prepare(one.arguments, self.turns.me)
        if not isinstance(found, DeliveryRefusal):
            found = DeliveryRefusal(Refused.TRY_AGAIN, "it succeeds when simulated, and fails when sent")
        self._refused(one, found, is_paid=True)

    def _took(self, one: OwedResult) -> None:
        """The consumer has acted on it, whoever sent it."""
        self.owed.acted(one)
        one.progress.done(self.now)

    def _refused(self, one: OwedResult, refusal: DeliveryRefusal, is_paid: bool = False) -> None:
        if refusal.leads_to is Refused.DELIVERED:
            self._took(one)
            return
        if refusal.leads_to is Refused.MISCOUNTED:
            self.read_again()
            raise ChainError(Reason.UNKNOWN_EXECUTION, refusal.error)
        progress, is_strangers = one.progress, self.is_strangers(one)
        before = progress.state, progress.error
        if refusal.leads_to is Refused.TRY_AGAIN:
            if is_strangers:
                progress.waits = replace(self.waits, most_paid=MOST_PAID_FOR_STRANGERS)
            progress.refused(self.now, refusal.error, is_paid)
        else:
            is_declined = refusal.leads_to is Refused.DECLINED
            progress.end(WorkState.DECLINED if is_declined else WorkState.GIVEN_UP, refusal.error)
        if is_strangers:
            if is_paid:
                self.owed.owners.reverted(one.place)
            if progress.state is WorkState.GIVEN_UP:
                # Anybody can cause what no consumer takes.
                progress.state = WorkState.DECLINED
        if (progress.state, progress.error) == before:
            return
        is_given_up = progress.state is WorkState.GIVEN_UP
        self.given_up += is_given_up
        event = {
            WorkState.GIVEN_UP: "a delivery is given up",
            WorkState.DECLINED: "the consumer does not need this result",
        }.get(progress.state, "a delivery is tried again later")
        self.tell(one, event, Reason.CONSUMER_FAILED, refusal.error, is_given_up)

    def named(self, one: OwedResult) -> dict[str, object]:
        """What the log calls it."""
        return {"execution": one.arguments.execution_id.hex(), "phase": one.arguments.phase_index}

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def status(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """What is known of an execution's deliveries, as plain data."""
        return [
            {
                "phase": one.arguments.phase_index,
                "number": one.arguments.number,
                "state": one.state,
                "tries": one.progress.tries,
                "error": one.progress.error,
                "next_try_in_s": (
                    None
                    if one.delivered is not None or one.progress.state in OVER
                    else round(max(0.0, one.progress.next_try - self.now))
                ),
            }
            for one in self.owed.of_execution(execution_id)
        ]
