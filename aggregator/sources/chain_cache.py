"""A read-through cache for chain data, for callers that can wait only briefly."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError

MAX_CACHED = 16_384
MAX_IN_FLIGHT = 256
"""Maximum reads in flight, so that requests do not pile up at an unresponsive endpoint."""


@dataclass(slots=True)
class ChainCache[Key, Value]:
    """A bounded read-through cache for one kind of chain data. Concurrent reads of a key are coalesced."""

    read: Callable[[Key], Awaitable[Value | None]]
    """Reads one value, returning None if it does not exist. Raises ChainError."""
    _values: BoundedCache[Key, Value] = field(default_factory=lambda: BoundedCache(MAX_CACHED))
    _in_flight: dict[Key, asyncio.Task[None]] = field(default_factory=dict)

    async def look_up(self, keys: Iterable[Key], timeout_s: float) -> Mapping[Key, Value]:
        """Return the values that are cached or can be read within `timeout_s`.

        Slower reads continue in the background, and their values are cached for the next call.
        """
        wanted = dict.fromkeys(keys)
        self.prefetch(wanted)
        waited_for = [self._in_flight[key] for key in wanted if key in self._in_flight]
        if waited_for:
            # Do not cancel on timeout, or a slow endpoint would never fill the cache.
            await asyncio.wait(waited_for, timeout=timeout_s)
        return {key: self._values[key] for key in wanted if key in self._values}

    def prefetch(self, keys: Iterable[Key]) -> None:
        """Start background reads for the keys that are neither cached nor in flight."""
        for key in keys:
            is_missing = key not in self._values and key not in self._in_flight
            if is_missing and len(self._in_flight) < MAX_IN_FLIGHT:
                self._in_flight[key] = asyncio.create_task(self._read(key), name="lookup")

    def peek(self, key: Key | None) -> Value | None:
        """Return the cached value, or None without reading the chain."""
        return None if key is None else self._values.get(key)

    def put(self, key: Key, value: Value) -> None:
        """Cache a value that was obtained elsewhere."""
        self._values[key] = value

    def invalidate(self, is_gone: Callable[[Key], bool]) -> None:
        """Remove the matching keys from the cache after a reorg. Reads in progress for these keys are discarded too."""
        for gone in [key for key in self._values if is_gone(key)]:
            del self._values[gone]
        self._in_flight = {key: task for key, task in self._in_flight.items() if not is_gone(key)}

    async def _read(self, key: Key) -> None:
        value: Value | None = None
        try:
            value = await self.read(key)
        except ChainError:
            pass  # The next lookup retries.
        finally:
            is_wanted = self._in_flight.get(key) is asyncio.current_task()
            if is_wanted:
                del self._in_flight[key]
        if value is not None and is_wanted:
            self.put(key, value)
