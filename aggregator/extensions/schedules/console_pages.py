"""The console's schedule pages: a list, and one page that explains each schedule's state."""

from dataclasses import dataclass
from pathlib import Path

from aiohttp import web

from aggregator.console.extension_points import ConsolePage
from aggregator.console.node_data import ConsoleData
from aggregator.extensions.schedules.console_view import (
    MAX_DISPLAYED_RUNS,
    add_trigger_names,
    build_schedule_page,
)
from aggregator.extensions.schedules.jobs.starts import ScheduleSnapshot, StartWork
from hourglass.common.keccak import keccak
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import is_phase_result_log, name_topics_of

TEMPLATES = Path(__file__).parent / "templates"
ADDRESS = "{address:0x[0-9a-fA-F]{40}}"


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
        schedules = () if self.starts is None else self.starts.snapshots()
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
