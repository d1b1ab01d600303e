"""The console's schedule pages: a list, and one page that explains each schedule's state."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from aiohttp import web

from aggregator.console.delivery_notes import DeliveryNote, with_deliveries
from aggregator.console.formats import EXECUTIONS, DisplayState
from aggregator.console.node_data import ConsoleData, ConsolePage
from aggregator.extensions.schedules.console_snapshots import ScheduleSnapshot, take_snapshots
from aggregator.extensions.schedules.jobs.starts import StartWork
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import (
    MissedOccurrence,
    ScheduleStatus,
    describe_schedule,
    format_ether,
)
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId
from hourglass.workflow.starting_event import is_phase_result_log, name_topics, name_topics_of

TEMPLATES = Path(__file__).parent / "templates"
ADDRESS = "{address:0x[0-9a-fA-F]{40}}"
MAX_DISPLAYED_RUNS = 12


@dataclass(frozen=True, slots=True)
class SchedulePages:
    """Defines the console's schedule pages and loads their template data."""

    starts: StartWork | None
    """The job that starts scheduled executions, or None if the node serves no schedules."""

    def pages(self) -> list[ConsolePage]:
        """Return the console's schedule pages.

        The list page gets a navigation link only if this node serves schedules.
        """
        return [
            ConsolePage(
                "/console/schedules",
                "schedules",
                TEMPLATES / "schedules.html",
                self._load_list,
                link_title=None if self.starts is None else "Schedules",
            ),
            ConsolePage(
                f"/console/schedules/{ADDRESS}",
                "schedules",
                TEMPLATES / "schedule.html",
                self._load_schedule,
                not_found=TEMPLATES / "unknown_schedule.html",
            ),
        ]

    async def _load_list(self, data: ConsoleData, _: web.Request) -> dict[str, object]:
        runs = _runs_by_initiator(data)
        notes = data.node.delivery_notes({run.execution_id for latest in runs.values() for run in latest})
        rows = [
            build_schedule_page(schedule, runs.get(schedule.stands.schedule, ()), data.now, notes=notes)
            for schedule in await self._list_schedules(data)
        ]
        return {"rows": rows, "is_served": self.starts is not None}

    async def _load_schedule(self, data: ConsoleData, request: web.Request) -> dict[str, object] | None:
        if self.starts is None:
            return None
        address = Address(bytes.fromhex(request.match_info["address"][2:]))
        for schedule in await self._list_schedules(data):
            if schedule.stands.schedule == address:
                missed = await self.starts.latest_missed_occurrence(address)
                runs = _runs_by_initiator(data).get(address, ())
                notes = data.node.delivery_notes({run.execution_id for run in runs})
                return {"view": build_schedule_page(schedule, runs, data.now, missed, notes)}
        return None

    async def _list_schedules(self, data: ConsoleData) -> list[ScheduleSnapshot]:
        """Return all schedules. A schedule that waits for another workflow's results includes that workflow's name."""
        schedules = () if self.starts is None else take_snapshots(self.starts)
        awaited = (schedule.stands.awaits for schedule in schedules)
        name_hashes = {
            name_topics_of(event.topics)[0]
            for event in awaited
            if event and is_phase_result_log(event.topics)
        }
        names = data.history.names if any(name_hashes) else {}
        ids = [workflow_id for workflow_id, name in names.items() if keccak(name.encode()) in name_hashes]
        definitions = tuple((await data.definitions(ids)).values()) if ids else ()
        return [add_trigger_names(schedule, definitions) for schedule in schedules]


def _runs_by_initiator(data: ConsoleData) -> dict[Address, list[ExecutionState]]:
    runs: dict[Address, list[ExecutionState]] = {}
    for execution in data.history.executions.values():
        runs.setdefault(execution.initiator, []).append(execution)
    return {initiator: started[-MAX_DISPLAYED_RUNS:] for initiator, started in runs.items()}


@dataclass(frozen=True, slots=True)
class SchedulePage:
    """The data that the console displays for one schedule."""

    overview: ScheduleOverview
    state: str
    status: ScheduleStatus
    """The status sentence and advice, as printed by `hourglass why`."""
    runs: tuple[tuple[str, DisplayState], ...]
    """The ID and display state of the schedule's latest executions, oldest first."""

    @property
    def deposit(self) -> str:
        """The formatted funds."""
        whose = payer_of(self.overview).paid_from
        return format_ether(self.overview.funds_wei) + (whose and f" ({whose})")

    @property
    def daily_limit(self) -> str:
        """The formatted daily spending limit, or an empty string if it is unknown."""
        limits = self.overview.limits
        return (
            ""
            if limits is None
            else format_ether(payer_of(self.overview).cap_daily_limit(limits.per_day_wei))
        )


def build_schedule_page(
    scheduled: ScheduleSnapshot,
    executions: Sequence[ExecutionState],
    now: ChainTime,
    before: MissedOccurrence | None = None,
    notes: Mapping[ExecutionId, Sequence[DeliveryNote]] | None = None,
) -> SchedulePage:
    """Build the data for a schedule's page.

    `executions` are the executions that the schedule has started. `before` is the schedule's latest occurrence if that
    occurrence was skipped or missed. `notes` holds the executions' deliveries.
    """
    status = describe_schedule(scheduled.stands, now, scheduled.due, scheduled.error, before)
    if scheduled.stands.is_paused:
        state = "paused"
    elif not scheduled.stands.is_active:
        state = "ended"
    else:
        state = "runs" if status.cause is None else "needs attention"
    runs = tuple(
        (
            "0x" + run.execution_id.hex(),
            with_deliveries(EXECUTIONS[run.status], (notes or {}).get(run.execution_id, ())),
        )
        for run in executions[-MAX_DISPLAYED_RUNS:]
    )
    return SchedulePage(scheduled.stands, state, status, runs)


def add_trigger_names(scheduled: ScheduleSnapshot, known: Iterable[WorkflowDefinition]) -> ScheduleSnapshot:
    """Add the names of the workflow and phase whose results trigger the schedule. The names are looked up in `known`.

    Schedules with other triggers are not changed.
    """
    awaits = scheduled.stands.awaits
    if awaits is None or not is_phase_result_log(awaits.topics):
        return scheduled
    for definition in known:
        for phase in definition.phases:
            if name_topics(definition.name, phase.name) == name_topics_of(awaits.topics):
                starts = describe_trigger(awaits.emitter, awaits.topics, f"{definition.name}: {phase.name}")
                return replace(scheduled, stands=replace(scheduled.stands, starts=starts))
    return scheduled
