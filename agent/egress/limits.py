"""Limits the number, concurrency and rate of one author's requests."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from hourglass.errors import RefusedError
from hourglass.reasons import Reason

MAX_PENDING = 512
MAX_PENDING_BYTES = 32 * 1024 * 1024


class RequestLimits:
    """A bounded queue in front of a concurrency limit and a token bucket."""

    def __init__(self, max_concurrent: int, per_second: float) -> None:
        self._slots = asyncio.Semaphore(max_concurrent)
        self._bucket = asyncio.Lock()
        self._interval_s = 1 / per_second
        self._burst_s = max(0.0, 1 - self._interval_s)
        self._next_at = float("-inf")
        self._pending = self._pending_bytes = 0

    @contextmanager
    def pending(self, size: int) -> Iterator[None]:
        """Count a request until it ends. Raises RefusedError if too many are waiting or in flight."""
        if self._pending >= MAX_PENDING or self._pending_bytes + size > MAX_PENDING_BYTES:
            raise RefusedError(
                Reason.HTTP_LIMIT_EXCEEDED,
                f"The author has {self._pending} unfinished requests of {self._pending_bytes:,} bytes; the limits "
                f"are {MAX_PENDING} requests and {MAX_PENDING_BYTES:,} bytes.",
            )
        self._pending += 1
        self._pending_bytes += size
        try:
            yield
        finally:
            self._pending -= 1
            self._pending_bytes -= size

    @asynccontextmanager
    async def slot(self) -> AsyncIterator[None]:
        """Wait until a request may be sent, and count it as in flight."""
        clock = asyncio.get_running_loop().time
        async with self._slots:
            async with self._bucket:
                if (wait_s := self._next_at - self._burst_s - clock()) > 0:
                    await asyncio.sleep(wait_s)
                self._next_at = max(self._next_at, clock()) + self._interval_s
            yield
