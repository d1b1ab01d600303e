"""Measures how far the event loop lags, and helps long computations to pause so that other tasks can run."""

import asyncio
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

INTERVAL_S = 0.05
"""Seconds between two measurements of the event loop's lag. A measured lag can be too low by up to this amount."""
WINDOW_S = 60.0
"""Length of a measurement window, in seconds.

The metric reports the largest lag for at least one full window. Prometheus therefore sees that lag even if it reads the
metric only once a minute.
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
            self._previous_max = self._current_max or 0.0
            self._current_max = 0.0
            self._window_end = now + WINDOW_S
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


MIN_SLICE_S = 0.002
"""Minimum seconds that a long computation runs between two pauses. Each pause has an overhead of about 0.05 ms."""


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

    async def collect[T](self, items: Iterable[T]) -> list[T]:
        """Collect a lazily computed iterable into a list, yielding to other tasks between items."""
        results = []
        for item in items:
            results.append(item)
            await self.pause()
        return results
