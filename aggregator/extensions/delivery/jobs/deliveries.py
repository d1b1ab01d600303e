"""The aggregator job that delivers certified results to consumer contracts.

The job simulates each pending delivery (see `pending_results.py`) and sends it if the consumer accepts the result.
Phases do not wait for deliveries, unless a phase has a delivery as its condition.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from typing import Any

import structlog

from aggregator.extensions.delivery.jobs.decisions import Decisions
from aggregator.extensions.delivery.jobs.pending_results import (
    ALREADY_PENDING,
    STREAM_RESULT_NOT_DELIVERED,
    PendingDeliveries,
    PendingDelivery,
    ResultKey,
    WorkflowPhase,
)
from aggregator.extensions.delivery.jobs.retry_policy import (
    MAX_UNSPONSORED_REVERTS,
    DeliveryRetryPolicy,
    build_same_block_backoff,
)
from aggregator.read_retries import retry_forever
from aggregator.session_driver import SendCall
from aggregator.work.address_backoff import AddressBackoff
from aggregator.work.base import Work
from aggregator.work.retries import TERMINAL_STATES, RetryState, WorkState
from hourglass.chain.block_time import MAX_REWIND_SPAN, BlockSpan
from hourglass.chain.calls import SubmitPhaseResult
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import explain_expiry
from hourglass.extensions.delivery.contracts.consumer_kinds import UNPROTECTED_CONSUMER_WARNING
from hourglass.extensions.delivery.contracts.port import (
    TRUST_REASONS,
    Delivered,
    Deliveries,
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    RefusalOutcome,
)
from hourglass.extensions.delivery.contracts.void_results import PastDelivery
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.actions import holds_calls

SPONSORSHIP_RETRY_S = 60.0
"""Seconds before the job retries a failed read of which accounts a workflow's creator sponsors."""
MEMPOOL_POLLS = 12
"""How often to simulate a delivery while its result has not reached the mempool."""
MEMPOOL_POLL_INTERVAL_S = 0.25
"""Seconds between two such simulations."""
INITIAL_BACKFILL = BlockSpan(1_000, 1_000)
"""How much of the chain's recent history the job reads at startup before it sends the first delivery.

This range is enough to find most pending deliveries.
"""
MAX_RECEIPTS = 2_048
RECENT_RESULT_S = 3_600
"""The age at startup up to which a result raises an alert although this node never had a chance to deliver it."""

log = structlog.get_logger(__name__)


@dataclass(eq=False, kw_only=True)
class DeliveryWork(Work[PendingDelivery]):
    """Delivers pending results on one chain. Must only be used from the event loop."""

    max_concurrency = 32
    reserved_for_sponsored = 24

    name: str = "deliveries"
    deliveries: Deliveries
    send: SendCall
    retry_policy: DeliveryRetryPolicy = field(init=False)
    delivered: Callable[[ExecutionId], None] = lambda _: None
    """A callback that receives the execution ID whenever a consumer has processed a result, from any aggregator."""
    request_rescan: Callable[[], None] = lambda: None
    """Callback that triggers a rescan of the chain's history after missed events are detected."""
    is_stream: Callable[[WorkflowId, PhaseIndex], Awaitable[bool]] | None = None
    """A function that returns True if a phase is a stream. If None, no phase is treated as a stream.

    The job does not deliver a stream's result. `stream_feeds.py` sends the stream's values instead.
    """
    decisions: Decisions | None = None
    """If None, only consumers keep a need from being served twice."""
    pending: PendingDeliveries = field(init=False)
    receipts: BoundedCache[ResultKey, LoggedDeliveryEvent] = field(
        default_factory=lambda: BoundedCache(MAX_RECEIPTS)
    )
    """The latest `Delivered` events, from which the console shows a delivery's consumer and transaction."""
    given_up: int = 0
    """The number of deliveries abandoned since the node started."""
    subsidized: int = 0
    """The number of unpaid deliveries made for creators that have not moved to the current fee vault."""
    _head: BlockNumber = BlockNumber(0)
    _is_following: bool = False
    """True once the job has caught up with the head block."""
    _has_recent_history: bool = False
    """True once the job has read the chain's recent history.

    No delivery is sent before then, because a newer result could otherwise overtake an older one.
    """
    _unprotected: set[WorkflowPhase] = field(default_factory=set)
    """The phases whose consumer is open to third parties' results, and for which a warning was already logged."""
    _last_simulation: dict[WorkflowPhase, asyncio.Event] = field(default_factory=dict)
    """For each phase, an `asyncio.Event` that is set once the phase's newest delivery has been simulated."""
    _simulation_order: dict[PendingDelivery, tuple[asyncio.Event | None, asyncio.Event]] = field(
        default_factory=dict
    )
    """For each in-flight delivery, two `asyncio.Event` objects that keep simulations in order.

    The first is set when the preceding delivery has been simulated, and the second when this delivery has.
    """
    _in_flight_wei: Counter[Address] = field(default_factory=Counter)
    """The wei that each payer must still reimburse for this node's deliveries that are not mined yet."""
    _same_block_backoff: AddressBackoff = field(default_factory=build_same_block_backoff)
    """Suspends same-block delivery to a consumer after a revert, which costs this node gas but may be a mere race."""
    _needs_lookup: asyncio.Event = field(default_factory=asyncio.Event)
    """An `asyncio.Event` that wakes the task that reads missing data about results from the contracts."""

    def __post_init__(self) -> None:
        self.retry_policy = DeliveryRetryPolicy(self.turns.pace.redeliver_s)
        self.pending = PendingDeliveries(retry_policy=self.retry_policy)

    # ── Tracking pending deliveries ───────────────────────────────────────────────────────────────────

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Discard all state and start following events from block `first`."""
        self.pending = PendingDeliveries(first, self.retry_policy)
        self._is_following = False
        self._has_recent_history = False
        self.receipts.clear()
        if self.decisions is not None:
            self.decisions.rewind(BlockNumber(0))

    def add(self, logged: Any) -> None:
        """Apply a new chain event to the set of pending deliveries."""
        if isinstance(logged, LoggedEvent | LoggedDeliveryEvent):
            self.pending.add(logged.block, logged.event, self.now)
            self._record_delivery(logged.block, logged.event)
            self._keep_receipt(logged)
            if isinstance(logged.event, Delivered) and self._is_following:
                self.delivered(logged.event.execution_id)

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply a batch of backfilled historical events."""
        events = [
            (logged.block, logged.event)
            for logged in earlier.events
            if isinstance(logged, LoggedEvent | LoggedDeliveryEvent)
        ]
        self.pending.add_backfilled(events, self.now, earlier.is_last)
        for block, event in events:
            self._record_delivery(block, event)
        for logged in reversed(earlier.events):
            if len(self.receipts) < MAX_RECEIPTS:
                self._keep_receipt(logged)
        if earlier.is_last or self.pending.first - earlier.first >= INITIAL_BACKFILL.to_blocks(
            self.turns.pace.block_s
        ):
            self._has_recent_history = True
        self._wake_if_pending()

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events of blocks that a reorg removed."""
        self.pending.rewind(first_removed, self.now)
        for key in [key for key, logged in self.receipts.items() if logged.block >= first_removed]:
            del self.receipts[key]
        if self.decisions is not None:
            self.decisions.rewind(first_removed)

    def _keep_receipt(self, logged: object) -> None:
        if isinstance(logged, LoggedDeliveryEvent) and isinstance(logged.event, Delivered):
            self.receipts[logged.event.execution_id, logged.event.phase_index] = logged

    def _record_delivery(self, block: BlockNumber, event: object) -> None:
        if isinstance(event, Delivered) and self.decisions is not None:
            self.decisions.record(event.consumer, PastDelivery(block, event.execution_id, event.phase_index))

    def _record_receipt(self, block: BlockNumber, arguments: DeliveryArguments) -> None:
        """Record this node's own delivery at once, because its event awaits confirmations."""
        workflow = arguments.workflow_id
        index = arguments.phase_index
        if workflow and (consumer := self.pending.get_consumer(workflow, index)):
            self._record_delivery(block, Delivered(arguments.execution_id, index, consumer.account))

    def on_block(self, head: HeadAdvanced) -> None:
        """Wake the job on a new head block, because deliveries may have become due."""
        self._is_following = True
        self._head = head.block.number
        self.pending.rewind_blocks = MAX_REWIND_SPAN.to_blocks(head.block_s)
        self._wake_if_pending()

    def _wake_if_pending(self) -> None:
        if not self.pending.is_idle:
            self._needs_lookup.set()
            self.wakeup.set()

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the background tasks. They query the contracts for any data that chain events do not contain."""
        return self._fetch_missing_details(), self._fetch_sponsorship()

    async def _fetch_missing_details(self) -> None:
        """Read the missing workflow IDs, execution numbers and consumers of new results from the contracts."""
        while True:
            await self._needs_lookup.wait()
            self._needs_lookup.clear()
            pending = self.pending
            contract = self.deliveries
            await self._fetch_execution_count()
            for execution in pending.unknown_executions:
                workflow = await retry_forever(
                    partial(contract.get_workflow_id, execution), what="deliveries"
                )
                if workflow is not None:
                    number = await retry_forever(
                        partial(contract.get_execution_number, execution), what="deliveries"
                    )
                    pending.record_execution(execution, workflow, number)
            for phase_key in pending.phases_with_unknown_consumer:
                consumer = await retry_forever(partial(contract.get_consumer, *phase_key), what="deliveries")
                pending.record_consumer(phase_key, consumer)
            self.wakeup.set()

    async def _fetch_execution_count(self) -> None:
        pending = self.pending
        if pending.started_before is None:
            read = partial(self.deliveries.count_executions_before, pending.first)
            pending.set_execution_count(await retry_forever(read, what="deliveries"))

    async def _fetch_sponsorship(self) -> None:
        while True:
            await self.wakeup.wait()
            try:
                for workflow, initiator in self.pending.unknown_initiators:
                    is_sponsored = await self.deliveries.is_sponsored_initiator(workflow, initiator)
                    self.pending.sponsorship.record_sponsorship((workflow, initiator), is_sponsored)
            except Exception as error:
                log.warning("it is unknown whose executions results come from", error=str(error))
                await asyncio.sleep(SPONSORSHIP_RETRY_S)
            await asyncio.sleep(1.0)

    # ── Sending deliveries ────────────────────────────────────────────────────────────────────────────

    def pending_items(self) -> Iterable[PendingDelivery]:
        """Return the pending deliveries in the order in which their phases completed."""
        return self.pending.iter_undelivered() if self._has_recent_history else ()

    def earliest_start_time(self, delivery: PendingDelivery) -> float:
        """Return the time at which this node may send the delivery, or infinity if it should not be sent.

        Aggregators take turns in the same order for a day of a workflow's executions. If each had its own leader,
        a later result could arrive first. Many consumers would then reject the earlier result.
        """
        if (
            delivery.progress.state in TERMINAL_STATES
            or self.pending.get_consumer(*delivery.workflow_phase) is None
        ):
            return float("inf")
        if (
            self.is_unsponsored(delivery)
            and self.pending.sponsorship.revert_count(delivery.workflow_phase) >= MAX_UNSPONSORED_REVERTS
        ):
            return float("inf")
        index = PhaseIndex(delivery.arguments.phase_index + delivery.leader_term)
        return self.turns.turn_starts_at(delivery.progress, ExecutionId(delivery.workflow_id), index)

    def fairness_group(self, delivery: PendingDelivery) -> Hashable:
        """Group by workflow and phase, so that one workflow cannot starve another."""
        return delivery.workflow_phase

    def is_unsponsored(self, delivery: PendingDelivery) -> bool:
        """Return True if the result comes from an unsponsored (third-party) execution."""
        return self.pending.sponsorship.is_unsponsored(delivery.start)

    def on_scheduled(self, delivery: PendingDelivery) -> None:
        """Queue the delivery behind the previous one for the same consumer.

        A consumer's deliveries are simulated and sent in order, without waiting for the previous one to be mined.
        """
        self._simulation_order[delivery] = self._last_simulation.get(delivery.workflow_phase), asyncio.Event()
        self._last_simulation[delivery.workflow_phase] = self._simulation_order[delivery][1]

    async def process_item(self, delivery: PendingDelivery) -> None:
        """Simulate the delivery and send it if the simulation succeeds."""
        async with AsyncExitStack() as until_mined:
            await self._deliver(delivery, until_mined)

    async def _deliver(self, delivery: PendingDelivery, until_mined: AsyncExitStack) -> None:
        before, simulated = self._simulation_order.pop(delivery)
        try:
            if before is not None:
                await before.wait()
            if self.decisions is not None:
                consumer = self.pending.consumer_address(delivery)
                await until_mined.enter_async_context(self.decisions.exclusive(delivery, consumer))
            # The simulation may miss a delivery that is mined while it runs.
            unmined_wei = self._in_flight_wei.copy()
            prepared = await self._prepare_delivery(delivery)
        finally:
            simulated.set()
            if self._last_simulation.get(delivery.workflow_phase) is simulated:
                del self._last_simulation[delivery.workflow_phase]
        cost_wei = self._require_cover(prepared, unmined_wei | self._in_flight_wei)
        if isinstance(prepared, DeliverResult) and self._yield_to_unpaid(delivery):
            return
        if delivery.is_unpaid:
            delivery.is_unpaid = False
            self._resume_unpaid(delivery.workflow_phase)
        if not prepared.is_checked_on_chain:
            prepared = self._reject_if_stale(delivery, prepared)
        if isinstance(prepared, DeliveryRefusal):
            self._handle_refusal(delivery, prepared)
            return
        if await self._defer_to_newer(delivery) or self.stopping.is_set():
            return
        self._in_flight_wei += cost_wei
        try:
            receipt = await self.send(prepared)
        except RevertedError as error:
            await self._diagnose_revert(delivery, error)
            return
        finally:
            self._in_flight_wei -= cost_wei
        self._record_receipt(receipt.block, delivery.arguments)
        self._mark_delivered(delivery)
        self._record_subsidy(prepared)
        log.info("delivered", gas_used=receipt.gas_used, **self.log_fields(delivery))

    def schedule_retry(self, delivery: PendingDelivery, error: ChainError) -> None:
        """Schedule a retry. The oldest unpaid delivery of a creator's own executions polls for a top-up."""
        super().schedule_retry(delivery, error)
        if error.reason is not Reason.DELIVERY_UNPAID:
            return
        delivery.is_unpaid = True
        delivery.has_yielded = False
        own = (
            unpaid for unpaid in self._iter_unpaid(delivery.workflow_phase) if not self.is_unsponsored(unpaid)
        )
        if next(own, None) is delivery:
            delivery.progress.poll_for_top_up(self.now)

    @staticmethod
    def _require_cover(
        prepared: DeliverResult | DeliveryRefusal, unmined_wei: Counter[Address]
    ) -> Counter[Address]:
        """Return the cost for the payer. Raises ChainError(DELIVERY_UNPAID) if unmined deliveries need its funds."""
        if isinstance(prepared, DeliveryRefusal) or (cover := prepared.cover) is None:
            return Counter()
        if unmined_wei[cover.payer] + cover.cost_wei > cover.available_wei:
            raise ChainError(
                Reason.DELIVERY_UNPAID,
                f"The delivery costs {ETHER.format_amount(cover.cost_wei)}, but earlier ones need "
                f"{ETHER.format_amount(unmined_wei[cover.payer])} of the {ETHER.format_amount(cover.available_wei)} "
                f"that {cover.payer} currently reimburses.",
            )
        return Counter({cover.payer: cover.cost_wei})

    def _yield_to_unpaid(self, delivery: PendingDelivery) -> bool:
        """Queue the delivery behind older ones that have not noticed a top-up, lest the consumer reject them."""
        if delivery.has_yielded:
            return False
        older = takewhile(lambda other: other is not delivery, self.pending.iter_undelivered())
        if not any(other.is_unpaid and other.workflow_phase == delivery.workflow_phase for other in older):
            return False
        delivery.has_yielded = True
        delivery.progress.retry_now(self.now)
        self._resume_unpaid(delivery.workflow_phase)
        return True

    def _iter_unpaid(self, workflow_phase: WorkflowPhase) -> Iterator[PendingDelivery]:
        undelivered = self.pending.iter_undelivered()
        return (
            delivery
            for delivery in undelivered
            if delivery.is_unpaid and delivery.workflow_phase == workflow_phase
        )

    def _resume_unpaid(self, workflow_phase: WorkflowPhase) -> None:
        for delivery in self._iter_unpaid(workflow_phase):
            if not delivery.progress.is_in_flight:
                delivery.progress.retry_now(self.now)
        self.wakeup.set()

    def _record_subsidy(self, call: DeliverResult) -> None:
        if not call.subsidy:
            return
        self.subsidized += 1
        if self.repeated.count_if_due(Reason.DELIVERY_UNPAID):
            log.warning(
                "a delivery was not reimbursed", reason=Reason.DELIVERY_UNPAID.code, detail=call.subsidy
            )

    async def _prepare_delivery(self, delivery: PendingDelivery) -> DeliverResult | DeliveryRefusal:
        if self.is_stream is not None and await self.is_stream(*delivery.workflow_phase):
            return DeliveryRefusal(RefusalOutcome.DECLINED, STREAM_RESULT_NOT_DELIVERED)
        prepared = await self.deliveries.prepare_delivery(delivery.arguments, self.turns.me)
        consumer = self.pending.get_consumer(*delivery.workflow_phase)
        is_delivered = isinstance(prepared, DeliveryRefusal) and prepared.outcome is RefusalOutcome.DELIVERED
        if self.decisions is None or consumer is None or is_delivered:
            return prepared
        if isinstance(prepared, DeliverResult) and await self._has_rivals(self.decisions, delivery):
            # Anyone may have delivered one of them in a block that is not confirmed yet.
            head = (await self.decisions.chain.head()).number
            for logged in await self.deliveries.events(BlockNumber(min(self._head + 1, head)), head):
                self._record_delivery(logged.block, logged.event)
        return await self.decisions.find_refusal(delivery, consumer.account) or prepared

    async def could_be_repeated(self, execution_id: ExecutionId) -> bool:
        """Return True if a result is on its way to a consumer that would accept a second for the same need.

        Also returns True while this node cannot tell yet. Raises ChainError.
        """
        if not self._has_recent_history or self.pending.has_unknown_results(execution_id):
            return True
        for delivery in list(self.pending.deliveries_for_execution(execution_id)):
            is_on_its_way = delivery.delivered is None and delivery.progress.state is WorkState.DUE
            if is_on_its_way and delivery.arguments.result and not await self._is_repetition_void(delivery):
                return True
        return False

    async def _is_repetition_void(self, delivery: PendingDelivery) -> bool:
        result = delivery.arguments.result
        consumer = self.pending.get_consumer(*delivery.workflow_phase)
        if self.decisions is None or consumer is None or not holds_calls(result):
            return False
        return await self.decisions.forwarder_voids(consumer.account, result)

    async def _has_rivals(self, decisions: Decisions, delivery: PendingDelivery) -> bool:
        is_decision = await decisions.may_be_void(delivery.workflow_id, delivery.arguments.result)
        return is_decision and len(self.pending.rivals_of(delivery)) > 1

    async def _defer_to_newer(self, delivery: PendingDelivery) -> bool:
        """Let the newest decision about the need try first, because this one's action would make it void."""
        decisions = self.decisions
        consumer = self.pending.get_consumer(*delivery.workflow_phase)
        if delivery.has_deferred or not (
            decisions and consumer and await self._has_rivals(decisions, delivery)
        ):
            return False
        later = [
            rival
            for rival in self.pending.rivals_of(delivery)
            if rival.arguments.number > delivery.arguments.number
        ]
        if (newer := await decisions.find_newer(delivery, later, consumer.account)) is None:
            return False
        delivery.has_deferred = True
        self.retry_policy.defer_to(delivery.progress, newer.progress, self.now)
        return True

    async def deliver_in_same_block(self, send: SendCall, submitted: SubmitPhaseResult) -> None:
        """Send a delivery directly after the transaction that submits the result, so that both are mined in one block.

        If this fails, the result is delivered normally once it is on-chain.
        """
        await self._fetch_execution_count()
        arguments = self.pending.same_block_delivery(
            (submitted.execution_id, submitted.phase_index), submitted.result
        )
        if arguments is None or (workflow := arguments.workflow_id) is None:
            return
        consumer = self.pending.get_consumer(workflow, arguments.phase_index)
        if consumer is None or self.now < self._same_block_backoff.retry_at(consumer.account):
            return
        began_at = self.now
        try:
            if await self._may_be_void(arguments, workflow, consumer.account):
                return
            for _ in range(MEMPOOL_POLLS):
                prepared = await self.deliveries.prepare_delivery(arguments, self.turns.me, after_pool=True)
                if isinstance(prepared, DeliverResult) and prepared.is_checked_on_chain:
                    self._record_receipt((await send(prepared)).block, arguments)
                    self._record_subsidy(prepared)
                    self._same_block_backoff.record_success(consumer.account)
                    return
                if isinstance(prepared, DeliveryRefusal) and prepared.reason in TRUST_REASONS:
                    return
                await asyncio.sleep(MEMPOOL_POLL_INTERVAL_S)
        except ChainError as error:
            if isinstance(error, RevertedError) and error.was_mined:
                self._same_block_backoff.record_failure(consumer.account, self.now, began_at)

    async def _may_be_void(
        self, arguments: DeliveryArguments, workflow: WorkflowId, consumer: Address
    ) -> bool:
        """Return True if another execution has lately delivered. Only the mined result shows what its operators saw."""
        if self.decisions is None:
            return False
        since = max(self.pending.start_block(arguments.execution_id), self._head - self.pending.rewind_blocks)
        others = self.decisions.delivered_after(consumer, since)
        return bool(others) and await self.decisions.may_be_void(workflow, arguments.result)

    def _reject_if_stale(
        self, delivery: PendingDelivery, prepared: DeliverResult | DeliveryRefusal
    ) -> DeliverResult | DeliveryRefusal:
        """Reject the delivery if the consumer already has the result of a later execution.

        The check applies only to consumers that cannot detect outdated results. One warning is logged for each such
        consumer.
        """
        if delivery.workflow_phase not in self._unprotected:
            self._unprotected.add(delivery.workflow_phase)
            consumer = self.pending.get_consumer(*delivery.workflow_phase)
            named = {"consumer": "" if consumer is None else str(consumer.account)}
            log.warning(
                "a consumer obeys strangers",
                detail=UNPROTECTED_CONSUMER_WARNING,
                **named,
                **self.log_fields(delivery),
            )
        latest = self.pending.superseding_execution(delivery)
        if latest is None:
            return prepared
        return DeliveryRefusal(
            RefusalOutcome.DECLINED, f"the consumer already has the result of a later execution: {latest}"
        )

    async def _diagnose_revert(self, delivery: PendingDelivery, error: RevertedError) -> None:
        """Simulate again to find out why a sent delivery reverted. Usually another aggregator delivered first."""
        if error.is_foretold:
            raise ChainError(error.reason, ALREADY_PENDING) from error
        outcome: DeliverResult | DeliveryRefusal = await self.deliveries.prepare_delivery(
            delivery.arguments, self.turns.me
        )
        if not isinstance(outcome, DeliveryRefusal):
            outcome = DeliveryRefusal(
                RefusalOutcome.TRY_AGAIN, "the delivery succeeds in simulation but reverts when sent"
            )
        self._handle_refusal(delivery, outcome, is_paid=True)

    def _mark_delivered(self, delivery: PendingDelivery) -> None:
        """Record that the consumer has processed the result, whether this node or another account delivered it."""
        self.pending.mark_processed(delivery)
        if delivery.progress.state is WorkState.FAILING:
            for other in self._failing_owed(delivery):
                other.retry_now(self.now)  # Their target has probably resumed.
        delivery.progress.mark_done(self.now)

    def _failing_owed(self, delivery: PendingDelivery) -> Iterator[RetryState]:
        """Yield the state of the phase's other owed calls that only simulations have rejected."""
        for other in self.pending.waiting_for(delivery.workflow_phase):
            is_failing = other.progress.state is WorkState.FAILING and not other.progress.paid_failures
            if other.is_owed and is_failing and other is not delivery and not self.is_unsponsored(other):
                yield other.progress

    def _handle_refusal(
        self, delivery: PendingDelivery, refusal: DeliveryRefusal, is_paid: bool = False
    ) -> None:
        if refusal.outcome is RefusalOutcome.DELIVERED:
            self._mark_delivered(delivery)
            return
        refusal = explain_expiry(refusal, delivery.arguments.result)
        if refusal.outcome is RefusalOutcome.MISCOUNTED:
            self.request_rescan()
            raise ChainError(Reason.UNKNOWN_EXECUTION, refusal.error)
        progress = delivery.progress
        is_unsponsored = self.is_unsponsored(delivery)
        before = progress.state, progress.error
        if refusal.outcome is RefusalOutcome.TRY_AGAIN:
            self._record_rejection(delivery, refusal.error, is_paid)
        else:
            is_declined = refusal.outcome is RefusalOutcome.DECLINED
            progress.mark_terminal(WorkState.DECLINED if is_declined else WorkState.GIVEN_UP, refusal.error)
        if is_unsponsored:
            if is_paid:
                self.pending.sponsorship.record_revert(delivery.workflow_phase)
            # Any third party can produce a result that no consumer accepts, so this does not count as abandoned.
            progress.decline_if_given_up()
        if (progress.state, progress.error) == before:
            return
        is_given_up = progress.state is WorkState.GIVEN_UP
        self.given_up += is_given_up and not self._was_lost_before_startup(delivery)
        event = {
            WorkState.GIVEN_UP: "a delivery is given up",
            WorkState.DECLINED: "the consumer does not need this result",
        }.get(progress.state, "a delivery is tried again later")
        if refusal.reason is Reason.GUARD_STOPPED:
            event = "the guard blocks this result"
        is_named = refusal.reason in (*TRUST_REASONS, Reason.CALL_EXPIRED)
        reason = refusal.reason if is_named else Reason.CONSUMER_FAILED
        self.log_event(delivery, event, reason, refusal.error, is_given_up)

    def _record_rejection(self, delivery: PendingDelivery, error: str, is_paid: bool) -> None:
        progress = delivery.progress
        if self.is_unsponsored(delivery):
            self.retry_policy.record_unsponsored_rejection(progress, self.now, error, is_paid=is_paid)
        elif delivery.is_owed:
            others = self._failing_owed(delivery)
            self.retry_policy.record_owed_rejection(progress, self.now, error, is_paid=is_paid, others=others)
        else:
            self.retry_policy.record_rejection(progress, self.now, error, is_paid=is_paid)

    def _was_lost_before_startup(self, delivery: PendingDelivery) -> bool:
        """Return True if an old result failed for good at its first try. Every restart finds such a result again."""
        age_s = (self.pending.first - delivery.completed) * self.turns.pace.block_s
        return age_s > RECENT_RESULT_S and delivery.progress.tries + delivery.progress.delays == 1

    def log_fields(self, delivery: PendingDelivery) -> dict[str, object]:
        """Return the log fields that identify the delivery."""
        return {"execution": delivery.arguments.execution_id.hex(), "phase": delivery.arguments.phase_index}

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def count_unpaid(self) -> int:
        """Count the results of creators' own executions that wait for their creators to pay for the delivery."""
        return sum(
            delivery.is_unpaid
            and not self.is_unsponsored(delivery)
            and self.pending.get_consumer(*delivery.workflow_phase) is not None
            for delivery in self.pending.iter_undelivered()
        )

    def status(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """Return the status of an execution's deliveries as JSON-serializable records."""
        return [
            {
                "phase": delivery.arguments.phase_index,
                "number": delivery.arguments.number,
                "state": delivery.state,
                "tries": delivery.progress.tries,
                "error": delivery.error,
                "next_try_in_s": (
                    None
                    if delivery.delivered is not None or delivery.progress.state in TERMINAL_STATES
                    else round(max(0.0, delivery.progress.next_try - self.now))
                ),
            }
            for delivery in self.pending.deliveries_for_execution(execution_id)
        ]
