"""Reads which operator tables the served schedules need in order to keep starting."""

from collections import Counter
from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from aggregator.sources.phases import PhaseSource
from aggregator.tables.outlook import TableNeed, needs_to_start
from hourglass.chain.loop_time import loop_time
from hourglass.extensions.schedules.contracts.listing import rank_schedules
from hourglass.extensions.schedules.contracts.overviews import FORECAST_ERRORS
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.workflow.identifiers import Address

MAX_READS_PER_POLL = 50
"""The most workflows that one poll reads. The next poll continues with the rest."""
WORKFLOW_TTL_S = 86_400.0
"""Seconds after which a workflow is read again, in case of a reorg or a lagging endpoint."""
RETRY_S = 60.0
"""Seconds after which a workflow that was missing or unreadable is read again."""


log = structlog.get_logger(__name__)


class _Known(NamedTuple):
    registrations: int
    """The number of versions with the workflow's name when it was read. A release changes the number."""
    read_at: float
    expires_at: float
    needs: list[TableNeed]


@dataclass(slots=True)
class ScheduleNeeds:
    """Caches the latest version of each workflow that its creator has scheduled.

    Their needs of operator tables show whether an idle schedule is able to start.
    """

    source: PhaseSource
    overviews: Callable[[], Iterable[ScheduleOverview]]
    find_streaming: Callable[[], Container[Address]] = frozenset
    """Returns the schedules with a stream that a quorum serves."""
    _known: dict[tuple[Address, str], _Known] = field(default_factory=dict)

    async def list_needs(self) -> list[TableNeed]:
        """Return the needs of the creators' active, funded schedules. A failed read keeps the previous needs."""
        scheduled = dict.fromkeys(
            (overview.creator, overview.workflow)
            for overview in rank_schedules(self.overviews())
            if overview.is_creator_owned
            and overview.is_registered
            and overview.is_active
            and overview.funds_wei
            and overview.can_pay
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
        # Unreadable workflows must not use up every poll's reads.
        outdated.sort(key=lambda key: known[key].read_at if key in known else float("-inf"))
        for key in outdated[:MAX_READS_PER_POLL]:
            needs = known[key].needs if key in known else []
            ttl_s = RETRY_S
            try:
                if workflow := await self.source.chain.latest_workflow(*key):
                    needs = list(needs_to_start(workflow))
                    ttl_s = WORKFLOW_TTL_S
            except FORECAST_ERRORS as error:
                log.info("a scheduled workflow could not be read", creator=str(key[0]), detail=str(error))
            known[key] = _Known(counts[key[1]], loop_time(), loop_time() + ttl_s, needs)
        streaming = self.find_streaming()
        served = {
            (overview.creator, overview.workflow)
            for overview in self.overviews()
            if overview.schedule in streaming
        }
        return [
            need._replace(is_idle=key not in served) for key, entry in known.items() for need in entry.needs
        ]
