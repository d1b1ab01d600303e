"""Measures event loop lag, which delays all of a node's work, and lets long computations yield to other tasks."""

import asyncio
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TypeVar

INTERVAL_S = 0.05
"""Sampling interval. A stall can be underestimated by up to this amount."""
WINDOW_S = 60.0
"""Length of a measurement window, in seconds.

The longest stall stays in the metric for at least one window, so that a Prometheus server that scrapes once a minute
sees it.
"""


@dataclass(slots=True)
class EventLoopLag:
    """Tracks the longest recent delay of the event loop."""

    _current_max: float | None = None
    """The maximum lag in the current window."""
    _previous_max: float = 0.0
    """The maximum lag in the previous window."""
    _window_end: float = 0.0

    @property
    def max_lag_s(self) -> float | None:
        """The maximum lag in the last one to two minutes, or None if measurement has not started."""
        return None if self._current_max is None else max(self._previous_max, self._current_max)

    def record(self, lag_s: float, now: float) -> None:
        """Record a lag sample."""
        if now >= self._window_end:
            self._previous_max, self._current_max, self._window_end = (
                self._current_max or 0.0,
                0.0,
                now + WINDOW_S,
            )
        self._current_max = max(self._current_max or 0.0, lag_s)

    @contextmanager
    def measure_lag(self) -> Iterator[None]:
        """Measure event loop lag for the duration of the context."""
        self.record(0.0, time.monotonic())
        task = asyncio.create_task(self._measure(), name="event loop lag")
        try:
            yield
        finally:
            task.cancel()

    async def _measure(self) -> None:
        while True:
            # Do not use the loop's clock, because uvloop's clock does not advance while a task runs.
            due = time.monotonic() + INTERVAL_S
            await asyncio.sleep(INTERVAL_S)
            now = time.monotonic()
            self.record(max(0.0, now - due), now)


T = TypeVar("T")

MIN_SLICE_S = 0.002
"""Minimum CPU time between yields. Each yield costs about 0.05 ms."""


@dataclass(slots=True)
class LoopThrottle:
    """Limits a long computation to about half of the event loop's time."""

    _slice_start: float = field(default_factory=time.thread_time)

    async def pause(self) -> None:
        """Pause the computation for as long as it has run since the previous pause.

        Does nothing until the computation has run for `MIN_SLICE_S`.
        """
        elapsed_s = time.thread_time() - self._slice_start
        if elapsed_s >= MIN_SLICE_S:
            await asyncio.sleep(elapsed_s)
            self._slice_start = time.thread_time()

    async def collect(self, items: Iterable[T]) -> list[T]:
        """Collect a lazily computed iterable into a list, yielding to other tasks between items."""
        results = []
        for item in items:
            results.append(item)
            await self.pause()
        return results
