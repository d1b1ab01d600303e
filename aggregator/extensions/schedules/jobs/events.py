"""Polls for the events that trigger schedules.

Each schedule has its own polling task, so a schedule with very many events does not delay the others.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial

from aggregator.extensions.schedules.jobs.due_starts import DueStarts
from aggregator.leader_rotation import retry_forever
from hourglass.chain.block_time import SETTLED_SPAN, BlockSpan
from hourglass.extensions.schedules.contracts.port import EventScan, ScheduleOverview, Schedules
from hourglass.workflow.identifiers import Address, BlockNumber

REORG_WINDOW = BlockSpan(SETTLED_SPAN.seconds, 256)
"""How far back each poll scans blocks again, in case a reorg has replaced them."""
MAX_RESCANNED_EVENTS = 100
"""Maximum number of events that each poll reads again. If there are more, the rescanned block range shrinks."""
MAX_WAITING_EVENTS = 200
"""Polling for a schedule pauses while this many of its events are waiting to be started."""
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
    """Runs one polling task per watched event schedule. Must only be used from the event loop."""

    schedules: Schedules
    starts: DueStarts
    wait_for_change: WaitForChange
    wakeup: asyncio.Event
    """An `asyncio.Event` that wakes the job that starts executions. It is set when a poll finds trigger events."""
    block_s: Callable[[], float]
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
        since: BlockNumber | None = None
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
                since = _next_scan_start(happened, self.block_s())
            poll_token = await self.wait_for_change(poll_token)
        self._followed.discard(schedule)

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
