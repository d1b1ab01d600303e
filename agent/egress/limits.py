"""Limits the concurrency and rate of one author's requests."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


class RequestLimits:
    """Limits the number of concurrent HTTP requests and the request rate. `CallServer` limits how many requests can
    wait.
    """

    def __init__(self, max_concurrent: int, per_second: float) -> None:
        self._slots = asyncio.Semaphore(max_concurrent)
        self._bucket = asyncio.Lock()
        self._interval_s = 1 / per_second
        self._burst_s = max(0.0, 1 - self._interval_s)
        self._next_at = float("-inf")

    @asynccontextmanager
    async def slot(self) -> AsyncIterator[None]:
        """Wait until a request may be sent, and count it as in flight."""
        async with self._slots:
            await self.count()
            yield

    async def count(self) -> None:
        """Wait until the rate allows another request, and count it."""
        clock = asyncio.get_running_loop().time
        async with self._bucket:
            if (wait_s := self._next_at - self._burst_s - clock()) > 0:
                await asyncio.sleep(wait_s)
            self._next_at = max(self._next_at, clock()) + self._interval_s
