"""Ends waiting for what takes too long, with one timer for all: nearly all answers come in time, and a timer for each
would cost as much as the rest of the waiting."""

import asyncio
from dataclasses import dataclass, field
from math import inf
from typing import Any, TypeVar

T = TypeVar("T")


@dataclass(slots=True)
class TimeLimits:
    """Owned by one event loop."""

    _ends: dict[asyncio.Future[Any], float] = field(default_factory=dict)
    _next_look: float = inf
    """Never after the first of them ends."""

    async def wait(self, answer: asyncio.Future[T], limit_s: float) -> T:
        """The answer. Raises TimeoutError after this time."""
        self._ends[answer] = ends = asyncio.get_running_loop().time() + limit_s
        if ends < self._next_look:
            self._look_at(ends)
        try:
            return await answer
        finally:
            del self._ends[answer]

    def _look_at(self, when: float) -> None:
        self._next_look = when
        asyncio.get_running_loop().call_at(when, self._look, when)

    def _look(self, planned: float) -> None:
        if planned != self._next_look:
            return  # an earlier look has planned the next one
        now = asyncio.get_running_loop().time()
        for answer, ends in self._ends.items():
            if ends <= now and not answer.done():
                answer.set_exception(TimeoutError())
        self._next_look = inf
        if waiting := [ends for answer, ends in self._ends.items() if not answer.done()]:
            self._look_at(min(waiting))
