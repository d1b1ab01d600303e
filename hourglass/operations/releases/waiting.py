"""Finds a workflow's waiting executions on earlier versions, and decides what a switch does with each. Sends nothing.

Progress is read from the chain. A waiting execution that was cancelled after the latest registration, and has no
successor, marks a restart that was interrupted.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Literal, assert_never

from hourglass.chain.port import ExecutionView
from hourglass.extensions.schedules.contracts.client import ScheduleView, open_schedules
from hourglass.operations.payer import Payer
from hourglass.operations.releases.history import events_since
from hourglass.operations.running_executions import earliest_start, recent_starts, recent_versions
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.schedules.account import find_successor
from hourglass.operations.schedules.owned import is_closed
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, WorkflowCancelled, WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.execution.watching import is_watcher, starts_by_watching
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import decode_event_payload, upstream_trust_of

MAX_SHOWN = 10
"""The number of executions that a message names. Anyone can start executions, so their number has no bound."""
Start = tuple[LoggedEvent, WorkflowExecutionStarted]
"""The log of an execution's start, and its decoded event."""


@dataclass(frozen=True, slots=True)
class RestartPlan:
    """The action that a switch plans for one execution."""

    execution: ExecutionView
    version: RegisteredWorkflow
    action: Literal["restart", "cancel", "keep"]
    schedule: ScheduleView | None = None
    """The creator's time-based schedule that started the execution, or that schedule's successor."""
    reason: str = ""
    """Why the execution is kept, or why it needs no replacement."""
    is_orphaned: bool = False
    """True if the execution's schedule was replaced or removed. A successor may start a second execution."""

    @property
    def is_cancelled(self) -> bool:
        """True if an earlier run has already cancelled the execution."""
        return self.execution.status is ExecutionStatus.CANCELLED

    def describe(self) -> str:
        """Return a sentence that announces the action."""
        subject = f"0x{self.execution.execution_id.hex()} (version {self.version.version})"
        if self.action != "restart":
            return f"{self.action.capitalize()} {subject}: {self.reason}."
        payer = "your account" if self.schedule is None else f"schedule {self.schedule.address}"
        verb = "Restart the cancelled" if self.is_cancelled else "Cancel and restart"
        return f"{verb} {subject}. The fee is paid by {payer}."


async def announce_restarts(payer: Payer, definition: WorkflowDefinition) -> None:
    """Report what registering this definition would mean for waiting executions, before a switch sends anything."""
    latest = await payer.chain.latest_workflow(payer.address, definition.name)
    if latest is not None and latest.definition != definition:
        plans = await plan_restarts(payer, latest, definition)
        show_plans(
            payer, f"After registering {definition.name}, unless these executions move on first:", plans
        )


def show_plans(payer: Payer, heading: str, plans: list[RestartPlan]) -> None:
    """Report every action that sends a transaction, and the first executions that are kept."""
    kept = [plan for plan in plans if plan.action == "keep"]
    lines = [
        plan.describe() for plan in (*(plan for plan in plans if plan.action != "keep"), *kept[:MAX_SHOWN])
    ]
    if len(kept) > MAX_SHOWN:
        lines.append(f"Keep {len(kept) - MAX_SHOWN:,} more.")
    if lines:
        payer.progress.note("\n  ".join([heading, *lines]))


async def plan_restarts(
    payer: Payer,
    latest: RegisteredWorkflow,
    upcoming: WorkflowDefinition | None = None,
    ending: Collection[Address] = (),
    replaced_by: Mapping[Address, Address] | None = None,
) -> list[RestartPlan]:
    """Plan the move to `latest`, or to `upcoming` if that definition is about to replace it. Raises ChainError.

    `ending` has the schedules that will be closed before the move. `replaced_by` has the successors of closed schedules
    whose payload was edited.
    """
    chain = payer.chain
    versions = {
        version.workflow_id: version
        for version in await recent_versions(chain, latest)
        if is_watcher(version.definition)
    }
    if not versions:
        return []
    current = None if upcoming else latest.workflow_id
    starts = [start async for start in recent_starts(chain, versions.values(), payer.progress)]
    successors, outdated = await _split_starts(payer, starts, current, ending)
    executions = [view for _, start in outdated if (view := await chain.execution(start.execution_id))]
    pending = [view for view in executions if view.status is ExecutionStatus.RUNNING]
    # A Safe's batch is atomic, so it cannot have been interrupted.
    if upcoming is None and not is_for_safe():
        pending += await _find_interrupted(payer, latest, list(versions.values()), executions, successors)
    target = upcoming or latest.definition
    plans = []
    for view in pending:
        plan = await _plan(payer, view, versions[view.workflow_id], target, ending, replaced_by or {})
        if plan.action != "keep" or plan.version.workflow_id != current:
            plans.append(plan)
    plans = _restart_once_per_schedule(plans, await _find_served_schedules(payer, plans, successors))
    return [plan for plan in plans if not plan.is_cancelled or _should_resume(plan)]


async def _split_starts(
    payer: Payer, starts: list[Start], current: WorkflowId | None, ending: Collection[Address]
) -> tuple[list[Start], list[Start]]:
    """Return the starts that stay on the `current` version, and the starts whose executions may have to move."""
    # A schedule can start the latest version just before it is replaced.
    initiators = {start.initiator for _, start in starts if start.workflow_id == current}
    closed = {
        starter for starter in initiators if starter in ending or await _is_closed_schedule(payer, starter)
    }
    successors = []
    outdated = []
    for logged, start in starts:
        if start.workflow_id == current and start.initiator not in closed:
            successors.append((logged, start))
        else:
            outdated.append((logged, start))
    return successors, outdated


async def _find_served_schedules(
    payer: Payer, plans: list[RestartPlan], successors: list[Start]
) -> set[Address]:
    """Return the plans' schedules that already have a running execution on the current version."""
    planned = {plan.schedule.address for plan in plans if plan.schedule is not None}
    served = set()
    for _, start in successors:
        if start.initiator not in planned:
            continue
        view = await payer.chain.execution(start.execution_id)
        if view is not None and view.status is ExecutionStatus.RUNNING:
            served.add(start.initiator)
    return served


def _restart_once_per_schedule(plans: list[RestartPlan], already_served: set[Address]) -> list[RestartPlan]:
    """Turn a schedule's further restarts into cancellations, because it needs only one execution that watches."""
    served = set(already_served)
    limited = list(plans)
    for number, plan in enumerate(plans):
        if plan.action != "restart" or plan.schedule is None:
            continue
        if plan.schedule.address in served:
            reason = "another execution of its schedule runs the new version"
            limited[number] = replace(plan, action="cancel", reason=reason)
        served.add(plan.schedule.address)
    return limited


def _should_resume(plan: RestartPlan) -> bool:
    """Return True unless the cancellation was final. An owner stops a schedule by pausing or ending it first."""
    is_stopped = plan.schedule is not None and (plan.schedule.is_paused or not plan.schedule.limits.runs)
    # A later start cannot be matched with an orphan, whose successor starts an execution at its next occurrence.
    return plan.action == "restart" and not is_stopped and not plan.is_orphaned


async def _is_closed_schedule(payer: Payer, account: Address) -> bool:
    schedules = None if account == payer.address else await open_schedules(payer.chain, payer.network.chain)
    return (
        schedules is not None
        and await schedules.owner_of(account) == payer.address
        and is_closed(await schedules.limits(account))
    )


async def _plan(
    payer: Payer,
    execution: ExecutionView,
    version: RegisteredWorkflow,
    target: WorkflowDefinition,
    ending: Collection[Address],
    replaced_by: Mapping[Address, Address],
) -> RestartPlan:
    def keep(reason: str) -> RestartPlan:
        return RestartPlan(execution, version, "keep", reason=reason)

    initiator = execution.initiator
    schedule = None
    schedules = None
    if initiator != payer.address:
        schedules = await open_schedules(payer.chain, payer.network.chain)
        if schedules is None or await schedules.owner_of(initiator) != payer.address:
            return keep(f"{initiator} started it and paid for it")
        match kind := (await schedules.get_overview(initiator)).kind:
            case ScheduleKind.TIMED:
                schedule = await schedules.view(initiator)
            case ScheduleKind.EVENT:
                return keep("an event started it, and operators may reject a second start for that event")
            case _:
                assert_never(kind)
    if (event := decode_event_payload(execution.payload)) and upstream_trust_of(event.topics):
        return keep("a guarded result started it, and operators reject a late start for that result")
    if not starts_by_watching(version.definition):
        return keep("a restart would repeat a phase, or could lose an event or approvals")
    if not await is_waiting(payer, execution, version):
        return keep("it has stopped waiting, and a restart could act twice")
    if schedules is not None and schedule is not None and (initiator in ending or is_closed(schedule.limits)):
        successor = None if initiator in ending else await find_successor(schedules, schedule)
        if successor is None and initiator in replaced_by:
            overview = await schedules.get_overview(replaced_by[initiator])
            successor = overview.schedule if overview.is_active else None
        if successor is not None and starts_by_watching(target):
            view = await schedules.view(successor)
            return RestartPlan(execution, version, "restart", view, is_orphaned=True)
        reason = "its schedule has ended. Another schedule of the workflow starts at its own next occurrence"
        if initiator in ending and starts_by_watching(target):
            reason = (
                "its schedule ends. If that schedule has an active successor, the successor watches instead"
            )
        return RestartPlan(execution, version, "cancel", schedule, reason, is_orphaned=True)
    if starts_by_watching(target):
        return RestartPlan(execution, version, "restart", schedule)
    if schedule is None:
        return keep("the new version does not start by watching, so a restart could act at once")
    reason = "the new version does not start by watching, so it runs at the schedule's next occurrence"
    return RestartPlan(execution, version, "cancel", schedule, reason)


async def is_waiting(payer: Payer, execution: ExecutionView, version: RegisteredWorkflow) -> bool:
    """Return True if every first phase is still active, so that the execution has no result and runs no fallback."""
    for index in version.definition.first_phases:
        phase = await payer.chain.phase(execution.execution_id, index)
        if phase is None or phase.status is not PhaseStatus.ACTIVE:
            return False
    return True


async def _find_interrupted(
    payer: Payer,
    latest: RegisteredWorkflow,
    versions: list[RegisteredWorkflow],
    executions: list[ExecutionView],
    successors: list[Start],
) -> list[ExecutionView]:
    """Return the executions that were cancelled after `latest` was registered, and that no later start replaces."""
    cancelled = [
        view for view in executions if view.status is ExecutionStatus.CANCELLED and not view.resolved
    ]
    if not cancelled:
        return []
    chain = payer.chain
    progress = payer.progress
    since = await earliest_start(chain, versions)
    registered_at = (0, 0)
    async for logged in events_since(chain, since, "WorkflowRegistered", ([latest.workflow_id],), progress):
        registered_at = _position(logged)
    by_id = {view.execution_id: view for view in cancelled}
    unclaimed = list(successors)
    orphans = []
    async for logged in events_since(chain, since, "WorkflowCancelled", (), progress):
        if not isinstance(logged.event, WorkflowCancelled) or _position(logged) < registered_at:
            continue
        if (view := by_id.get(logged.event.execution_id)) is None:
            continue
        for started_at, start in unclaimed:
            is_alike = (start.initiator, start.payload) == (view.initiator, view.payload)
            if is_alike and _position(started_at) > _position(logged):
                unclaimed.remove((started_at, start))
                break
        else:
            orphans.append(view)
    return orphans


def _position(logged: LoggedEvent) -> tuple[int, int]:
    return logged.block, logged.log_index
