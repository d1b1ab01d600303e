"""Takes the snapshots of the start job's schedules that the console displays."""

from dataclasses import dataclass, replace
from typing import assert_never

from aggregator.extensions.schedules.jobs.due_starts import DueStart
from aggregator.extensions.schedules.jobs.starts import StartWork
from hourglass.extensions.schedules.contracts.listing import rank_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import PossibleStart
from hourglass.workflow.schedules.terms import ScheduleKind


@dataclass(frozen=True, slots=True)
class ScheduleSnapshot:
    """A schedule's state as displayed in the console."""

    stands: ScheduleOverview
    error: str
    """The reason why the due occurrence has not started, or an empty string if nothing prevents it."""
    due: PossibleStart | None = None
    """The first occurrence that is waiting to be started, if any."""


def take_snapshots(job: StartWork) -> tuple[ScheduleSnapshot, ...]:
    """Return the state of all schedules, for display.

    Schedules that belong to their workflow's creator come first. The other schedules follow, ordered by deposit.
    """
    start_snapshots = []
    for overview in rank_schedules(job.overview):
        waiting = (
            due for due in job.starts.by_schedule.get(overview.schedule, {}).values() if not due.is_started
        )
        first = next(waiting, None)
        skip = job.current_skip(overview.schedule)
        stands = overview if skip is None else replace(overview, next_at=skip.next_at)
        error = "" if first is None else job.start_error(first)
        start_snapshots.append(
            ScheduleSnapshot(
                stands, error, None if first is None else _to_possible_start(job, first, overview.kind)
            )
        )
    return tuple(start_snapshots)


def _to_possible_start(job: StartWork, start: DueStart, kind: ScheduleKind) -> PossibleStart:
    match kind:
        case ScheduleKind.TIMED:
            return PossibleStart(start.occurrence.at)
        case ScheduleKind.EVENT:
            now = 0 if job.head is None else job.head.timestamp
            return PossibleStart(now - int(job.now - start.progress.since), start.occurrence.at)
        case _:
            assert_never(kind)
