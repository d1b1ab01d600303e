"""Reads the occurrences that a timed schedule has skipped or missed, for the console."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

from hourglass.chain.block_time import BlockSpan
from hourglass.chain.port import Block, Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import (
    OccurrenceOutcome,
    Schedules,
)
from hourglass.extensions.schedules.contracts.skips import (
    is_due_to_overlap,
    name_running_executions,
)
from hourglass.extensions.schedules.contracts.status import (
    MissedOccurrence,
    latest_missed_run,
)
from hourglass.workflow.identifiers import Address, BlockNumber

MISSED_CACHE_TTL_S = 30.0
"""Cache lifetime of a schedule's missed occurrences, which are used only for display."""
MISSED_LOOKBACK = BlockSpan(4_000, 2_000)
"""How far back to search for missed occurrences."""
MISSED_READ_TIMEOUT_S = 0.5
"""Timeout for reading missed occurrences. It is short because a console page is waiting for the result."""
MISSED_CACHE_SIZE = 1_000


@dataclass(slots=True)
class MissedRuns:
    """Reads and caches skipped or missed occurrences and their causes, for display in the console."""

    schedules: Schedules
    chain: Chain
    refused: dict[Address, tuple[int, str]] = field(default_factory=dict)
    """For each schedule, the time and error of the latest occurrence that could not be started."""
    _known: BoundedCache[Address, tuple[float, MissedOccurrence | None]] = field(
        default_factory=lambda: BoundedCache(MISSED_CACHE_SIZE)
    )
    """For each schedule, the time of the last read and its result."""

    async def latest(self, schedule: Address, head: Block | None, block_s: float) -> MissedOccurrence | None:
        """Return the schedule's latest occurrence if it was skipped or missed. Falls back to the cache on timeout."""
        now = asyncio.get_running_loop().time()
        read_at, known = self._known.get(schedule, (-MISSED_CACHE_TTL_S, None))
        if head is None or now < read_at + MISSED_CACHE_TTL_S:
            return known
        since = BlockNumber(max(0, head.number - MISSED_LOOKBACK.to_blocks(block_s)))
        with suppress(ChainError, TimeoutError):
            async with asyncio.timeout(MISSED_READ_TIMEOUT_S):
                # The last three are a miss, and the starts before and after it.
                runs = (await self.schedules.occurrence_outcomes(schedule, since))[-3:]
                known = None
                if (run := latest_missed_run(runs)) is not None:
                    # Set first, so that a timeout below hides no miss.
                    known = MissedOccurrence(run, self._recorded_start_error(schedule, run))
                    named = await name_running_executions(self.chain, self.schedules, schedule, runs)
                    if is_due_to_overlap(named[runs.index(run)]):
                        known = None
        self._known[schedule] = now, known
        return known

    def _recorded_start_error(self, schedule: Address, missed: OccurrenceOutcome) -> str | None:
        """Return the error that this node got when it tried to start the missed occurrence, or None."""
        at, refusal = self.refused.get(schedule, (0, ""))
        return refusal if missed.until is not None and missed.at <= at < missed.until else None
