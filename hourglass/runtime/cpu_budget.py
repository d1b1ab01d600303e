"""Limits the share of the event loop that work for one untrusted party takes.

A thread would not help, because parsing and searching hold the GIL. The work runs in short steps instead, and pauses
between them.
"""

import asyncio
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from functools import cached_property

type Steps[T] = Generator[None, None, T]
"""A generator that does CPU work in short steps. It yields wherever it may be paused, and returns the result."""

DEFAULT_SHARE = 0.2
BURST_S = 0.02
"""The CPU time that may be used without a pause."""
TURN_S = 0.001
OVERHEAD_S = 50e-6
"""CPU seconds added to the measured cost of each step of work. They cover system calls and scheduling, which are not
measured.
"""


class CpuBudget:
    """A token bucket of CPU time. Waiting work takes turns, one per iteration of the event loop.

    Args:
        share: The sustained fraction of one core. 1 means no limit.
        cpu_clock: Returns the thread's CPU time in seconds.
    """

    def __init__(
        self, share: float = DEFAULT_SHARE, cpu_clock: Callable[[], float] = time.thread_time
    ) -> None:
        self._share = share
        self._cpu_clock = cpu_clock
        self._repaid_at = float("-inf")
        self._queue = asyncio.Lock()
        self.measured_s = 0.0
        """The total that `charging` has measured. An enclosing measurement subtracts it, so nothing counts twice."""

    @cached_property
    def _now(self) -> Callable[[], float]:
        # Looking up the running loop costs a system call, and every message from a handler is charged.
        return asyncio.get_running_loop().time

    @property
    def wait_s(self) -> float:
        """The time until more work may run."""
        if self._share >= 1:
            return 0.0
        return max(0.0, self._repaid_at - BURST_S / self._share - self._now())

    async def turn(self) -> None:
        """Let other tasks run, and wait until the budget allows more work."""
        async with self._queue:
            await asyncio.sleep(self.wait_s)

    def charge(self, seconds: float) -> None:
        """Subtract CPU time from the budget. A negative time is a refund, which cannot be saved beyond the burst."""
        self._repaid_at = max(self._repaid_at, self._now()) + seconds / self._share

    @contextmanager
    def charging(self) -> Iterator[None]:
        """Measure the CPU time of the `with` block and subtract it from the budget. The block must not await."""
        now = self._now()
        started = self._cpu_clock()
        try:
            yield
        finally:
            used_s = self._cpu_clock() - started + OVERHEAD_S
            self.measured_s += used_s
            self._repaid_at = max(self._repaid_at, now) + used_s / self._share

    async def run[T](self, steps: Steps[T]) -> T:
        """Run the steps within the budget and return their result. Cancellation ends the work."""
        while True:
            await self.turn()
            with self.charging():
                ends = self._cpu_clock() + TURN_S
                try:
                    next(steps)
                    # Without a limit, the number of turns does not depend on the machine, so simulations repeat.
                    while self._share >= 1 or self._cpu_clock() < ends:
                        next(steps)
                except StopIteration as done:
                    result: T = done.value
                    return result
