"""Reads each block's events once and dispatches them to all jobs.

    blocks ─▶ AllEvents (the events of every contract) ─▶ EventDispatcher ─▶ each EventSubscriber

This module handles reorgs, confirmations, backfill, and events that an endpoint has omitted. No cursor is stored: the
dispatcher starts near the head block and backfills older events concurrently (`hourglass/chain/events/past_events.py`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any, Protocol

import structlog

from aggregator.read_retries import retry_forever
from hourglass.chain.events.past_events import FIRST_BLOCKS, AllEvents, BackfillBatch, watch_with_backfill
from hourglass.chain.events.watcher import HeadAdvanced, Reorged
from hourglass.chain.reading.scan_cache import forget_scans
from hourglass.workflow.execution.history import RewindError
from hourglass.workflow.execution.state import IllegalTransitionError
from hourglass.workflow.identifiers import BlockNumber

MIN_RESYNC_INTERVAL_S = 600.0
"""Minimum seconds between two rereads of the chain's history. A reread recovers events that an endpoint omitted."""

log = structlog.get_logger(__name__)


class EventSubscriber(Protocol):
    """A subscriber to chain events.

    Its methods raise IllegalTransitionError for an event that contradicts the history, which can happen if an endpoint
    mixes two forks.
    """

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Discard all state. The dispatcher then sends events from block `first` onward, and backfills older events
        later.
        """
        ...

    def add(self, logged: Any) -> None:
        """Apply the next event, from any contract, in chain order."""
        ...

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply a batch of older events. The batch ends directly before the oldest known event."""
        ...

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events from block `first_removed` onward. Raises RewindError if the reorg is too deep."""
        ...

    def on_block(self, head: HeadAdvanced) -> None:
        """Handle a new head block, after all events up to that block have been dispatched."""
        ...


@dataclass(slots=True)
class EventDispatcher:
    """Follows one chain and dispatches its events to subscribers."""

    events: AllEvents
    first_block: Callable[[], Awaitable[BlockNumber]]
    """Returns the earliest block that can contain relevant events. Raises ChainError."""
    poll_interval_s: float
    confirmations: int = 0
    subscribers: Sequence[EventSubscriber] = ()
    head: HeadAdvanced | None = None
    """The latest block whose events have been dispatched."""
    _failed: list[EventSubscriber] = field(default_factory=list)
    """Subscribers that raised an exception. They receive no events until the history is reread."""
    _needs_resync: bool = False
    _next_resync_at: float = 0.0

    def request_resync(self) -> None:
        """Request a reread of the whole history because events are missing. Rereads are rate-limited."""
        self._needs_resync = True

    async def run(self) -> None:
        """Dispatch events until cancelled, restarting after a deep reorg or an inconsistent history."""
        while True:
            try:
                await self._follow_chain()
                log.warning("an endpoint has left out events; the chain's history is read again")
            except RewindError as error:
                detail = str(error)
                log.warning(
                    "blocks were replaced from before what is known; the chain is read again", detail=detail
                )
            except IllegalTransitionError as error:
                log.error("the chain's history does not fit together; it is read again", detail=str(error))
            forget_scans(self.events.chain)
            await asyncio.sleep(self.poll_interval_s)

    async def _follow_chain(self) -> None:
        """Dispatch events, and return when the history must be reread."""
        earliest = await retry_forever(self.first_block, what="the first block")
        newest = (await retry_forever(self.events.head, what="the newest block")).number - self.confirmations
        first = BlockNumber(max(earliest, newest - FIRST_BLOCKS))
        self._failed.clear()
        for follower in self.subscribers:
            await follower.reset_from_block(first)
        following = watch_with_backfill(
            self.events,
            first,
            earliest,
            self.poll_interval_s,
            self.confirmations,
            self.events.chain.head_notifier,
        )
        clock = asyncio.get_running_loop().time
        async with aclosing(following) as events:
            async for event in events:
                if isinstance(event, HeadAdvanced):
                    self.head = event
                elif isinstance(event, Reorged):
                    log.warning("blocks were replaced", first_removed=event.first_removed)
                for follower in self.subscribers:
                    self._dispatch(follower, event)
                if (self._needs_resync or self._failed) and clock() >= self._next_resync_at:
                    self._needs_resync = False
                    self._next_resync_at = clock() + MIN_RESYNC_INTERVAL_S
                    return

    def _dispatch(self, follower: EventSubscriber, event: Any) -> None:
        """Dispatch one event to a subscriber, isolating the other subscribers from its failures."""
        if follower in self._failed:
            return
        try:
            match event:
                case HeadAdvanced():
                    follower.on_block(event)
                case Reorged(first_removed):
                    follower.rewind(first_removed)
                case BackfillBatch():
                    follower.add_backfilled(event)
                case _:
                    follower.add(event)
        except RewindError, IllegalTransitionError:
            raise
        except Exception:
            log.exception("a kind of work can't follow the chain's events", follower=type(follower).__name__)
            self._failed.append(follower)
