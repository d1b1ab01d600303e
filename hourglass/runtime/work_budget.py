"""Limits the bytes and CPU time spent on preparing one untrusted party's code, whether or not that work succeeds."""

import asyncio
import threading
import time
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Any

from hourglass.runtime.token_bucket import TokenBucket

BYTES_PER_S = 512 * 1024
BURST_BYTES = 32 * 1024 * 1024
CPU_SHARE = 0.25
BURST_CPU_S = 2.0


class Work:
    """Runs blocking functions in threads, without a limit. The default threads are those of `asyncio.to_thread`."""

    def __init__(self, threads: Executor | None = None) -> None:
        self._threads = threads

    async def admit(self, size: int = 0) -> None:
        """Wait until more work may begin, and count `size` downloaded bytes."""

    def submit[T](self, function: Callable[..., T], *arguments: Any) -> asyncio.Future[T]:
        """Start the function without waiting for admission, as cleanup must."""
        return asyncio.get_running_loop().run_in_executor(self._threads, function, *arguments)

    async def run[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Wait for admission, then run the function in a thread."""
        await self.admit()
        return await self.submit(function, *arguments)


class WorkBudget(Work):
    """Limits work with two token buckets, for bytes and CPU time. A step that has begun may overdraw them."""

    def __init__(self, threads: Executor, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(threads)
        self._bytes = TokenBucket(BYTES_PER_S, BURST_BYTES, clock)
        self._cpu = TokenBucket(CPU_SHARE, BURST_CPU_S, clock)
        self._lock = threading.Lock()

    def wait_s(self, reserve: float = 0.0) -> float:
        """Return the time until both buckets hold the fraction `reserve` of their capacity."""
        return max(self._bytes.time_until(reserve), self._cpu.time_until(reserve))

    def charge(self, size: int = 0, cpu_s: float = 0.0) -> None:
        """Subtract bytes and CPU seconds. May be called from any thread."""
        with self._lock:
            self._bytes.spend(size)
            self._cpu.spend(cpu_s)

    async def admit(self, size: int = 0) -> None:
        """Wait until neither bucket is overdrawn, and subtract `size` bytes."""
        while wait_s := self.wait_s():
            await asyncio.sleep(wait_s)
        self.charge(size)

    def submit[T](self, function: Callable[..., T], *arguments: Any) -> asyncio.Future[T]:
        """Start the function at once, and subtract its CPU time when it returns or raises."""

        def measured() -> T:
            started = time.thread_time()
            try:
                return function(*arguments)
            finally:
                self.charge(cpu_s=time.thread_time() - started)

        return super().submit(measured)
