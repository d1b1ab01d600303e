"""Reads the events that schedules wait for: those of each schedule by themselves, so that a flood delays no other."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial

from aggregator.leader_rotation import insist
from hourglass.chain.block_time import SETTLED, Span
from hourglass.extensions.schedules.contracts.port import Happened, Overview, Schedules
from hourglass.extensions.schedules.jobs.due_starts import DueStarts
from hourglass.workflow.identifiers import Address, BlockNumber

REPLACEABLE = Span(SETTLED.seconds, 256)
"""An event of an older block is in none that could still be replaced."""
MANY = 100
"""Events that are read again at each look. Where there are more, fewer blocks are."""
MOST_WAITING = 200
"""Events of a schedule that wait to be started. Further ones are read later."""
AT_ONCE = 8
"""Strangers' schedules whose events are read at the same time. Those of the workflows' creators wait for none."""

NextLook = Callable[[object], Awaitable[object]]
"""Waits until there may be something new since the look that it returned before."""


@dataclass(slots=True)
class EventReader:
    """Owned by the event loop."""

    schedules: Schedules
    starts: DueStarts
    next_look: NextLook
    news: asyncio.Event
    """Set when events have happened."""
    block_s: Callable[[], float]
    _watched: dict[Address, Overview] = field(default_factory=dict)
    _followed: set[Address] = field(default_factory=set)
    _changed: asyncio.Event = field(default_factory=asyncio.Event)
    _strangers: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(AT_ONCE))

    def watch(self, schedules: Iterable[Overview]) -> None:
        """Follow the events of these, and of no others."""
        self._watched = {one.schedule: one for one in schedules}
        self._changed.set()

    async def run(self) -> None:
        """Until cancelled."""
        self._followed.clear()
        async with asyncio.TaskGroup() as readers:
            while True:
                self._changed.clear()
                for schedule in self._watched:
                    if schedule not in self._followed:
                        self._followed.add(schedule)
                        readers.create_task(self._follow(schedule))
                await self._changed.wait()

    async def _follow(self, schedule: Address) -> None:
        since: BlockNumber | None = None
        look = await self.next_look(None)
        while (one := self._watched.get(schedule)) is not None:
            assert one.awaits is not None
            if self.starts.waiting(schedule) < MOST_WAITING:
                read = partial(self._read, one, since)
                happened = await insist(read, what="events for schedules", schedule=str(schedule))
                first = happened.first if since is None else since
                if self.starts.take_events(one.awaits, first, happened, asyncio.get_running_loop().time()):
                    self.news.set()
                since = _read_again(happened, self.block_s())
            look = await self.next_look(look)
        self._followed.discard(schedule)

    async def _read(self, one: Overview, since: BlockNumber | None) -> Happened:
        assert one.awaits is not None
        async with nullcontext() if one.is_own else self._strangers:
            return await self.schedules.happened((one.awaits,), since)


def _read_again(happened: Happened, block_s: float) -> BlockNumber:
    """From this block on, since a reorg may have replaced it."""
    first = max(0, happened.through - REPLACEABLE.blocks(block_s))
    if len(happened.occurrences) > MANY:
        first = max(first, happened.occurrences[-MANY].at + 1)
    return BlockNumber(first)
