"""Loggers for modules that commands load, too, and how often lines that repeat are written.

structlog brings rich, pygments and attrs along, so it is imported when the first line is written. Nodes write at once:
their own modules import structlog themselves.
"""

import time
from collections import Counter
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

_set_ups: list[Callable[[], None]] = []
"""The functions that set logs up when the first line is written."""


def before_first_line(set_up: Callable[[], None]) -> None:
    """Set up logs with this when the first line is written."""
    _set_ups.append(set_up)


class Logger:
    """What `structlog.get_logger()` returns."""

    @cached_property
    def _structlog(self) -> Any:
        import structlog

        return structlog.get_logger()

    def __getattr__(self, method: str) -> Any:
        while _set_ups:
            _set_ups.pop()()
        return getattr(self._structlog, method)


PERIOD_S = 600.0
"""The time after which everything is told again."""
MAX_KINDS = 1_024
"""Lines of further kinds count as one kind until the period ends."""


@dataclass(slots=True)
class RepeatedLines:
    """Keeps others from filling a node's log: what repeats is told ever more seldom, with how often it has happened."""

    clock: Callable[[], float] = time.monotonic
    _ends: float = 0.0
    _times: Counter[Hashable] = field(default_factory=Counter)

    def times(self, kind: Hashable) -> int:
        """Count a line that is due. 0: leave it out; else how often there was one of this kind: 1, 2, 4, 8 times …"""
        now = self.clock()
        if now >= self._ends:
            self._ends = now + PERIOD_S
            self._times.clear()
        if kind not in self._times and len(self._times) >= MAX_KINDS:
            kind = None
        self._times[kind] += 1
        times = self._times[kind]
        return times if times.bit_count() == 1 else 0
