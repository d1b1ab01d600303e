"""Shares a limited resource between authors, so that a busy author cannot starve another."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager


class SharedSlots:
    """A pool of concurrency slots that authors share fairly.

    An author gets another slot only if the free slots outnumber the slots that the author holds. One author therefore
    gets at most half of the pool. A released slot goes to the waiting author that holds the fewest.
    """

    def __init__(self, size: int) -> None:
        self._free = size
        self._held = Counter[Hashable]()
        self._waiting: dict[asyncio.Event, Hashable] = {}

    @asynccontextmanager
    async def slot(self, author: Hashable) -> AsyncIterator[None]:
        """Wait for a slot, and hold it for the duration of the context."""
        granted = asyncio.Event()
        self._waiting[granted] = author
        try:
            self._grant()
            await granted.wait()
            yield
        finally:
            if granted.is_set():
                self._free += 1
                self._held -= Counter([author])
                self._grant()
            else:
                del self._waiting[granted]

    def _grant(self) -> None:
        while self._waiting:
            granted, author = min(self._waiting.items(), key=lambda waiter: self._held[waiter[1]])
            if self._held[author] >= self._free:
                return
            del self._waiting[granted]
            self._free -= 1
            self._held[author] += 1
            granted.set()
