"""Polls each watched event schedule for its events, the old ones included."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial

from aggregator.extensions.schedules.jobs.due_starts import DueStarts
from aggregator.read_retries import retry_forever
from hourglass.chain.block_time import SETTLED_SPAN, BlockSpan
from hourglass.extensions.schedules.contracts.port import (
    EventScan,
    LongEvent,
    ScheduleOverview,
    Schedules,
)
from hourglass.workflow.identifiers import Address, BlockNumber

REORG_WINDOW = BlockSpan(SETTLED_SPAN.seconds, 256)
"""How far back each poll scans blocks again, in case a reorg has replaced them."""
MAX_RESCANNED_EVENTS = 100
"""Maximum number of events that each poll reads again. If there are more, the rescanned block range shrinks."""
MAX_WAITING_EVENTS = 200
"""Polling for a schedule pauses while this many of its events are waiting to be started."""
MAX_WAITING_OLD_EVENTS = MAX_WAITING_EVENTS // 2
"""The same limit for the search for old events, which thus leaves room for new ones."""
ROOM_POLL_S = 5.0
THIRD_PARTY_CONCURRENCY = 8
"""Maximum number of third-party schedules that are scanned for events at the same time.

The limit does not apply to a schedule that belongs to its workflow's creator.
"""

WaitForChange = Callable[[object], Awaitable[object]]
"""A function that waits for a new block or a refresh of the schedule list.

The function returns a marker of the current state. Pass that marker to the next call to wait for the next change.
"""


@dataclass(slots=True)
class EventReader:
    """Runs one polling task per watched event schedule. Must only be used from the event loop.

    A schedule with very many events therefore does not delay the others.
    """

    schedules: Schedules
    starts: DueStarts
    wait_for_change: WaitForChange
    wakeup: asyncio.Event
    """An `asyncio.Event` that wakes the job that starts executions. It is set when a poll finds trigger events."""
    block_s: Callable[[], float]
    on_long_events: Callable[[ScheduleOverview, Sequence[LongEvent]], None]
    """Receives the events that are too long to start, at most once per poll. Overlapping scans repeat none."""
    acts_for_creator: Callable[[ScheduleOverview], Awaitable[bool]]
    _resyncs: int = 0
    _watched: dict[Address, ScheduleOverview] = field(default_factory=dict)
    _followed: set[Address] = field(default_factory=set)
    _changed: asyncio.Event = field(default_factory=asyncio.Event)
    _third_party_limit: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(THIRD_PARTY_CONCURRENCY)
    )

    def watch(self, schedules: Iterable[ScheduleOverview]) -> None:
        """Replace the set of watched schedules."""
        self._watched = {overview.schedule: overview for overview in schedules}
        self._changed.set()

    def is_watched(self, schedule: Address) -> bool:
        """Return True if this node starts the schedule's events."""
        return schedule in self._watched

    def catch_up_again(self) -> None:
        """Look for old events again, because the node may have missed the end of their executions."""
        self._resyncs += 1

    async def run(self) -> None:
        """Start a polling task for each newly watched schedule. Runs until cancelled."""
        self._followed.clear()
        async with asyncio.TaskGroup() as readers:
            while True:
                self._changed.clear()
                for schedule in self._watched:
                    if schedule not in self._followed:
                        self._followed.add(schedule)
                        readers.create_task(self._poll_schedule_events(schedule))
                await self._changed.wait()

    async def _poll_schedule_events(self, schedule: Address) -> None:
        async with asyncio.TaskGroup() as group:
            catch_up = await self._follow_new_events(schedule, group)
            if catch_up is not None:
                catch_up.cancel()
        self._followed.discard(schedule)
        self._changed.set()

    async def _follow_new_events(
        self, schedule: Address, group: asyncio.TaskGroup
    ) -> asyncio.Task[None] | None:
        """Poll while the schedule is watched. Return the task that looks for its old events beside that."""
        since: BlockNumber | None = None
        reported: LongEvent | None = None
        catch_up: asyncio.Task[None] | None = None
        resyncs = self._resyncs
        poll_token = await self.wait_for_change(None)
        while (overview := self._watched.get(schedule)) is not None:
            assert overview.awaits is not None
            if self.starts.count_unstarted(schedule) < MAX_WAITING_EVENTS:
                read = partial(self._scan_events, overview, since)
                happened = await retry_forever(read, what="events for schedules", schedule=str(schedule))
                first = happened.first if since is None else since
                if self.starts.merge_events(
                    overview.awaits, first, happened, asyncio.get_running_loop().time()
                ):
                    self.wakeup.set()
                if unreported := [
                    long_event for long_event in happened.long_events if not reported or long_event > reported
                ]:
                    self.on_long_events(overview, unreported)
                    reported = unreported[-1]
                if catch_up is None or (catch_up.done() and resyncs != self._resyncs):
                    resyncs = self._resyncs
                    track = partial(self._track_old_events, overview, first)
                    catch_up = group.create_task(
                        retry_forever(track, what="old events", schedule=str(schedule))
                    )
                since = _next_scan_start(happened, self.block_s())
            poll_token = await self.wait_for_change(poll_token)
        return catch_up

    async def _track_old_events(self, overview: ScheduleOverview, before: BlockNumber) -> None:
        # Anyone can create a schedule, and a month of a busy contract's logs costs thousands of requests.
        assert overview.awaits is not None
        if not await self.acts_for_creator(overview):
            return
        async for occurrence in self.schedules.scan_past_events(overview.awaits, before):
            while self.starts.count_unstarted(overview.schedule) >= MAX_WAITING_OLD_EVENTS:
                await asyncio.sleep(ROOM_POLL_S)
            self.starts.track_event(occurrence, asyncio.get_running_loop().time())
            self.wakeup.set()

    async def _scan_events(self, overview: ScheduleOverview, since: BlockNumber | None) -> EventScan:
        assert overview.awaits is not None
        async with nullcontext() if overview.is_creator_owned else self._third_party_limit:
            return await self.schedules.scan_events((overview.awaits,), since)


def _next_scan_start(happened: EventScan, block_s: float) -> BlockNumber:
    """Return the first block of the next scan. It overlaps the last scan, because a reorg may have replaced blocks."""
    first = max(0, happened.through - REORG_WINDOW.to_blocks(block_s))
    if len(happened.occurrences) > MAX_RESCANNED_EVENTS:
        first = max(first, happened.occurrences[-MAX_RESCANNED_EVENTS].at + 1)
    return BlockNumber(first)
