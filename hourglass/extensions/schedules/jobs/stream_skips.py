"""Computes the occurrences that schedules skip while their streams run.

A monitor's schedule is due every minute for days. Simulating each of those starts would take tens of thousands of
requests a day.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.listing import MAX_TRACKED
from hourglass.extensions.schedules.contracts.port import Schedules, Skip
from hourglass.extensions.schedules.contracts.skips import skips_for_free
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.occurrences import last_occurrence, next_occurrence_after
from hourglass.workflow.schedules import Schedule


@dataclass(slots=True)
class StreamSkips:
    """Caches the immutable terms of time-based schedules, and derives skips from the terms."""

    schedules: Schedules
    _timings: BoundedCache[Address, Schedule] = field(default_factory=lambda: BoundedCache(MAX_TRACKED))

    async def find(self, streaming: Mapping[Address, ExecutionId], now: int) -> dict[Address, Skip]:
        """Return the skips that need no transaction, given the running execution of each due schedule."""
        skips = {}
        for schedule, execution in streaming.items():
            if schedule not in self._timings:
                with suppress(ChainError):  # The schedule is then polled like any other.
                    self._timings[schedule] = await self.schedules.timing(schedule)
            timing = self._timings.get(schedule)
            # The last occurrence needs its transaction, because no later start would end the schedule.
            if timing and skips_for_free(timing) and (next_at := next_occurrence_after(timing, now)):
                skips[schedule] = Skip(last_occurrence(timing, now), execution, next_at)
        return skips
