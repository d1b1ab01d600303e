"""The scheduler that all job types share.

Each job type is a reconciliation loop: it derives the pending items from chain state, waits for this node's turn in the
leader rotation, and runs them with concurrency limits and backoff. No queue is persisted, so a restart or reorg only
changes what is pending.

A job type is a subclass of `Work`. An extension returns its jobs from `Extension.jobs` (`aggregator/extension.py`).
"""

import asyncio
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Coroutine, Hashable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from heapq import heapify, heappop, heappush
from typing import Any, ClassVar, Protocol

import structlog

from aggregator.leader_rotation import LeaderRotation
from aggregator.supervision import supervise
from aggregator.work.retries import RetryState, min_backoff_s
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.common.logger import LogRateLimiter
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import NODE_BLOCKING_REASONS, Reason
from hourglass.workflow.identifiers import BlockNumber

MIN_WAIT_S = 0.001
MAX_WAIT_S = 60.0
MAX_STARTS_PER_PASS = 128
"""The items that start together. The first ones of a burst would otherwise make no progress until all have started."""
DEFAULT_RETRY_S = 1.0
"""Default retry delay for a work item that is still pending after it was processed."""

log = structlog.get_logger(__name__)


class WorkItem(Protocol):
    """A pending item of work, with its retry state."""

    progress: RetryState


@dataclass(eq=False, kw_only=True)
class Work[D: WorkItem](ABC):
    """Base class for a job type. Subclasses list pending items in `due` and process them in `do`.

    Override the event methods to follow the chain (see `aggregator/event_dispatcher.py`).
    """

    max_concurrency: ClassVar[float] = float("inf")
    """Maximum number of items in flight."""
    reserved_for_sponsored: ClassVar[int] = 0
    """How many of the `max_concurrency` places only sponsored items may use."""

    turns: LeaderRotation
    name: str = "work"
    """The job's name in logs."""
    stopping: asyncio.Event = field(default_factory=asyncio.Event)
    """An event that is set at shutdown, when the node must stop sending new transactions."""
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)
    """An event that wakes the scheduler. Set it when an item may have become due."""
    repeated: LogRateLimiter = field(default_factory=LogRateLimiter)
    """Suppresses repeated log lines for problems that affect the whole node."""

    # ── Methods for subclasses to override ────────────────────────────────────────────────────────────────

    @abstractmethod
    def pending_items(self) -> Iterable[D]:
        """Return the pending items according to chain state, most urgent first, including those in flight."""

    def earliest_start_time(self, item: D) -> float:
        """Return the event loop time at which this node's turn for the item starts. See
        `LeaderRotation.turn_starts_at`."""
        return item.progress.since

    @abstractmethod
    async def process_item(self, item: D) -> None:
        """Process the item and record the outcome in its `progress`. A ChainError schedules a retry."""

    def on_scheduled(self, item: D) -> None:
        """Do nothing by default. The scheduler calls this hook just before each item starts, in starting order."""

    def fairness_group(self, item: D) -> Hashable:
        """Return the item's fairness group. The group with the fewest items in flight is scheduled first."""
        return None

    def group_concurrency_limit(self, item: D) -> float:
        """Return the concurrency limit of the item's group."""
        return float("inf")

    def is_unsponsored(self, item: D) -> bool:
        """Return True if the item is unsponsored, which gives it the lowest priority."""
        return False

    def log_fields(self, item: D) -> dict[str, object]:
        """Return the fields that identify the item in logs."""
        return {}

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return background coroutines that poll for state that chain events do not provide."""
        return ()

    # ── Chain event hooks ─────────────────────────────────────────────────────────────────────────────────

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Reset all state that was derived from chain events. See `EventSubscriber.reset_from_block`."""

    def add(self, logged: Any) -> None:
        """Apply one chain event."""

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply a batch of events that are older than all known events."""

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events from block `first_removed` onward after a reorg."""

    def on_block(self, head: HeadAdvanced) -> None:
        """Wake the scheduler after a new block."""
        self.wakeup.set()

    # ── Scheduler ─────────────────────────────────────────────────────────────────────────────────────────

    @property
    def now(self) -> float:
        """The event loop's time."""
        return asyncio.get_running_loop().time()

    async def run(self, group: asyncio.TaskGroup) -> None:
        """Process pending items until cancelled.

        Each item runs as a task in `group`, so that its transaction can finish during shutdown. After an unexpected
        exception, the loop restarts. Other job types are not affected.
        """
        await supervise(self.name, partial(self._poll_and_schedule, group))

    async def _poll_and_schedule(self, group: asyncio.TaskGroup) -> None:
        async with asyncio.TaskGroup() as readers:
            for read in self.background_pollers():
                readers.create_task(read)
            await self._schedule_forever(group)

    async def _schedule_forever(self, group: asyncio.TaskGroup) -> None:
        while True:
            self.wakeup.clear()
            chosen, next_at = self._select_ready_items(self.now)
            for item in chosen:
                item.progress.is_in_flight = True
                self.on_scheduled(item)
                group.create_task(self._run_item(item))
            with suppress(TimeoutError):
                async with asyncio.timeout(max(MIN_WAIT_S, min(next_at - self.now, MAX_WAIT_S))):
                    await self.wakeup.wait()

    def _select_ready_items(self, now: float) -> tuple[list[D], float]:
        """Return the items to start now, and the time at which the next waiting item becomes ready."""
        next_at = float("inf")
        in_flight = Counter[Hashable]()
        ready: dict[Hashable, deque[D]] = {}
        for item in self.pending_items():
            if item.progress.is_in_flight:
                in_flight[self.fairness_group(item)] += 1
            elif (at := max(item.progress.next_try, self.earliest_start_time(item))) <= now:
                ready.setdefault((self.is_unsponsored(item), self.fairness_group(item)), deque()).append(item)
            else:
                next_at = min(next_at, at)
        chosen = self._allocate_concurrency(ready, in_flight)
        return chosen, now if len(chosen) == MAX_STARTS_PER_PASS else next_at

    def _allocate_concurrency(self, ready: dict[Any, deque[D]], in_flight: Counter[Hashable]) -> list[D]:
        """Choose which ready items to start now.

        Sponsored items come first, and the fairness groups take turns. No group gets more than half of the free
        capacity.
        """
        free = self.max_concurrency - in_flight.total()
        chosen = list[D]()
        order = [
            (queue_key[0], in_flight[queue_key[1]], number, queue_key)
            for number, queue_key in enumerate(ready)
        ]
        heapify(order)
        while order and len(chosen) < MAX_STARTS_PER_PASS:
            is_unsponsored, _, number, queue_key = heappop(order)
            capacity = free - self.reserved_for_sponsored if is_unsponsored else free
            item = ready[queue_key][0]
            if in_flight[queue_key[1]] >= min(capacity, self.group_concurrency_limit(item)):
                continue
            chosen.append(ready[queue_key].popleft())
            in_flight[queue_key[1]] += 1
            free -= 1
            if ready[queue_key]:
                heappush(order, (is_unsponsored, in_flight[queue_key[1]], number, queue_key))
        return chosen

    async def _run_item(self, item: D) -> None:
        """Run one item and clear its in-flight flag. A failure delays only this item."""
        progress = item.progress
        before = item.progress.next_try
        try:
            await self.process_item(item)
        except ChainError as error:
            self.schedule_retry(item, error)
        except Exception as error:
            log.exception("work failed", kind=self.name, **self.log_fields(item))
            progress.record_local_failure(self.now, type(error).__name__)
        finally:
            progress.is_in_flight = False
            if progress.next_try == before:
                progress.retry_at(self.now + DEFAULT_RETRY_S)
            self.wakeup.set()

    def schedule_retry(self, item: D, error: ChainError) -> None:
        """Schedule a retry after a chain error.

        A revert counts toward the item's limit on attempts, because repeating a reverted call may cost gas.
        """
        before = item.progress.error
        detail = f"{error.reason.summary} {error.detail}".rstrip()
        if isinstance(error, RevertedError):
            item.progress.record_rejection(self.now, detail, is_paid=error.was_mined)
        else:
            item.progress.record_local_failure(self.now, detail, min_backoff_s(error.reason))
        if detail != before:
            self.log_event(item, "is done later", error.reason, error.detail)

    def log_event(self, item: D, event: str, reason: Reason, detail: str, is_bad: bool = False) -> None:
        """Log an event for the item, rate-limiting problems that affect the whole node."""
        is_node_wide = reason in NODE_BLOCKING_REASONS
        if is_node_wide and not self.repeated.count_if_due(reason):
            return
        log_method = log.warning if is_node_wide or is_bad else log.info
        log_method(
            event,
            kind=self.name,
            reason=reason.code,
            detail=detail,
            tries=item.progress.tries,
            **self.log_fields(item),
        )
