"""Reads a service's schedules, and simulates the start that each of them owes."""

from collections.abc import Sequence
from dataclasses import replace
from typing import assert_never

from hourglass.extensions.schedules.contracts.overviews import apply_funding, share_balances
from hourglass.extensions.schedules.contracts.port import (
    Occurrence,
    ScheduleOverview,
    Schedules,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.skips import skips_for_free
from hourglass.extensions.schedules.contracts.status import PossibleStart
from hourglass.extensions.services.events.executions import read_event
from hourglass.extensions.services.events.facts import EventHistory
from hourglass.extensions.services.facts import Run, Trigger, find_permanent_errors
from hourglass.extensions.services.rules.common import has_open_stream
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.records.progress import Progress
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.occurrences import last_occurrence, next_occurrence_after
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind

MAX_SCHEDULES = 16
"""The most schedules of a service that are read, and of the others that share its balance. Active ones come first."""


async def read_schedules(sources: ServiceSources, creator: Address, name: str) -> list[ScheduleOverview]:
    """Return the creator's own schedules for a workflow, with their forecasts. Raises ChainError."""
    if (schedules := sources.schedules) is None:
        return []
    owned = [overview for overview in await sources.list_schedules() if overview.owner == creator]
    own = [overview for overview in owned if (overview.creator, overview.workflow) == (creator, name)]
    own.reverse()  # Of the deleted schedules, the latest may have started a recent execution.
    own = sorted(own, key=lambda overview: (not overview.is_active, not overview.balance_wei))[:MAX_SCHEDULES]
    if sources.refresh_schedule is not None:
        own = [await sources.refresh_schedule(listed) for listed in own]
    others = [
        overview
        for overview in owned
        if overview.sponsor
        and overview.is_active
        and (overview.creator, overview.workflow) != (creator, name)
    ]
    refined = [
        apply_funding(overview, await schedules.read_funding(overview))
        for overview in (*own, *others[:MAX_SCHEDULES])
    ]
    return [await _add_payload(schedules, overview) for overview in share_balances(refined)[: len(own)]]


async def list_event_schedules(
    sources: ServiceSources, creator: Address, name: str
) -> list[ScheduleOverview]:
    """Return all of the creator's event schedules for a workflow, also those that have ended. Raises ChainError."""
    listed = await sources.list_every_schedule()
    own = (
        schedule
        for schedule in listed
        if (schedule.owner, schedule.creator, schedule.workflow) == (creator, creator, name)
    )
    return [schedule for schedule in own if schedule.is_for_events]


async def is_budget_exposed(sources: ServiceSources, own: Sequence[ScheduleOverview]) -> bool:
    """Return True if another service spends these schedules' budget in a vault without an overdraft."""
    paid = next(
        (
            schedule
            for schedule in own
            if schedule.is_active and schedule.sponsor and not schedule.sponsor.has_overdraft
        ),
        None,
    )
    return paid is not None and any(
        schedule.owner == paid.owner and schedule.sponsor and schedule.is_active
        for schedule in await sources.list_schedules()
        if (schedule.creator, schedule.workflow) != (paid.creator, paid.workflow)
    )


async def _add_payload(schedules: Schedules, overview: ScheduleOverview) -> ScheduleOverview:
    """Complete a timer's terms, because the contract's overview omits the payload."""
    if not overview.is_active or (usage := overview.usage) is None or usage.timing is None:
        return overview
    timing = replace(usage.timing, payload=(await schedules.timing(overview.schedule)).payload)
    return replace(overview, usage=replace(usage, timing=timing))


async def read_trigger(
    sources: ServiceSources,
    window: Window,
    latest: RegisteredWorkflow,
    schedule: ScheduleOverview,
    runs: Sequence[Run],
    reports: Sequence[Progress] = (),
    waiting: EventHistory | None = None,
) -> Trigger:
    """Return a schedule with the outcome of its due start, if it has one. Raises ChainError.

    `waiting` is the oldest event that the schedule has yet to start.
    """
    if not schedule.is_active or (schedules := sources.schedules) is None:
        return Trigger(schedule)
    deliveries = sources.deliveries
    now = window.head.timestamp
    is_trusted = deliveries is None or await deliveries.is_sponsored_initiator(
        latest.workflow_id, schedule.schedule
    )
    trigger = Trigger(schedule, is_trusted)
    match schedule.kind:
        case ScheduleKind.TIMED:
            at = schedule.due_at or schedule.next_at
            if at is None or at > now:
                return trigger
            skipping = _find_skipping_timer(schedule)
            occurrence = Occurrence(
                schedule.schedule, at if skipping is None else last_occurrence(skipping, now)
            )
            due = PossibleStart(at)
        case ScheduleKind.EVENT:
            if waiting is None:
                return trigger
            event = await read_event(window, waiting)
            occurrence = Occurrence(waiting.schedule.address, waiting.log.block, event)
            due = PossibleStart(await window.time_of(occurrence.at), occurrence.at)
        case _:
            assert_never(schedule.kind)
    # An endpoint rejects a simulation from an account without ether.
    sender = next(iter(await sources.chain.aggregators()), schedule.owner)
    ready = await schedules.prepare_start(occurrence, sender, sources.initiators)
    if waiting is not None:
        refusal = ready.detail if isinstance(ready, StartRejection) and not ready.is_over else ""
        return replace(trigger, due=due, refusal=refusal)
    if isinstance(ready, StartRejection):
        if ready.skip is not None:
            return replace(trigger, schedule=replace(schedule, next_at=ready.skip.next_at))
        return trigger if ready.is_over else replace(trigger, due=due, refusal=ready.detail)
    if any(run.state.execution_id == ready.restarted and find_permanent_errors(reports, run) for run in runs):
        return trigger
    since = _find_possible_since(schedule, ready, due.since, runs, now)
    return trigger if since is None else replace(trigger, due=replace(due, since=since))


def _find_possible_since(
    schedule: ScheduleOverview, start: StartOccurrence, due_at: int, runs: Sequence[Run], now: int
) -> int | None:
    """Return since when a timer's start has been possible, or None if aggregators owe it no transaction."""
    last = next((run for run in runs if run.state.initiator == schedule.schedule), None)
    if last is None:
        return due_at
    skipping = _find_skipping_timer(schedule)
    if skipping is not None and start.restarted is None:
        return _find_owed_since(skipping, due_at, last, now)
    # An occurrence that waited for an execution, or restarts one, has been possible only since that execution ended.
    return max(due_at, _end_of(last, now))


def _find_owed_since(timing: Schedule, first_due_at: int, last: Run, now: int) -> int | None:
    """Return since when aggregators owe a transaction to a timer that skips, or None if they owe none.

    `first_due_at` is the earliest occurrence that the contract has not handled, and `last` its latest execution.
    """
    latest_due_at = last_occurrence(timing, now)
    if has_open_stream(last):
        if next_occurrence_after(timing, latest_due_at) is None:
            return latest_due_at  # Only the schedule's last occurrence needs its skip recorded.
        if last.started_at >= latest_due_at:
            return None  # The owner has started a stream by hand since then.
    ended_at = _end_of(last, now)
    if first_due_at < ended_at <= latest_due_at:
        # The occurrences before that end were skipped.
        return next_occurrence_after(timing, ended_at - 1)
    return max(first_due_at, ended_at)


def _find_skipping_timer(schedule: ScheduleOverview) -> Schedule | None:
    """Return the terms of a timer whose skips send no transaction. Its `next_at` stays at the first skipped time."""
    timing = None if schedule.usage is None else schedule.usage.timing
    return timing if timing is not None and skips_for_free(timing) else None


def _end_of(run: Run, now: int) -> int:
    """Return the time at which an execution ended or became overdue, or else its latest change."""
    if run.state.status is not ExecutionStatus.RUNNING:
        return run.changed_at
    deadlines = [
        started.deadline for index in run.state.open_phases if (started := run.state.phase(index).started)
    ]
    return max((run.changed_at, *(deadline for deadline in deadlines if deadline < now)))
