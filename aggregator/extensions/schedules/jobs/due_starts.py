"""Tracks the due occurrences of schedules, based on contract state and chain events. This module does no I/O."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from aggregator.work.retries import RetryState, WorkState
from aggregator.work.retry_policies import SCHEDULE_RETRY_POLICY
from hourglass.extensions.schedules.contracts.port import (
    EventScan,
    EventSchedule,
    Occurrence,
    Skip,
    StartRejection,
)
from hourglass.workflow.identifiers import Address, BlockNumber

CHECKS_UNTIL_FINAL = 3
"""How many times a started execution is checked before it counts as safe from reorgs. The checks take about 150 s."""
MAX_RECHECKED_STARTS = 1_000
"""Maximum number of events per schedule that stay tracked after their executions have started.

These events are checked again, in case of a reorg. An execution that fails later brings its event back.
"""


@dataclass(slots=True, eq=False)
class DueStart:
    """An occurrence for which an execution is to be started."""

    occurrence: Occurrence
    progress: RetryState
    may_restart: bool = False
    """True if the occurrence may need a restart later, because its execution can still fail without a result."""
    rejection: StartRejection | None = None
    """The reason why the last check did not lead to a start."""

    @property
    def skip(self) -> Skip | None:
        """Set if the last check found that the occurrence is skipped. It then counts as started."""
        return None if self.rejection is None else self.rejection.skip

    @property
    def is_started(self) -> bool:
        """True if this node or another account has started an execution for the occurrence."""
        return self.progress.state is WorkState.SENT

    @property
    def awaits_recovery(self) -> bool:
        """True if the event's execution has ended, and only a later check starts the next."""
        is_unchecked = self.is_started and not self.progress.rechecks
        return is_unchecked or (self.rejection is not None and self.rejection.check_in_s is not None)

    @property
    def is_final(self) -> bool:
        """True if the start is final: it is safe from reorgs and cannot need a restart."""
        return self.is_started and not self.may_restart and self.progress.rechecks >= CHECKS_UNTIL_FINAL


@dataclass(slots=True)
class DueStarts:
    """The due occurrences of all schedules, grouped by schedule."""

    by_schedule: dict[Address, dict[Occurrence, DueStart]] = field(default_factory=dict)

    def iter_occurrences(self) -> Iterator[DueStart]:
        """Iterate over all tracked occurrences, whether started or not."""
        return (start for starts in self.by_schedule.values() for start in starts.values())

    def count_unstarted(self, schedule: Address) -> int:
        """Count the schedule's occurrences that have not been started."""
        return sum(not start.is_started for start in self.by_schedule.get(schedule, {}).values())

    def update_timed_occurrences(
        self, schedules: Iterable[Address], due: Sequence[Occurrence], now: float
    ) -> bool:
        """Update the due occurrences of the given time-based schedules.

        An old occurrence is kept only while its start is in progress. Returns True if any of these schedules has an
        occurrence afterwards.
        """
        due_at = {occurrence.schedule: occurrence for occurrence in due}
        has_any = False
        for schedule in schedules:
            known = self.by_schedule.pop(schedule, {})
            starts = {occurrence: start for occurrence, start in known.items() if start.progress.is_in_flight}
            if (occurrence := due_at.get(schedule)) is not None:
                starts[occurrence] = known.get(occurrence) or DueStart(
                    occurrence, RetryState(now, SCHEDULE_RETRY_POLICY)
                )
            if starts:
                self.by_schedule[schedule] = starts
                has_any = True
        return has_any

    def merge_events(
        self, schedule: EventSchedule, first: BlockNumber, happened: EventScan, now: float
    ) -> bool:
        """Update a schedule's tracked events with the results of a scan that began at block `first`.

        An event is dropped if a reorg removed it, or if it occurred before the owner last resumed the schedule. Any
        other event stays tracked until its start is final.

        Returns True if the schedule has any tracked events afterwards.
        """
        known = self.by_schedule.pop(schedule.address, {})
        occurrences = dict.fromkeys(happened.occurrences)
        kept = {
            occurrence: start
            for occurrence, start in known.items()
            if start.progress.is_in_flight
            or occurrence in occurrences
            or (
                occurrence.at >= schedule.since
                and not first <= occurrence.at <= happened.through
                and not start.is_final
            )
        }
        started_earlier = [
            occurrence
            for occurrence, start in kept.items()
            if start.is_started and occurrence not in occurrences and not start.awaits_recovery
        ]
        for occurrence in started_earlier[:-MAX_RECHECKED_STARTS]:
            del kept[occurrence]
        if kept := kept | {
            occurrence: DueStart(occurrence, RetryState(now, SCHEDULE_RETRY_POLICY))
            for occurrence in occurrences
            if occurrence not in kept
        }:
            self.by_schedule[schedule.address] = kept
        return bool(kept)

    def track_event(self, occurrence: Occurrence, now: float) -> DueStart:
        """Track an event that the latest scans do not cover, unless it is tracked already."""
        starts = self.by_schedule.setdefault(occurrence.schedule, {})
        return starts.setdefault(occurrence, DueStart(occurrence, RetryState(now, SCHEDULE_RETRY_POLICY)))

    def check_again(self, occurrence: Occurrence, now: float) -> None:
        """Make an event due whose execution has missed a phase."""
        start = self.track_event(occurrence, now)
        if start.is_started:
            start.may_restart = True
            start.progress.forget_rechecks()
            start.progress.retry_now(now)

    def retain_schedules(self, schedules: Collection[Address]) -> None:
        """Stop tracking the schedules that are not in `schedules`. Starts that are already in progress are kept."""
        for removed in self.by_schedule.keys() - schedules:
            if not any(start.progress.is_in_flight for start in self.by_schedule[removed].values()):
                del self.by_schedule[removed]
