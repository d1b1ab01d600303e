"""Finds the occurrences of timed schedules that a running stream skips, without a request."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.listing import MAX_TRACKED
from hourglass.extensions.schedules.contracts.port import (
    Schedules,
    Skip,
)
from hourglass.extensions.schedules.contracts.skips import (
    skips_for_free,
)
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.occurrences import last_occurrence, next_occurrence_after
from hourglass.workflow.schedules.terms import Overlap, Schedule

RECHECK_S = 3_600.0
"""Seconds for which a schedule's latest execution is cached, in case the endpoint omitted a later start."""


@dataclass(slots=True)
class StreamSkips:
    """Caches the immutable terms of time-based schedules, and derives skips from the terms while their streams run.

    A monitor's schedule is due every minute for days. Polling it would take at least one request for each block.
    """

    schedules: Schedules
    _timings: BoundedCache[Address, Schedule] = field(default_factory=lambda: BoundedCache(MAX_TRACKED))
    _latest: BoundedCache[Address, tuple[ExecutionId | None, float]] = field(
        default_factory=lambda: BoundedCache(MAX_TRACKED)
    )

    async def find(self, streaming: Mapping[Address, ExecutionId], now: int) -> dict[Address, Skip | None]:
        """Return the due schedules that need no transaction, each with its skip, or None if the schedule waits."""
        skips: dict[Address, Skip | None] = {}
        for schedule, execution in streaming.items():
            with suppress(ChainError):  # The schedule is then polled like any other.
                timing = self._timings.get(schedule) or await self.schedules.timing(schedule)
                self._timings[schedule] = timing
                # The last occurrence needs its transaction, because no later start would end the schedule.
                next_at = next_occurrence_after(timing, now) if skips_for_free(timing) else None
                if (next_at or timing.overlap is Overlap.WAIT) and await self._is_latest(schedule, execution):
                    skips[schedule] = (
                        Skip(last_occurrence(timing, now), execution, next_at) if next_at else None
                    )
        return skips

    def record_start(self, initiator: Address) -> None:
        """Read a schedule's latest execution again. After `startNow`, an earlier execution holds nothing back."""
        self._latest.pop(initiator, None)

    async def _is_latest(self, schedule: Address, execution: ExecutionId) -> bool:
        latest, expires_at = self._latest.get(schedule, (None, 0.0))
        if latest != execution or loop_time() >= expires_at:
            latest = await self.schedules.last_execution(schedule)
            self._latest[schedule] = latest, loop_time() + RECHECK_S
        return latest == execution
