"""Limits the bytes and CPU time spent on preparing one untrusted party's code, whether or not that work succeeds."""

import asyncio
import threading
import time
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Any, TypeVar

T = TypeVar("T")

BYTES_PER_S, BURST_BYTES = 512 * 1024, 32 * 1024 * 1024
CPU_SHARE, BURST_CPU_S = 0.25, 2.0


class Work:
    """Runs blocking functions in threads, without a limit. The default threads are those of `asyncio.to_thread`."""

    def __init__(self, threads: Executor | None = None) -> None:
        self._threads = threads

    async def admit(self, size: int = 0) -> None:
        """Wait until more work may begin, and count `size` downloaded bytes."""

    def submit(self, function: Callable[..., T], *arguments: Any) -> "asyncio.Future[T]":
        """Start the function without waiting for admission, as cleanup must."""
        return asyncio.get_running_loop().run_in_executor(self._threads, function, *arguments)

    async def run(self, function: Callable[..., T], *arguments: Any) -> T:
        """Wait for admission, then run the function in a thread."""
        await self.admit()
        return await self.submit(function, *arguments)


class WorkBudget(Work):
    """Limits work with two token buckets, for bytes and CPU time. A step that has begun may overdraw them."""

    def __init__(self, threads: Executor, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(threads)
        self._clock = clock
        self._bytes_full_at = self._cpu_full_at = float("-inf")
        self._lock = threading.Lock()

    def wait_s(self, reserve: float = 0.0) -> float:
        """Return the time until both buckets hold the fraction `reserve` of their capacity."""
        bytes_at = self._bytes_full_at - (1 - reserve) * BURST_BYTES / BYTES_PER_S
        cpu_at = self._cpu_full_at - (1 - reserve) * BURST_CPU_S / CPU_SHARE
        return max(0.0, max(bytes_at, cpu_at) - self._clock())

    def charge(self, size: int = 0, cpu_s: float = 0.0) -> None:
        """Subtract bytes and CPU seconds. May be called from any thread."""
        with self._lock:
            now = self._clock()
            self._bytes_full_at = max(self._bytes_full_at, now) + size / BYTES_PER_S
            self._cpu_full_at = max(self._cpu_full_at, now) + cpu_s / CPU_SHARE

    async def admit(self, size: int = 0) -> None:
        """Wait until neither bucket is overdrawn, and subtract `size` bytes."""
        while wait_s := self.wait_s():
            await asyncio.sleep(wait_s)
        self.charge(size)

    def submit(self, function: Callable[..., T], *arguments: Any) -> "asyncio.Future[T]":
        """Start the function at once, and subtract its CPU time when it returns or raises."""

        def measured() -> T:
            started = time.thread_time()
            try:
                return function(*arguments)
            finally:
                self.charge(cpu_s=time.thread_time() - started)

        return super().submit(measured)
