"""Checks, before a switch sends anything, that the creator's schedules will restart a release's streams in time."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import assert_never

from hourglass.extensions.schedules.contracts.client import ScheduleView
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.declared.plan import Plan
from hourglass.operations.payer import Payer
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.schedules.account import ScheduleAccount, open_schedule_account
from hourglass.operations.schedules.owned import is_closed, list_schedules
from hourglass.operations.schedules.reusable import can_start, list_own_schedules
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import Overlap, Schedule, ScheduleKind

CHECKED_OCCURRENCES = 32
"""The number of upcoming occurrences that are checked, because a cron schedule's waits differ in length."""


async def check_schedules(
    payer: Payer, definition: WorkflowDefinition, plan: Plan | None, *, force: bool = False
) -> None:
    """Check that a workflow's running streams stay covered by its schedules.

    Args:
        payer: The creator.
        definition: The workflow in the release.
        plan: The plan that creates and ends schedules. None in a rollback, which names every schedule instead.
        force: Whether to warn about a new gap instead of refusing.

    Raises:
        ConfigError: The switch would open a gap in a scheduled stream.
    """
    name = definition.name
    views = []
    is_rollback = plan is None
    plan = plan or Plan()
    if payer.network.chain.schedules is not None and (is_rollback or _stream_durations_s(definition)):
        account = await open_schedule_account(payer)
        active = [
            own
            for own in await list_own_schedules(account, payer.address)
            if own.workflow == name and can_start(own) and own.schedule not in plan.ending
        ]
        for overview in active if is_rollback else ():
            payer.progress.warn(
                f"Schedule {overview.schedule} of {name} ({overview.starts}) may not match that release, because a "
                f"rollback changes no schedule. To stop it, run `hourglass schedule pause {overview.schedule}`."
            )
        if is_rollback and not active and await _has_closed_schedule(account, name):
            payer.progress.warn(
                f"The schedules of {name} were ended, and a rollback creates none. To restore them, publish that "
                "release's source."
            )
        views = [
            await account.schedules.view(overview.schedule, CHECKED_OCCURRENCES)
            for overview in active
            if _has_occurrences(overview)
        ]
    await _check_streams(payer, definition, views, plan, force)


def _has_occurrences(overview: ScheduleOverview) -> bool:
    """Return True if the times of the schedule's next starts are known, so that they can be checked."""
    match overview.kind:
        case ScheduleKind.TIMED:
            return True
        case ScheduleKind.EVENT:
            return False
        case _:
            assert_never(overview.kind)


async def _has_closed_schedule(account: ScheduleAccount, name: str) -> bool:
    identity = account.address, account.address, name
    return any(
        (overview.owner, overview.creator, overview.workflow) == identity and is_closed(overview.limits)
        for overview in await list_schedules(account.schedules)
    )


async def _check_streams(
    payer: Payer,
    definition: WorkflowDefinition,
    views: Sequence[ScheduleView],
    plan: Plan,
    force: bool,
) -> None:
    latest = await payer.chain.latest_workflow(payer.address, definition.name)
    if latest is None or not (durations := _stream_durations_s(definition)):
        return
    now = (await payer.chain.head()).timestamp
    planned = plan.new_timings.get(definition.name, [])
    for stream in await StreamMover(payer, latest, skipped=plan.dropped).list_running():
        payload = stream.start.payload
        old = stream.version.definition
        existing = [view for view in views if view.schedule.payload == payload]
        new = [timing for timing in planned if timing.payload == payload]
        uncovered = {
            name: lasts_s
            for name, lasts_s in durations.items()
            if not any(_covers(view, now, lasts_s) for view in existing)
            and not any(_will_cover(timing, now, lasts_s) for timing in new)
        }
        if old == definition or not uncovered:
            continue
        before = _stream_durations_s(old)
        # A stream with a new name may replace any earlier stream, so it is compared with the shortest.
        shortest_s = min(before.values(), default=0)
        shortened = [lasts_s for name, lasts_s in uncovered.items() if lasts_s < before.get(name, shortest_s)]
        is_shorter = bool(shortened)
        lasts_s = min(shortened or uncovered.values())
        subject = f"Executions of {definition.name} will last {lasts_s} s"
        stream_id = f"0x{stream.start.execution_id.hex()}"
        if not existing and not new:
            if is_shorter:
                payer.progress.warn(
                    f"{subject}, less than before, and no schedule restarts the stream {stream_id}."
                )
            continue
        schedule = f"schedule {existing[0].address}" if existing else "its new schedule"
        text = (
            f"{subject}, so the stream {stream_id} will have gaps between the starts of "
            f'{schedule}. Lengthen the timeout, or add a more frequent schedule with overlap="start": '
            "use `hourglass schedule create`, or declare an interval and publish with --deposit ETHER."
        )
        # Executions that last as long as before have only the gaps that the author already chose.
        if is_shorter and not force:
            raise invalid_config_error(f"{text} To accept the gaps, pass --force.")
        payer.progress.warn(text)


def _stream_durations_s(definition: WorkflowDefinition) -> dict[str, int]:
    """Return how long each stream lasts, by phase name. The execution's timeout also ends a stream."""
    return {
        phase.name: min(phase.timeout_s, definition.execution_timeout_s or phase.timeout_s)
        for phase in definition.phases
        if phase.is_stream
    }


def _covers(view: ScheduleView, now: int, lasts_s: int) -> bool:
    """Return True if each of the schedule's next starts comes before the previous execution ends."""
    return _leaves_no_gap(view.schedule, (now, *view.upcoming), lasts_s)


def _will_cover(schedule: Schedule, now: int, lasts_s: int) -> bool:
    """Like `_covers`, for a schedule that does not exist yet."""
    timing = replace(schedule, first_at=schedule.first_at or now + schedule.interval_s)
    times = [now]
    while len(times) <= CHECKED_OCCURRENCES and (later := next_occurrence_after(timing, times[-1])):
        times.append(later)
    return _leaves_no_gap(schedule, times, lasts_s)


def _leaves_no_gap(schedule: Schedule, times: Sequence[int], lasts_s: int) -> bool:
    waits = [later - earlier for earlier, later in pairwise(times)]
    return schedule.overlap is not Overlap.SKIP and bool(waits) and max(waits) <= lasts_s
