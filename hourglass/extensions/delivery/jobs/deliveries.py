"""The aggregator job that delivers certified results to consumer contracts.

The job simulates each pending delivery (see `pending_results.py`) and sends it if the consumer accepts the result.
Phases do not wait for deliveries, unless a phase has a delivery as its condition.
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
"""Retry delay after a failure to read which initiators are sponsored. Sponsorship only affects delivery order."""
POOL_LOOKS, POOL_LOOK_S = 12, 0.25
"""Number and interval (seconds) of simulations while waiting for a result to reach the endpoint's mempool."""
LATEST = Span(1_000, 1_000)
"""History to backfill before the first delivery. Most deliveries that are pending at startup are recent."""

log = structlog.get_logger(__name__)


@dataclass(eq=False, kw_only=True)
class DeliveryWork(Work[OwedResult]):
    """Delivers pending results on one chain. Must only be used from the event loop."""

    at_once = 32
    for_creators = 24

    name: str = "deliveries"
    deliveries: Deliveries
    send: SendCall
    waits: Waits = DELIVERY
    delivered: Callable[[ExecutionId], None] = lambda _: None
    """Callback invoked with the execution ID when a consumer processes a result, whichever node delivered it."""
    read_again: Callable[[], None] = lambda: None
    """Callback that triggers a rescan of the chain's history after missed events are detected."""
    is_stream: Callable[[WorkflowId, PhaseIndex], Awaitable[bool]] | None = None
    """Returns True for a stream phase, whose feed receives values (`stream_feeds.py`) instead of the phase's result.

    None means that no phase is a stream.
    """
    owed: OwedResults = field(default_factory=OwedResults)
    given_up: int = 0
    """The number of deliveries abandoned since the node started."""
    _is_following: bool = False
    """True once the job has caught up with the head block."""
    _has_read_latest: bool = False
    """True once recent history is backfilled. Deliveries wait for the backfill, to keep a workflow's results in order.
    """
    _unprotected: set[Place] = field(default_factory=set)
    """Phases for which the job has already logged that third parties can deliver to the consumer."""
    _latest: dict[Place, asyncio.Event] = field(default_factory=dict)
    """For each phase, an event that is set when its most recently scheduled delivery has been simulated."""
    _order: dict[OwedResult, tuple[asyncio.Event | None, asyncio.Event]] = field(default_factory=dict)
    """For each in-flight delivery, the "simulated" events of the preceding delivery and of the delivery itself."""
    _unknown: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a result may need data that events do not provide and that must be read from the contracts."""

    # ── Tracking pending deliveries ───────────────────────────────────────────────────────────────────

    async def begin(self, first: BlockNumber) -> None:
        """Discard all state and start following events from block `first`."""
        self.owed = OwedResults(first, self.waits)
        self._is_following = self._has_read_latest = False

    def add(self, logged: Any) -> None:
        """Apply a new chain event to the set of pending deliveries."""
        if isinstance(logged, LoggedEvent | LoggedDeliveryEvent):
            self.owed.add(logged.block, logged.event, self.now)
            if isinstance(logged.event, Delivered) and self._is_following:
                self.delivered(logged.event.execution_id)

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """Apply a batch of backfilled historical events."""
        events = [
            (logged.block, logged.event)
            for logged in earlier.events
            if isinstance(logged, LoggedEvent | LoggedDeliveryEvent)
        ]
        self.owed.add_earlier(events, self.now, earlier.is_last)
        if earlier.is_last or self.owed.first - earlier.first >= LATEST.blocks(self.turns.pace.block_s):
            self._has_read_latest = True
        self._look()

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events of blocks that a reorg removed."""
        self.owed.rewind(first_removed, self.now)

    def on_block(self, head: HeadAdvanced) -> None:
        """Wake the job on a new head block, because deliveries may have become due."""
        self._is_following = True
        self.owed.rewind_blocks = REWIND.blocks(head.block_s)
        self._look()

    def _look(self) -> None:
        if not self.owed.is_idle:
            self._unknown.set()
            self.news.set()

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the background tasks that read from the contracts the data that events do not provide."""
        return self._learn(), self._learn_owners()

    async def _learn(self) -> None:
        """Read the missing workflow IDs, execution numbers and consumers of new results from the contracts."""
        while True:
            await self._unknown.wait()
            self._unknown.clear()
            pending, contract = self.owed, self.deliveries
            await self._learn_count()
            for execution in pending.unknown_executions:
                workflow = await insist(partial(contract.workflow_of, execution), what="deliveries")
                if workflow is not None:
                    number = await insist(partial(contract.number_of, execution), what="deliveries")
                    pending.know_execution(execution, workflow, number)
            for phase_key in pending.unknown_places:
                consumer = await insist(partial(contract.consumer_of, *phase_key), what="deliveries")
                pending.know_consumer(phase_key, consumer)
            self.news.set()

    async def _learn_count(self) -> None:
        pending = self.owed
        if pending.started_before is None:
            read = partial(self.deliveries.executions_before, pending.first)
            pending.know_count(await insist(read, what="deliveries"))

    async def _learn_owners(self) -> None:
        while True:
            await self.news.wait()
            try:
                for workflow, initiator in self.owed.unknown_starts:
                    is_sponsored = await self.deliveries.is_own_start(workflow, initiator)
                    self.owed.owners.learn((workflow, initiator), is_sponsored)
            except Exception as error:
                log.warning("it is unknown whose executions results come from", error=str(error))
                await asyncio.sleep(OWNERS_AGAIN_S)
            await asyncio.sleep(1.0)

    # ── Sending deliveries ────────────────────────────────────────────────────────────────────────────

    def due(self) -> Iterable[OwedResult]:
        """Return the pending deliveries in the order in which their phases completed."""
        return self.owed.open() if self._has_read_latest else ()

    def ready_at(self, delivery: OwedResult) -> float:
        """Return the time at which this node may send the delivery, or infinity if it should not be sent.

        All executions of a workflow share one leader rotation. With different leaders, a later result could arrive
        first, and many consumers would then reject the earlier result.
        """
        if delivery.progress.state in OVER or self.owed.consumer_of(*delivery.place) is None:
            return float("inf")
        if (
            self.is_strangers(delivery)
            and self.owed.owners.reverts(delivery.place) >= MOST_PAID_FOR_STRANGERS
        ):
            return float("inf")
        return self.turns.begins_at(
            delivery.progress, ExecutionId(delivery.workflow_id), delivery.arguments.phase_index
        )

    def group_of(self, delivery: OwedResult) -> Hashable:
        """Group by workflow and phase, so that one workflow cannot starve another."""
        return delivery.place

    def is_strangers(self, delivery: OwedResult) -> bool:
        """Return True if the result comes from an unsponsored (third-party) execution."""
        return self.owed.owners.is_strangers(delivery.start)

    def chosen(self, delivery: OwedResult) -> None:
        """Queue the delivery behind the previous one for the same consumer.

        A consumer's deliveries are simulated and sent in order, without waiting for the previous one to be mined.
        """
        self._order[delivery] = self._latest.get(delivery.place), asyncio.Event()
        self._latest[delivery.place] = self._order[delivery][1]

    async def do(self, delivery: OwedResult) -> None:
        """Simulate the delivery and send it if the simulation succeeds."""
        before, simulated = self._order.pop(delivery)
        try:
            if before is not None:
                await before.wait()
            prepared = await self._prepare(delivery)
        finally:
            simulated.set()
            if self._latest.get(delivery.place) is simulated:
                del self._latest[delivery.place]
        if not prepared.is_judged:
            prepared = self._judged(delivery, prepared)
        if isinstance(prepared, DeliveryRefusal):
            self._refused(delivery, prepared)
            return
        if self.stopping.is_set():
            return
        try:
            receipt = await self.send(prepared)
        except RevertedError as error:
            await self._explain(delivery, error)
            return
        self._took(delivery)
        log.info("delivered", gas_used=receipt.gas_used, **self.named(delivery))

    async def _prepare(self, delivery: OwedResult) -> DeliverResult | DeliveryRefusal:
        if self.is_stream is not None and await self.is_stream(*delivery.place):
            return DeliveryRefusal(
                Refused.DECLINED,
                "a stream phase delivers its values to a feed, so its final result is not delivered",
            )
        return await self.deliveries.prepare(delivery.arguments, self.turns.me)

    async def deliver_with(self, send: SendCall, submitted: SubmitPhaseResult) -> None:
        """Send the delivery directly after the transaction that submits its result, so that both land in one block.

        If this fails, the result is delivered in the normal way after it is mined.
        """
        await self._learn_count()
        arguments = self.owed.expected((submitted.execution_id, submitted.phase_index), submitted.result)
        if arguments is None:
            return
        try:
            for _ in range(POOL_LOOKS):
                prepared = await self.deliveries.prepare(arguments, self.turns.me, after_pool=True)
                if isinstance(prepared, DeliverResult) and prepared.is_judged:
                    await send(prepared)
                    return
                await asyncio.sleep(POOL_LOOK_S)
        except ChainError as error:
            if isinstance(error, RevertedError) and error.was_mined and arguments.workflow_id is not None:
                self.owed.only_mined.add((arguments.workflow_id, arguments.phase_index))

    def _judged(
        self, delivery: OwedResult, prepared: DeliverResult | DeliveryRefusal
    ) -> DeliverResult | DeliveryRefusal:
        """Reject a stale result on behalf of a consumer that cannot detect it, and warn once about that consumer."""
        if delivery.place not in self._unprotected:
            self._unprotected.add(delivery.place)
            consumer = self.owed.consumer_of(*delivery.place)
            named = {"consumer": "" if consumer is None else str(consumer.account)}
            log.warning("a consumer obeys strangers", detail=REMEDY, **named, **self.named(delivery))
        latest = self.owed.later_than(delivery)
        if latest is None:
            return prepared
        return DeliveryRefusal(
            Refused.DECLINED, f"the consumer already has the result of a later execution: {latest}"
        )

    async def _explain(self, delivery: OwedResult, error: RevertedError) -> None:
        """Simulate again to find out why a sent delivery reverted. Usually another aggregator delivered first."""
        if error.is_foretold:
            raise ChainError(error.reason, "Another account's transaction is already pending.") from error
        found: DeliverResult | DeliveryRefusal = await self.deliveries.prepare(
            delivery.arguments, self.turns.me
        )
        if not isinstance(found, DeliveryRefusal):
            found = DeliveryRefusal(
                Refused.TRY_AGAIN, "the delivery succeeds in simulation but reverts when sent"
            )
        self._refused(delivery, found, is_paid=True)

    def _took(self, delivery: OwedResult) -> None:
        """Record that the consumer has processed the result, whichever node delivered it."""
        self.owed.acted(delivery)
        delivery.progress.done(self.now)

    def _refused(self, delivery: OwedResult, refusal: DeliveryRefusal, is_paid: bool = False) -> None:
        if refusal.leads_to is Refused.DELIVERED:
            self._took(delivery)
            return
        if refusal.leads_to is Refused.MISCOUNTED:
            self.read_again()
            raise ChainError(Reason.UNKNOWN_EXECUTION, refusal.error)
        progress, is_unsponsored = delivery.progress, self.is_strangers(delivery)
        before = progress.state, progress.error
        if refusal.leads_to is Refused.TRY_AGAIN:
            if is_unsponsored:
                progress.waits = replace(self.waits, most_paid=MOST_PAID_FOR_STRANGERS)
            progress.refused(self.now, refusal.error, is_paid)
        else:
            is_declined = refusal.leads_to is Refused.DECLINED
            progress.end(WorkState.DECLINED if is_declined else WorkState.GIVEN_UP, refusal.error)
        if is_unsponsored:
            if is_paid:
                self.owed.owners.reverted(delivery.place)
            if progress.state is WorkState.GIVEN_UP:
                # Any third party can produce a result that no consumer accepts, so this does not count as an abandoned
                # delivery.
                progress.state = WorkState.DECLINED
        if (progress.state, progress.error) == before:
            return
        is_given_up = progress.state is WorkState.GIVEN_UP
        self.given_up += is_given_up
        event = {
            WorkState.GIVEN_UP: "a delivery is given up",
            WorkState.DECLINED: "the consumer does not need this result",
        }.get(progress.state, "a delivery is tried again later")
        self.tell(delivery, event, Reason.CONSUMER_FAILED, refusal.error, is_given_up)

    def named(self, delivery: OwedResult) -> dict[str, object]:
        """Return the log fields that identify the delivery."""
        return {"execution": delivery.arguments.execution_id.hex(), "phase": delivery.arguments.phase_index}

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def status(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """Return the status of an execution's deliveries as JSON-serializable records."""
        return [
            {
                "phase": delivery.arguments.phase_index,
                "number": delivery.arguments.number,
                "state": delivery.state,
                "tries": delivery.progress.tries,
                "error": delivery.progress.error,
                "next_try_in_s": (
                    None
                    if delivery.delivered is not None or delivery.progress.state in OVER
                    else round(max(0.0, delivery.progress.next_try - self.now))
                ),
            }
            for delivery in self.owed.of_execution(execution_id)
        ]
