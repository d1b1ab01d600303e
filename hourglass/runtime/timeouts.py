"""Timeouts for many futures with one shared timer.

Nearly all futures complete in time, and a timer per future would double the cost of waiting.
"""

import asyncio
from dataclasses import dataclass, field
from math import inf
from typing import Any


@dataclass(slots=True)
class SharedTimeouts:
    """Applies timeouts to futures using one shared timer. Use it from a single event loop."""

    _deadlines: dict[asyncio.Future[Any], float] = field(default_factory=dict)
    _next_check_at: float = inf
    """When the timer next fires. This is never later than the earliest deadline."""

    async def wait[T](self, future: asyncio.Future[T], limit_s: float) -> T:
        """Wait for the future and return its result. Raises TimeoutError after `limit_s` seconds."""
        self._deadlines[future] = deadline = asyncio.get_running_loop().time() + limit_s
        if deadline < self._next_check_at:
            self._schedule_check(deadline)
        try:
            return await future
        finally:
            del self._deadlines[future]

    def _schedule_check(self, when: float) -> None:
        self._next_check_at = when
        asyncio.get_running_loop().call_at(when, self._expire_overdue, when)

    def _expire_overdue(self, scheduled_at: float) -> None:
        if scheduled_at != self._next_check_at:
            return  # This timer was superseded by an earlier one.
        now = asyncio.get_running_loop().time()
        for future, deadline in self._deadlines.items():
            if deadline <= now and not future.done():
                future.set_exception(TimeoutError())
        self._next_check_at = inf
        if waiting := [deadline for future, deadline in self._deadlines.items() if not future.done()]:
            self._schedule_check(min(waiting))
