"""Mines a life's blocks, and skips its quiet stretches."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from hourglass.chain.loop_time import loop_time
from hourglass.testing.life.chain.ledger import Ledger
from hourglass.testing.life.history import History
from hourglass.testing.life.quiet import Situation, count_skippable_blocks
from hourglass.testing.life.units import BLOCK_S
from hourglass.testing.virtual_time import VirtualTimeLoop

DECIDE_AT_S = 9
"""The second of a slot at which a skip is decided. Nodes have answered the slot's block by then."""
TIMER_GRACE_S = 2
"""The time that a request in flight keeps across a skip."""
SAME_MOMENT_S = 0.001


async def _find_no_timers() -> Sequence[float]:
    return ()


@dataclass(slots=True)
class Clock:
    """The time of a life. Whatever sleeps for more than a block must do that here, or a skip may pass it."""

    ledger: Ledger
    announce_skip: Callable[[int], None]
    """Receives the seconds of each skip, before the clocks advance."""
    history: History | None = None
    """None until the contracts are deployed. Nothing is skipped before that."""
    find_timers: Callable[[], Awaitable[Sequence[float]]] = _find_no_timers
    """Returns the times at which the project's timers are due."""
    skipped_s: int = 0
    destinations: list[Ledger] = field(default_factory=list)
    """Further chains, whose heads have the same number and time as that of `ledger`."""
    _woke_at: float = 0.0
    _changed_at: float = 0.0
    _moments: list[float] = field(default_factory=list)
    _awaiting: list[Callable[[], float]] = field(default_factory=list)
    _next_block: asyncio.Event = field(default_factory=asyncio.Event)

    def note_change(self) -> None:
        """Keep the nodes awake for a while, because they may have to react."""
        self._changed_at = loop_time()

    async def until(self, time: float) -> None:
        """Sleep until a time. Nodes have caught up by then."""
        self._moments.append(time)
        try:
            await asyncio.sleep(time - loop_time())
        finally:
            self._moments.remove(time)
        self.note_change()

    async def sleep(self, seconds: float) -> None:
        """Sleep as `until` does."""
        await self.until(loop_time() + seconds)

    async def catch_up(self) -> None:
        """Return once the block that is due at this very moment, if any, has been mined."""
        if BLOCK_S * (self.ledger.blocks.head + 1) <= loop_time() + SAME_MOMENT_S:
            await self.wait_for_block()

    async def wait_for_block(self) -> None:
        """Return after the next block that is not skipped."""
        await self._next_block.wait()

    @contextmanager
    def awaiting(self, awake_from: Callable[[], float]) -> Iterator[None]:
        """Mark a wait for an effect of the service. From the time that `awake_from` returns, nothing is skipped."""
        self._awaiting.append(awake_from)
        try:
            yield
        finally:
            self._awaiting.remove(awake_from)

    async def run(self) -> None:
        """Mine a block in each slot, until cancelled."""
        while True:
            await asyncio.sleep(BLOCK_S * (self.ledger.blocks.head + 1) - loop_time())
            number = self.ledger.mine()
            if number is not None:
                self.note_change()
                if self.history is not None:
                    self.history.record_block(number)
            for destination in self.destinations:
                if destination.mine() is not None:
                    self.note_change()
            mined = self._next_block
            self._next_block = asyncio.Event()
            mined.set()
            await asyncio.sleep(DECIDE_AT_S)
            # The timers need reads, and can only shorten a skip.
            if self._count_skippable(()) and (blocks := self._count_skippable(await self.find_timers())):
                self._skip(blocks)

    def _count_skippable(self, timers: Sequence[float]) -> int:
        now = loop_time()
        awake_from = [read() for read in self._awaiting]
        is_idle = all(ledger.is_idle for ledger in (self.ledger, *self.destinations))
        if self.history is None or not is_idle or any(time <= now for time in awake_from):
            return 0
        moments = [*self._moments, *awake_from, *timers]
        running = self.history.running
        return count_skippable_blocks(
            Situation(now, self._woke_at, self._changed_at, moments, running, is_awaited=bool(awake_from))
        )

    def _skip(self, blocks: int) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualTimeLoop)
        self.announce_skip(blocks * BLOCK_S)
        for ledger in (self.ledger, *self.destinations):
            ledger.skip(blocks)
        loop.skip(blocks * BLOCK_S, TIMER_GRACE_S)
        self._woke_at = loop_time()
        self.skipped_s += blocks * BLOCK_S
