"""Lists what schedules need of operator tables, so that an idle schedule is known to be able to start."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from aggregator.sources.phases import PhaseSource
from aggregator.table_outlook import TableNeed, needs_to_start
from hourglass.chain.loop_time import loop_time
from hourglass.extensions.schedules.contracts.listing import serving_priority
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import is_active
from hourglass.workflow.identifiers import Address

MAX_READS_PER_POLL = 50
"""The most workflows that one poll reads. The next poll continues with the rest."""
WORKFLOW_TTL_S = 86_400.0
"""Seconds after which a workflow is read again, in case of a reorg or a lagging endpoint."""


class _Known(NamedTuple):
    registrations: int
    """The number of versions with the workflow's name when it was read. A release changes the number."""
    expires_at: float
    needs: list[TableNeed]


@dataclass(slots=True)
class ScheduleNeeds:
    """Caches the latest version of each workflow that its creator has scheduled."""

    source: PhaseSource
    overviews: Callable[[], Iterable[ScheduleOverview]]
    _known: dict[tuple[Address, str], _Known] = field(default_factory=dict)

    async def list_needs(self) -> list[TableNeed]:
        """Return the needs of the creators' active, funded schedules. Raises ChainError."""
        scheduled = dict.fromkeys(
            (overview.creator, overview.workflow)
            for overview in sorted(self.overviews(), key=serving_priority)
            if overview.is_creator_owned and is_active(overview) and overview.balance_wei
        )
        known = self._known = {key: self._known[key] for key in scheduled if key in self._known}
        counts = Counter(self.source.history.names.values())
        outdated = [
            key
            for key in scheduled
            if key not in known
            or known[key].registrations != counts[key[1]]
            or known[key].expires_at < loop_time()
        ]
        for creator, name in outdated[:MAX_READS_PER_POLL]:
            if workflow := await self.source.chain.latest_workflow(creator, name):
                known[creator, name] = _Known(
                    counts[name], loop_time() + WORKFLOW_TTL_S, list(needs_to_start(workflow))
                )
        return [need for entry in known.values() for need in entry.needs]
