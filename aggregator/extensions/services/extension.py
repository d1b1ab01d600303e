"""The aggregator extension that lists services on the console's first page. It runs no job."""

from collections.abc import Callable, Sequence
from pathlib import Path

from aggregator.console.node_data import ConsoleData, ConsoleSection
from aggregator.extension import Extension, NodeCore
from aggregator.extensions.services.console_listing import ServiceKey, list_services
from aggregator.extensions.services.console_readings import Reading, ServiceReadings
from aggregator.extensions.services.console_sources import OpenSources
from aggregator.extensions.services.console_view import ServiceCard, build_card
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.activity import DayActivity
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.extensions.services.reader import ServiceReader
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.progress import Progress
from hourglass.workflow.identifiers import ExecutionId

TEMPLATE = Path(__file__).parent / "templates" / "services.html"


class ServicesExtension(Extension):
    """Aggregator extension that shows the verdict of `hourglass status` for the services that the node knows.

    Args:
        open_sources: Opens the contract clients, at the first page view. If None, the console lists no services.
        served_schedules: Returns the schedules that the node tracks, without a request.
    """

    def __init__(
        self,
        open_sources: OpenSources | None,
        served_schedules: Callable[[], Sequence[ScheduleOverview]],
        core: NodeCore,
    ) -> None:
        self._open_sources = open_sources
        self._served_schedules = served_schedules
        self._readings = ServiceReadings(self._read_service, core.edges.changes.notify, core.stopping)
        self._reader: ServiceReader | None = None
        self._data: ConsoleData | None = None

    def console_sections(self) -> Sequence[ConsoleSection]:
        """Return the list of services."""
        return () if self._open_sources is None else (ConsoleSection("Services", TEMPLATE, self._load),)

    async def _load(self, data: ConsoleData, query: str) -> dict[str, object] | None:
        self._data = data
        listing = await list_services(data, self._served_schedules(), query)
        readings = await self._readings.look_up(listing.revisions)
        outdated = {
            key
            for key, revision in listing.revisions.items()
            if key not in readings or readings[key].revision != revision
        }
        authored = await data.node.workflow_names(list(listing.versions.values()))
        names = {key: authored[version] for key, version in listing.versions.items()}
        failing = outdated & listing.undelivered
        cards = [
            _choose_card(key, readings.get(key), key in failing, names.get(key, NO_NAMES))
            for key in listing.revisions
        ]
        cards.sort(key=lambda card: (card.state.rank, card.key.name, card.key.creator))
        return {"cards": cards, "has_more": listing.has_more, "is_waiting": bool(outdated)} if cards else None

    async def _read_service(self, key: ServiceKey) -> tuple[ServiceHealth, Sequence[DayActivity] | None]:
        if self._reader is None:
            assert self._open_sources is not None
            self._reader = ServiceReader(await self._open_sources(self._list_schedules, self._read_progress))
        return await self._reader.read_with_activity(*key)

    async def _list_schedules(self) -> Sequence[ScheduleOverview]:
        return self._served_schedules()

    async def _read_progress(self, executions: Sequence[ExecutionId]) -> Sequence[Progress]:
        return [] if self._data is None else [await self._data.node.progress(executions)]


def _choose_card(
    key: ServiceKey, reading: Reading | None, has_new_failure: bool, names: Names
) -> ServiceCard:
    """Return the reading's card, unless a delivery has failed since the service was found to be working."""
    if reading is None or (has_new_failure and not reading.health.state.needs_attention):
        return ServiceCard(key, ServiceState.UNKNOWN)
    return build_card(key, reading.health, reading.activity, names)
