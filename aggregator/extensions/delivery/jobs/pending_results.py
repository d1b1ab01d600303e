"""Tracks which certified results are pending delivery to consumer contracts. This module does no I/O.

The state is derived from events alone. A delivery is pending if the phase completed while it had a consumer and no
`Delivered` event has followed. Restarts, missed events and reorgs therefore need no special handling.

Events arrive from two directions: new events in chain order, and backfilled history with the latest batch first. If the
events so far lack data about a new result, the caller reads it from the contracts (see `phases_with_unknown_consumer`
and `unknown_executions`).
"""

from collections import Counter, OrderedDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from aggregator.extensions.delivery.jobs.retry_policy import (
    DeliveryRetryPolicy,
)
from aggregator.work.retries import TERMINAL_STATES, RetryState, WorkState
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered, DeliveryArguments
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import (
    MAX_REWIND_BLOCKS,
    PhaseCompleted,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.execution.history import RewindError
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.actions import is_owed

WorkflowInitiator = tuple[WorkflowId, Address]
"""A workflow ID and the account that started an execution of that workflow."""
WorkflowPhase = tuple[WorkflowId, PhaseIndex]


@dataclass(slots=True)
class SponsorshipCache:
    """Caches which accounts a workflow's creator sponsors, and counts reverted deliveries of unsponsored results."""

    _is_sponsored: dict[WorkflowInitiator, bool] = field(default_factory=dict)
    _reverted: Counter[WorkflowPhase] = field(default_factory=Counter)
    """For each phase, the number of third-party deliveries that reverted on chain after a successful simulation."""

    def is_known(self, start: WorkflowInitiator) -> bool:
        """Return True if the initiator's sponsorship has been recorded."""
        return start in self._is_sponsored

    def record_sponsorship(self, start: WorkflowInitiator, is_own: bool) -> None:
        """Record whether the workflow's creator sponsors this initiator."""
        self._is_sponsored[start] = is_own

    def is_unsponsored(self, start: WorkflowInitiator | None) -> bool:
        """Return True if the account that started the execution is known to be unsponsored.

        An unknown account is treated as sponsored. Otherwise some of the creator's own results could get a lower
        priority and arrive out of order.
        """
        return start is not None and not self._is_sponsored.get(start, True)

    def record_delivery(self, start: WorkflowInitiator | None, place: WorkflowPhase) -> None:
        """Record a successful delivery.

        If the execution was unsponsored, the method resets the count of reverted deliveries. It also removes the
        execution's initiator from the cache, because the creator may have authorized that account in the meantime.
        """
        if start is not None and self.is_unsponsored(start):
            del self._is_sponsored[start]
            del self._reverted[place]

    def record_revert(self, place: WorkflowPhase) -> None:
        """Record that a third-party delivery reverted and wasted gas."""
        self._reverted[place] += 1

    def revert_count(self, place: WorkflowPhase) -> int:
        """Return the number of reverted third-party deliveries since the consumer last accepted one."""
        return self._reverted[place]


LEADER_BLOCKS = 7_200
"""The blocks after which another aggregator leads a workflow's deliveries: a day on Ethereum. A sender bears a fifth of
the gas, which all aggregators get back in equal parts.
"""
MAX_ABANDONED = 1_000
"""Maximum number of abandoned deliveries that are kept in memory.

A user can still deliver a dropped result with `hourglass workflow deliver`.
"""
MAX_DROPPED = 10_000
"""Maximum number of dropped deliveries whose keys are kept: one for each execution that the console lists."""
STREAM_RESULT_NOT_DELIVERED = (
    "a stream phase delivers its values to a feed, so its final result is not delivered"
)
ALREADY_PENDING = "Another transaction is already pending."
"""Ends the error of a try that has met a delivery in flight, such as this node's own for the result's block."""
UNKNOWN_BLOCK = BlockNumber(-1)
"""The block number that is recorded when the real block is unknown.

This applies to a consumer or execution that was read from the contract's state rather than from an event.
"""

ResultKey = tuple[ExecutionId, PhaseIndex]
Event = WorkflowEvent | ConsumerSet | Delivered


@dataclass(slots=True, eq=False)
class PendingDelivery:
    """A certified result that must be delivered to its phase's consumer contract."""

    arguments: DeliveryArguments
    workflow_id: WorkflowId
    completed: BlockNumber
    progress: RetryState
    start: WorkflowInitiator | None = None
    """The execution's workflow and the account that started the execution. None until an event reveals the account."""
    delivered: BlockNumber | None = None
    """The block of the `Delivered` event, or None while the delivery is pending."""
    is_unpaid: bool = False
    """True if the last try was held back, because the creator would not have reimbursed it."""
    is_owed: bool = False
    """True for calls that never expire."""
    has_yielded: bool = False
    """True if the delivery has let older unpaid ones try first. It does so once, as they may stay too expensive."""
    has_deferred: bool = False
    """True if the delivery has let a newer decision try first. It does so once, as that one may revert."""
    was_seen_undelivered: bool = False
    """True if this node has found the result missing on its destination chain. Never set on the source chain."""
    started: BlockNumber = UNKNOWN_BLOCK
    """The block in which the execution started."""
    leader_term: int = 0
    """Selects the order of the aggregators' turns. Results that wait together share it, so that none overtakes."""

    @property
    def workflow_phase(self) -> WorkflowPhase:
        """The workflow ID and phase index, which together identify the consumer."""
        return self.workflow_id, self.arguments.phase_index

    @property
    def state(self) -> str:
        """The delivery state shown in the status API and in metrics."""
        return self.progress.state.value if self.delivered is None else "delivered"

    @property
    def error(self) -> str:
        """The error that keeps the result from its consumer now, or an empty string."""
        is_over = self.delivered is not None or self.progress.error.endswith(ALREADY_PENDING)
        return "" if is_over else self.progress.error


@dataclass(frozen=True, slots=True)
class _StartedExecution:
    workflow_id: WorkflowId
    number: int
    """The execution's number, counted from the block at which this node began to follow events.

    Executions from that block on are numbered 1, 2 and so on. Earlier executions are numbered 0, -1 and so on.
    """
    block: BlockNumber
    initiator: Address | None = None


@dataclass(frozen=True, slots=True)
class _CompletedResult:
    """The result of a completed phase, held until the node knows whether the result needs a delivery."""

    block: BlockNumber
    result: bytes
    since: float


@dataclass(slots=True)
class PendingDeliveries:
    """The pending deliveries of one chain. Times are seconds on a monotonic clock."""

    first: BlockNumber = BlockNumber(0)
    """The block at which the node began to follow new events. Older events are read in the background."""
    retry_policy: DeliveryRetryPolicy = field(default_factory=DeliveryRetryPolicy)
    started_before: int | None = None
    """The number of executions started before block `first`, or None until it has been read from the contract."""
    is_backfill_complete: bool = False
    """True once the backfill has provided all relevant historical events."""
    deliveries: OrderedDict[ResultKey, PendingDelivery] = field(default_factory=OrderedDict)
    """The deliveries, in the order in which their phases completed.

    A finished delivery is kept as long as a reorg could undo it.
    """
    sponsorship: SponsorshipCache = field(default_factory=SponsorshipCache)
    rewind_blocks: int = field(default=MAX_REWIND_BLOCKS, kw_only=True)
    """The depth of reorgs that can be undone."""
    dropped: BoundedCache[ResultKey, None] = field(
        default_factory=lambda: BoundedCache(MAX_DROPPED), kw_only=True
    )
    """The results that were removed from `deliveries` undelivered, so that the console shows no success for them."""
    _latest_number: int = 0
    _earliest_number: int = 1
    _started: dict[ExecutionId, _StartedExecution] = field(default_factory=dict)
    """Executions that are running or have ended recently."""
    _ended: dict[ExecutionId, BlockNumber] = field(default_factory=dict)
    """The block in which each execution ended.

    An entry is kept while it is recent, or while the execution's start event has not been seen.
    """
    _consumers: dict[WorkflowPhase, list[tuple[BlockNumber, Consumer | None]]] = field(default_factory=dict)
    """The known history of each phase's consumers, oldest first."""
    _undecided: dict[ResultKey, _CompletedResult] = field(default_factory=dict)
    _latest: dict[WorkflowPhase, ResultKey] = field(default_factory=dict)
    _delivered: dict[ResultKey, BlockNumber] = field(default_factory=dict)
    """The blocks of `Delivered` events that have no matching pending delivery yet.

    An event waits here until the node has seen the result and decided whether the result needs a delivery.
    """
    _last_processed: dict[tuple[Address, WorkflowId], int] = field(default_factory=dict)
    """For each consumer and workflow, the number of the latest execution whose result the consumer has processed."""
    _pruned_through: BlockNumber = BlockNumber(-1)
    _pruned_at: BlockNumber = BlockNumber(0)

    # ── Events ────────────────────────────────────────────────────────────────────────────────────────

    def add(self, block: BlockNumber, event: Event, now: float) -> None:
        """Apply a new event. Events must be added in chain order."""
        match event:
            case WorkflowExecutionStarted(execution_id, workflow_id, initiator):
                self._latest_number += 1
                self._started[execution_id] = _StartedExecution(
                    workflow_id, self._latest_number, block, initiator
                )
            case ConsumerSet():
                place = event.workflow_id, event.phase_index
                self._consumers.setdefault(place, []).append((block, event.consumer))
                for delivery in self.iter_undelivered():
                    if delivery.workflow_phase == place:
                        delivery.progress.reset(now)
            case _:
                self._apply_event(block, event, now)
        if block >= self._pruned_at + self.rewind_blocks:
            self._prune(block)

    def add_backfilled(
        self, events: Sequence[tuple[BlockNumber, Event]], now: float, is_last: bool = False
    ) -> None:
        """Apply a batch of older events, given in chain order. The batch ends directly before the oldest known event.

        `is_last` is True if no relevant events are older than this batch.
        """
        started = [(block, event) for block, event in events if isinstance(event, WorkflowExecutionStarted)]
        self._earliest_number -= len(started)
        for number, (block, begun) in enumerate(started, self._earliest_number):
            self._started[begun.execution_id] = _StartedExecution(
                begun.workflow_id, number, block, begun.initiator
            )
        consumer_history: dict[WorkflowPhase, list[tuple[BlockNumber, Consumer | None]]] = {}
        for block, event in events:
            if isinstance(event, ConsumerSet):
                consumer_history.setdefault((event.workflow_id, event.phase_index), []).append(
                    (block, event.consumer)
                )
        for place, earlier in consumer_history.items():
            later = [entry for entry in self._consumers.get(place, []) if entry[0] != UNKNOWN_BLOCK]
            self._consumers[place] = earlier + later
        for block, event in events:
            self._apply_event(block, event, now)
        self.is_backfill_complete = self.is_backfill_complete or is_last
        self._classify_results()
        # Keep an ended execution while an earlier batch may still reveal the consumer of one of its results, and while
        # a reorg may undo its end.
        waiting = {execution_id for execution_id, _ in self._undecided}
        for _, begun in started:
            if (
                self._is_before_first_block(self._ended.get(begun.execution_id))
                and begun.execution_id not in waiting
            ):
                del self._ended[begun.execution_id], self._started[begun.execution_id]
        self.deliveries = OrderedDict(sorted(self.deliveries.items(), key=lambda item: item[1].completed))

    def _is_before_first_block(self, block: BlockNumber | None) -> bool:
        """Return True if `block` is older than the block at which the node began to follow new events."""
        return block is not None and block < self.first

    def _apply_event(self, block: BlockNumber, event: Event, now: float) -> None:
        """Apply an event that needs the same handling whether it is new or historical."""
        match event:
            case PhaseCompleted():
                key = event.execution_id, event.phase_index
                if self._is_before_first_block(self._delivered.get(key)):
                    del self._delivered[key]
                else:
                    self._undecided[key] = _CompletedResult(block, event.result, now)
                    self._classify_result(key)
            case WorkflowCompleted() | WorkflowFailed() | WorkflowCancelled():
                self._ended[event.execution_id] = block
            case Delivered():
                key = event.execution_id, event.phase_index
                self.dropped.discard(key)
                if (started := self._started.get(event.execution_id)) is not None:
                    self._update_last_processed(event.consumer, started.workflow_id, started.number)
                if (delivery := self.deliveries.get(key)) is not None:
                    delivery.delivered = block
                elif key in self._undecided and self._is_before_first_block(block):
                    del self._undecided[key]
                elif key in self._undecided or not self.is_backfill_complete:
                    self._delivered[key] = block
            case _:
                pass

    def _classify_results(self) -> None:
        for key in tuple(self._undecided):
            self._classify_result(key)
        if len(self._undecided) > MAX_ABANDONED:
            latest = sorted(self._undecided.items(), key=lambda item: item[1].block)[-MAX_ABANDONED:]
            self._undecided = dict(latest)

    def _classify_result(self, key: ResultKey) -> None:
        """Decide whether a completed result needs a delivery.

        A consumer receives only results that completed after it was set, so a new consumer is not flooded with old
        results.
        """
        completed = self._undecided[key]
        started = self._started.get(key[0])
        before = []
        if started is not None:
            consumer_history = self._consumers.get((started.workflow_id, key[1]), [])
            before = [consumer for block, consumer in consumer_history if block <= completed.block]
            if before and before[-1] is not None:
                if self.started_before is None:
                    return
                number = self.started_before + started.number
                workflow = started.workflow_id
                arguments = DeliveryArguments(*key, number, completed.result, workflow)
                start = None if started.initiator is None else (started.workflow_id, started.initiator)
                progress = self.retry_policy.begin(completed.result, completed.since)
                delivered = self._delivered.get(key)
                delivery = PendingDelivery(arguments, workflow, completed.block, progress, start, delivered)
                delivery.is_owed = is_owed(completed.result)
                delivery.started = started.block
                delivery.leader_term = self._find_leader_term(delivery)
                self.deliveries[key] = delivery
                self._latest[delivery.workflow_phase] = key
        if before or self.is_backfill_complete:
            del self._undecided[key]
            self._delivered.pop(key, None)

    def _find_leader_term(self, delivery: PendingDelivery) -> int:
        key = self._latest.get(delivery.workflow_phase)
        before = None if key is None else self.deliveries.get(key)
        if before is not None and (before.delivered is None or before.delivered >= delivery.completed):
            return before.leader_term
        return delivery.completed // LEADER_BLOCKS

    @property
    def is_idle(self) -> bool:
        """True if the job has no deliveries to send and no data to read, so it can wait for the next event."""
        return not self.deliveries and not self._undecided

    # ── Data that must be read from the contracts ─────────────────────────────────────────────────────

    @property
    def unknown_executions(self) -> tuple[ExecutionId, ...]:
        """Executions that have a new result but whose start event has not been seen."""
        new = (key[0] for key, completed in self._undecided.items() if completed.block >= self.first)
        return tuple(dict.fromkeys(execution_id for execution_id in new if execution_id not in self._started))

    @property
    def phases_with_unknown_consumer(self) -> tuple[WorkflowPhase, ...]:
        """Phases that have a result but for which no `ConsumerSet` event has been seen."""
        started = ((self._started.get(execution), phase) for execution, phase in self._undecided)
        places = dict.fromkeys(
            (execution.workflow_id, phase) for execution, phase in started if execution is not None
        )
        return tuple(phase_key for phase_key in places if phase_key not in self._consumers)

    @property
    def unknown_initiators(self) -> tuple[WorkflowInitiator, ...]:
        """Initiators of pending deliveries whose sponsorship is not known yet."""
        starts = dict.fromkeys(
            delivery.start for delivery in self.iter_undelivered() if delivery.start is not None
        )
        return tuple(start for start in starts if not self.sponsorship.is_known(start))

    def set_execution_count(self, started_before: int) -> None:
        """Record the number of executions that started before the first followed block."""
        self.started_before = started_before
        self._classify_results()

    def record_execution(self, execution_id: ExecutionId, workflow_id: WorkflowId, number: int) -> None:
        """Record an execution's workflow and number, as read from the state machine.

        Call `set_execution_count` first.
        """
        assert self.started_before is not None
        self._started.setdefault(
            execution_id, _StartedExecution(workflow_id, number - self.started_before, UNKNOWN_BLOCK)
        )
        self._classify_results()

    def record_consumer(self, place: WorkflowPhase, consumer: Consumer | None) -> None:
        """Record a phase's current consumer, as read from the contract. Do nothing if an event has already set the
        consumer.
        """
        self._consumers.setdefault(place, [(UNKNOWN_BLOCK, consumer)])
        self._classify_results()

    def rewind(self, first_removed: BlockNumber, now: float) -> None:
        """Undo all events from block `first_removed` on. Raises `RewindError` if that block has been pruned."""
        if first_removed <= self._pruned_through:
            raise RewindError(f"block {first_removed} is more than {self.rewind_blocks} blocks back")
        kept = {
            execution_id: started
            for execution_id, started in self._started.items()
            if started.block < first_removed
        }
        self._latest_number -= len(self._started) - len(kept)
        self._started = kept
        self._last_processed = {
            consumer_key: min(number, self._latest_number)
            for consumer_key, number in self._last_processed.items()
        }
        self._ended = {
            execution_id: block for execution_id, block in self._ended.items() if block < first_removed
        }
        self._delivered = {key: block for key, block in self._delivered.items() if block < first_removed}
        self._undecided = {
            key: completed for key, completed in self._undecided.items() if completed.block < first_removed
        }
        for consumer_history in self._consumers.values():
            consumer_history[:] = [entry for entry in consumer_history if entry[0] < first_removed]
        for key in [key for key, delivery in self.deliveries.items() if delivery.completed >= first_removed]:
            del self.deliveries[key]
        for delivery in self.deliveries.values():
            is_reorged = delivery.delivered is not None and delivery.delivered >= first_removed
            if is_reorged or (delivery.delivered is None and delivery.progress.state is WorkState.SENT):
                delivery.delivered = None
                delivery.progress.reset(now)

    def reopen(self, delivery: PendingDelivery, now: float) -> None:
        """Make a delivery due again that its destination chain has lost, even if it was pruned meanwhile."""
        key = delivery.arguments.execution_id, delivery.arguments.phase_index
        if key not in self.deliveries:
            entries = *self.deliveries.items(), (key, delivery)
            self.deliveries = OrderedDict(sorted(entries, key=lambda entry: entry[1].completed))
        self.deliveries[key].delivered = None
        self.deliveries[key].progress.reset(now)

    def _prune(self, block: BlockNumber) -> None:
        """Drop the oldest abandoned deliveries, and all entries that are too old for a reorg to affect."""
        self._pruned_at = block
        settled = BlockNumber(block - self.rewind_blocks)
        for execution_id in [execution_id for execution_id, ended in self._ended.items() if ended < settled]:
            if self._started.pop(execution_id, None) is not None or self.is_backfill_complete:
                del self._ended[execution_id]
        undelivered = {
            key: delivery for key, delivery in self.deliveries.items() if delivery.delivered is None
        }
        unsponsored = [
            key
            for key, delivery in undelivered.items()
            if delivery.progress.tries and self.sponsorship.is_unsponsored(delivery.start)
        ]
        seen = set(unsponsored)
        finished = [
            key
            for key, delivery in undelivered.items()
            if delivery.progress.state in TERMINAL_STATES and key not in seen
        ]
        done = [key for key, delivery in self.deliveries.items() if (delivery.delivered or settled) < settled]
        abandoned = dict.fromkeys((*unsponsored[:-MAX_ABANDONED], *finished[:-MAX_ABANDONED]))
        for key in done:
            del self.deliveries[key]
        for key in abandoned:
            if self.deliveries.pop(key).progress.error != STREAM_RESULT_NOT_DELIVERED:
                self.dropped[key] = None
        self._pruned_through = BlockNumber(settled - 1)

    # ── Queries ───────────────────────────────────────────────────────────────────────────────────────

    def same_block_delivery(self, key: ResultKey, result: bytes) -> DeliveryArguments | None:
        """Return the arguments for delivering a result in the same block in which the result is submitted.

        Returns None in any of these cases:

        - The phase has no consumer.
        - The execution is unsponsored.
        - An earlier result is still waiting for delivery.
        """
        started = self._started.get(key[0])
        if started is None or started.initiator is None or self.started_before is None:
            return None
        place = started.workflow_id, key[1]
        is_unsponsored = self.sponsorship.is_unsponsored((started.workflow_id, started.initiator))
        if self.get_consumer(*place) is None or is_unsponsored or self.waiting_for(place):
            return None
        return DeliveryArguments(*key, self.started_before + started.number, result, started.workflow_id)

    def start_block(self, execution_id: ExecutionId) -> BlockNumber:
        """Return the block in which a running execution started."""
        return self._started[execution_id].block

    def get_consumer(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """Return the phase's current consumer, or None."""
        consumer_history = self._consumers.get((workflow_id, phase_index))
        return consumer_history[-1][1] if consumer_history else None

    def iter_undelivered(self) -> Iterator[PendingDelivery]:
        """Iterate over the deliveries that have no `Delivered` event yet."""
        return (delivery for delivery in self.deliveries.values() if delivery.delivered is None)

    def waiting_for(self, place: WorkflowPhase) -> list[PendingDelivery]:
        """Return the undelivered results of a phase that are not abandoned, in order."""
        same = (delivery for delivery in self.iter_undelivered() if delivery.workflow_phase == place)
        return [delivery for delivery in same if delivery.progress.state not in TERMINAL_STATES]

    def consumer_address(self, delivery: PendingDelivery) -> Address | None:
        """Return the address of the result's current consumer, or None."""
        return consumer.account if (consumer := self.get_consumer(*delivery.workflow_phase)) else None

    def rivals_of(self, delivery: PendingDelivery) -> list[PendingDelivery]:
        """Return the waiting results of every phase of the same version that has the same consumer, in order."""
        consumer = self.consumer_address(delivery)
        waiting = (other for other in self.iter_undelivered() if other.progress.state not in TERMINAL_STATES)
        same = (other for other in waiting if other.workflow_id == delivery.workflow_id)
        return [other for other in same if self.consumer_address(other) == consumer]

    def mark_processed(self, delivery: PendingDelivery) -> None:
        """Record that the consumer has processed the result, whether this node or another account delivered it."""
        self.sponsorship.record_delivery(delivery.start, delivery.workflow_phase)
        if (consumer := self.consumer_address(delivery)) is not None and self.started_before is not None:
            self._update_last_processed(
                consumer, delivery.workflow_id, delivery.arguments.number - self.started_before
            )

    def _update_last_processed(self, consumer: Address, workflow_id: WorkflowId, number: int) -> None:
        consumer_key = consumer, workflow_id
        self._last_processed[consumer_key] = max(number, self._last_processed.get(consumer_key, number))

    def superseding_execution(self, delivery: PendingDelivery) -> int | None:
        """Return the number of a later execution whose result the consumer has already processed, or None.

        If there are several such executions, the highest number is returned.
        """
        consumer = self.consumer_address(delivery)
        latest = None if consumer is None else self._last_processed.get((consumer, delivery.workflow_id))
        if latest is None or self.started_before is None:
            return None
        number = self.started_before + latest
        return number if number > delivery.arguments.number else None

    def has_unknown_results(self, execution_id: ExecutionId) -> bool:
        """Return True until the execution's end has been seen, and each of its results has been classified."""
        if execution_id in self._started and execution_id not in self._ended:
            return True
        return any(execution == execution_id for execution, _ in self._undecided)

    def deliveries_for_execution(self, execution_id: ExecutionId) -> Iterator[PendingDelivery]:
        """Iterate over the tracked deliveries of one execution."""
        return (
            delivery
            for delivery in self.deliveries.values()
            if delivery.arguments.execution_id == execution_id
        )
