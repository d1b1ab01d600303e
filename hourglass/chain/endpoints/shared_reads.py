"""Request coalescing and short-lived caching for chain reads.

When an operator set gets a new operator table, every starting phase and task needs the table at once. Reading it from
EigenLayer's contracts takes one request per operator, so separate reads would exceed the endpoint's rate limit and all
fail.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable
from dataclasses import dataclass, field

from hourglass.chain.loop_time import loop_time


@dataclass(slots=True)
class _InFlightRead[T]:
    fetch: Callable[[], Awaitable[T]]
    has_begun: bool = False
    waiters: int = 0
    task: asyncio.Task[T] = field(init=False)

    def __post_init__(self) -> None:
        self.task = asyncio.create_task(self._run())

    async def _run(self) -> T:
        self.has_begun = True
        return await self.fetch()


@dataclass(slots=True)
class CoalescedReads[K: Hashable, T]:
    """Coalesces concurrent reads with the same key. Nothing is cached, so a later caller starts a new read."""

    requires_fresh: bool = False
    """If True, a caller never joins a read that has already started, so the result is never older than the call. Use
    this for values that the caller's own actions can change, such as the head block.
    """
    _in_flight: dict[K, _InFlightRead[T]] = field(default_factory=dict)

    async def read(self, key: K, read: Callable[[], Awaitable[T]]) -> T:
        """Join the in-flight read for this key, or start one. If the read fails, every caller gets the exception.

        The read is cancelled only when all its callers have been cancelled.
        """
        reading = self._in_flight.get(key)
        if reading is None or (self.requires_fresh and reading.has_begun):
            reading = self._in_flight[key] = _InFlightRead(read)
        reading.waiters += 1
        try:
            return await asyncio.shield(reading.task)
        finally:
            reading.waiters -= 1
            if reading.task.done() or not reading.waiters:
                reading.task.cancel()
                if self._in_flight.get(key) is reading:
                    del self._in_flight[key]


@dataclass(slots=True)
class CachedRead[T]:
    """Caches the result of a read for `lasts_s` seconds."""

    fetch: Callable[[], Awaitable[T]]
    lasts_s: float
    _cached: tuple[T, float] | None = None
    """The cached result and the event loop time at which it expires."""
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def cached_value(self) -> T | None:
        """The cached result, or None if there is none or it has expired."""
        if self._cached is None or loop_time() >= self._cached[1]:
            return None
        return self._cached[0]

    async def read(self) -> T:
        """Return the cached result, or fetch a new one. Exceptions propagate and are not cached."""
        async with self._lock:
            if self._cached is not None and loop_time() < self._cached[1]:
                return self._cached[0]
            result = await self.fetch()
            self._cached = result, loop_time() + self.lasts_s
            return result

    def invalidate(self) -> None:
        """Clear the cached result, so that the next read fetches a new one."""
        self._cached = None


async def gather_or_cancel[T](reads: Iterable[Awaitable[T]]) -> list[T]:
    """Run the reads concurrently and return all results.

    If one read raises an exception, the other reads are cancelled, so that they do not slow down a retry.
    `asyncio.gather` would leave them running.
    """
    reads = list(reads)
    if len(reads) == 1:
        return [await reads[0]]
    tasks = [asyncio.ensure_future(read) for read in reads]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
