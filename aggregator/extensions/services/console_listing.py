"""Selects the services that the console lists."""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import NamedTuple

from aggregator.console.node_data import ConsoleData
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, WorkflowId

MAX_SHOWN = 10
RECENT_RUNS = 2
"""A keeper's latest execution only watches, so its latest delivery belongs to the execution before."""
MAX_WORKFLOW_READS = 50
"""The most workflow versions that one page view reads. The node caches each, as for the list of executions."""


class ServiceKey(NamedTuple):
    """The identity of a service across its versions."""

    creator: Address
    name: str


@dataclass(frozen=True, slots=True)
class Listing:
    """The services to show."""

    revisions: dict[ServiceKey, Hashable]
    """For each service, a value that changes when the node sees its schedules, executions or deliveries change."""
    undelivered: frozenset[ServiceKey]
    """The services whose latest executions have a failed delivery."""
    has_more: bool
    versions: dict[ServiceKey, WorkflowId]
    """For each service that has run, the version of a recent execution."""


async def list_services(data: ConsoleData, schedules: Sequence[ScheduleOverview], query: str) -> Listing:
    """Return the services whose name contains `query`, or whose creator's address starts with it.

    Services with an active schedule of their creator's come first, by their funds, because an execution is cheaper
    to fake. Then follow those with a running execution, with any execution, and with an inactive schedule.
    """
    funded = sorted(
        (overview for overview in schedules if overview.is_creator_owned),
        key=lambda overview: -overview.funds_wei,
    )
    scheduled: dict[ServiceKey, list[ScheduleOverview]] = {}
    for schedule in funded:
        scheduled.setdefault(ServiceKey(schedule.creator, schedule.workflow), []).append(schedule)
    executed = await _find_executed(data, query)
    active = [
        key for key, overviews in scheduled.items() if any(overview.is_active for overview in overviews)
    ]
    matching = [key for key in dict.fromkeys((*active, *executed, *scheduled)) if _matches(key, query)]
    shown = matching[:MAX_SHOWN]
    notes = data.node.delivery_notes({run.execution_id for key in shown for run in executed.get(key, ())})
    revisions: dict[ServiceKey, Hashable] = {
        key: (
            tuple(
                (overview.schedule, overview.is_active, overview.can_pay)
                for overview in scheduled.get(key, ())
            ),
            tuple(
                (run.execution_id, run.status, *(note.unfinished for note in notes.get(run.execution_id, ())))
                for run in executed.get(key, ())
            ),
        )
        for key in shown
    }
    failed = {execution_id for execution_id, own in notes.items() if any(note.is_problem for note in own)}
    undelivered = frozenset(
        key for key in shown if any(run.execution_id in failed for run in executed.get(key, ()))
    )
    versions = {key: executed[key][0].workflow_id for key in shown if key in executed}
    return Listing(revisions, undelivered, len(matching) > len(shown), versions)


async def _find_executed(data: ConsoleData, query: str) -> dict[ServiceKey, list[ExecutionState]]:
    """Return the latest executions of each version of each service, running services first."""
    latest: dict[WorkflowId, list[ExecutionState]] = {}
    for execution in reversed(data.history.executions.values()):
        if len(own := latest.setdefault(execution.workflow_id, [])) < RECENT_RUNS:
            own.append(execution)
    names = data.history.names
    lowered = query.lower()
    runs = sorted(
        chain.from_iterable(latest.values()), key=lambda run: run.status is not ExecutionStatus.RUNNING
    )
    unread = [workflow_id for workflow_id in latest if data.source.known_workflow(workflow_id) is None]
    unread.sort(key=lambda workflow_id: lowered not in names.get(workflow_id, "").lower())
    await data.definitions(islice(unread, MAX_WORKFLOW_READS))
    executed: dict[ServiceKey, list[ExecutionState]] = {}
    for run in runs:
        if (workflow := data.source.known_workflow(run.workflow_id)) is not None:
            executed.setdefault(ServiceKey(workflow.creator, workflow.definition.name), []).append(run)
    return executed


def _matches(key: ServiceKey, query: str) -> bool:
    lowered = query.lower()
    return lowered in key.name.lower() or key.creator.hex().startswith(lowered.removeprefix("0x"))
