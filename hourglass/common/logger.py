"""A lazily initialised logger, and rate limiting for repeated log lines.

Importing structlog is slow, because it also loads rich, pygments and attrs. Modules that CLI commands use therefore
delay the import until the first log line. Modules that only nodes use import structlog directly.
"""

import sys
import time
from collections import Counter
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

_setup_callbacks: list[Callable[[], None]] = []
"""Logging setup functions that run before the first log line."""


def register_lazy_setup(set_up: Callable[[], None]) -> None:
    """Register a function that configures logging just before the first log line."""
    _setup_callbacks.append(set_up)


class Logger:
    """A proxy for `structlog.get_logger()` that imports structlog on first use."""

    @cached_property
    def _get_structlog_logger(self) -> Any:
        import structlog

        return structlog.get_logger()

    def __getattr__(self, method: str) -> Any:
        import structlog

        while _setup_callbacks:
            _setup_callbacks.pop()()
        if not structlog.is_configured():
            # structlog's default is standard output, where a log line would corrupt the program's own results.
            return getattr(structlog.wrap_logger(structlog.PrintLogger(sys.stderr)), method)
        return getattr(self._get_structlog_logger, method)


PERIOD_S = 600.0
"""Interval after which the repetition counters are reset."""
MAX_KINDS = 1_024
"""The maximum number of kinds of log line that are counted separately. Any further kinds share one counter until the
counters are reset.
"""


@dataclass(slots=True)
class LogRateLimiter:
    """Rate-limits repeated log lines with exponential backoff, so that peers cannot flood a node's log."""

    clock: Callable[[], float] = time.monotonic
    _period_ends_at: float = 0.0
    _times: Counter[Hashable] = field(default_factory=Counter)

    def count_if_due(self, kind: Hashable) -> int:
        """Count one occurrence of a log line, and decide whether to log it.

        The 1st, 2nd, 4th, 8th … occurrence should be logged, and for these the count is returned. For all others, 0 is
        returned.
        """
        now = self.clock()
        if now >= self._period_ends_at:
            self._period_ends_at = now + PERIOD_S
            self._times.clear()
        if kind not in self._times and len(self._times) >= MAX_KINDS:
            kind = None
        self._times[kind] += 1
        times = self._times[kind]
        return times if times.bit_count() == 1 else 0
