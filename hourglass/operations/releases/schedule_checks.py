"""Compares a release with the creator's schedules, before a switch sends anything.

A schedule's terms are immutable and belong to no release, so a switch changes the code that a schedule starts, but not
when the schedule starts it.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

from hourglass.extensions.schedules.contracts.client import ScheduleView
from hourglass.operations.payer import Payer
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules, parse_limits
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.schedules import Overlap, Schedule

CHECKED_OCCURRENCES = 32
"""The number of upcoming occurrences that are checked, because a cron schedule's waits differ in length."""


async def check_schedules(
    payer: Payer,
    definition: WorkflowDefinition,
    declared: WorkflowStartRules | None,
    *,
    creates_declared: bool = False,
    reuses_idle: bool = False,
    force: bool = False,
) -> None:
    """Name the schedules that may not match a release's workflow, and check that its running streams stay covered.

    Args:
        payer: The creator.
        definition: The workflow in the release.
        declared: The schedules in the release's code, or None if the code is not available.
        creates_declared: Whether the command will create the declared schedules.
        reuses_idle: Whether it will leave out those that exist, but are paused, have ended or have run out of funds.
        force: Whether to warn about a new gap instead of refusing.

    Raises:
        ConfigError: The switch would open a gap in a scheduled stream.
    """
    name, views = definition.name, []
    planned = list(declared.times if declared and creates_declared else ())
    if payer.network.chain.schedules is not None:
        account = await open_schedule_account(payer)
        # The amounts are not part of the comparison.
        creator = ScheduleCreator(account, payer.address, name, *parse_limits(payer.network, "1", None, None))
        active = await creator.reusable_schedules()
        for overview in active:
            if declared is None:
                problem = "may not match that release, because a rollback changes no schedule"
            elif await creator.count_missing(declared, [overview]) == len(declared):
                problem = "is not declared in this release, but will start its code"
            else:
                continue
            payer.progress.note(
                f"! Schedule {overview.schedule} of {name} ({overview.starts}) {problem}. "
                f"To stop it, run `hourglass schedule pause {overview.schedule}`."
            )
        if (
            declared
            and not creates_declared
            and (not active or await creator.count_missing(declared, active))
        ):
            payer.progress.note(
                f"→ {name} declares schedules. To create them, publish with --deposit ETHER, or declare "
                "`funding.deposit`."
            )
        views = [
            await account.schedules.view(overview.schedule, CHECKED_OCCURRENCES)
            for overview in active
            if not overview.is_for_events
        ]
        if planned and reuses_idle:
            owned = await replace(creator, is_declared=True).reusable_schedules()
            planned = [
                each for each in planned if await creator.count_missing(WorkflowStartRules((each,)), owned)
            ]
    await _check_streams(payer, definition, views, planned, force)


async def _check_streams(
    payer: Payer,
    definition: WorkflowDefinition,
    views: Sequence[ScheduleView],
    planned: Sequence[Schedule],
    force: bool,
) -> None:
    latest = await payer.chain.latest_workflow(payer.address, definition.name)
    if latest is None or not (durations := _stream_durations_s(definition)):
        return
    now = (await payer.chain.head()).timestamp
    for stream in await StreamMover(payer, latest).list_running():
        payload, old = stream.start.payload, stream.version.definition
        existing = [view for view in views if view.schedule.payload == payload]
        new = [each for each in planned if each.payload == payload]
        uncovered = {
            name: lasts_s
            for name, lasts_s in durations.items()
            if not any(_covers(view, now, lasts_s) for view in existing)
            and not any(_will_cover(each, now, lasts_s) for each in new)
        }
        if old == definition or not uncovered:
            continue
        before = _stream_durations_s(old)
        # A stream with a new name may replace any earlier stream, so it is compared with the shortest.
        shortest_s = min(before.values(), default=0)
        shortened = [lasts_s for name, lasts_s in uncovered.items() if lasts_s < before.get(name, shortest_s)]
        is_shorter, lasts_s = bool(shortened), min(shortened or uncovered.values())
        subject = f"Executions of {definition.name} will last {lasts_s} s"
        stream_id = f"0x{stream.start.execution_id.hex()}"
        if not existing:
            if is_shorter:
                payer.progress.note(
                    f"! {subject}, less than before, and no schedule restarts the stream {stream_id}."
                )
            continue
        text = (
            f"{subject}, so the stream {stream_id} will have gaps between the starts of schedule "
            f'{existing[0].address}. Lengthen the timeout, or add a more frequent schedule with overlap="start": '
            "use `hourglass schedule create`, or declare an interval and publish with --deposit ETHER."
        )
        # Executions that last as long as before have only the gaps that the author already chose.
        if is_shorter and not force:
            raise invalid_config_error(f"{text} To accept the gaps, pass --force.")
        payer.progress.note(f"! {text}")


def _stream_durations_s(definition: WorkflowDefinition) -> dict[str, int]:
    """Return how long each stream lasts, by phase name. The execution's timeout also ends a stream."""
    return {
        phase.name: min(phase.timeout_s, definition.execution_timeout_s or phase.timeout_s)
        for phase in definition.phases
        if phase.is_stream
    }


def _covers(view: ScheduleView, now: int, lasts_s: int) -> bool:
    """Return True if each of the schedule's next starts comes before the previous execution ends."""
    waits = [later - earlier for earlier, later in pairwise((now, *view.upcoming))]
    return view.schedule.overlap is not Overlap.SKIP and bool(waits) and max(waits) <= lasts_s


def _will_cover(schedule: Schedule, now: int, lasts_s: int) -> bool:
    """Like `_covers`, for a schedule that does not exist yet. A cron schedule counts only once it exists."""
    return (
        schedule.overlap is not Overlap.SKIP
        and 0 < schedule.interval_s <= lasts_s
        and schedule.first_at <= now + lasts_s
    )
