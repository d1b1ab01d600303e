"""What schedules have due, as the contracts and the chain's events say. Pure."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from aggregator.leader_rotation import START, Progress, WorkState
from hourglass.extensions.schedules.contracts.port import EventSchedule, Happened, Occurrence
from hourglass.workflow.identifiers import Address, BlockNumber

SETTLED_LOOKS = 3
"""How often a start for an event is seen before it is forgotten: 150 s after it no reorg takes it back."""
MOST_FOLLOWED = 1_000
"""Started events of one schedule that are looked at again."""


@dataclass(slots=True, eq=False)
class DueStart:
    """An occurrence for which an execution is to be started."""

    occurrence: Occurrence
    progress: Progress
    may_restart: bool = False
    """It was started, and may still fail without a result: then another execution is."""

    @property
    def is_started(self) -> bool:
        """Has somebody started an execution?"""
        return self.progress.state is WorkState.SENT

    @property
    def is_settled(self) -> bool:
        """Is there nothing more to do, whatever happens?"""
        return self.is_started and not self.may_restart and self.progress.looks >= SETTLED_LOOKS


@dataclass(slots=True)
class DueStarts:
    """All that is due, by schedule."""

    by_schedule: dict[Address, dict[Occurrence, DueStart]] = field(default_factory=dict)

    def all(self) -> Iterator[DueStart]:
        """Everything that is known."""
        return (one for some in self.by_schedule.values() for one in some.values())

    def waiting(self, schedule: Address) -> int:
        """Occurrences for which nobody has started an execution."""
        return sum(not one.is_started for one in self.by_schedule.get(schedule, {}).values())

    def take_times(self, which: Iterable[Address], due: Sequence[Occurrence], now: float) -> bool:
        """These schedules have this due, one occurrence each, and no longer what they had before. Is there anything?"""
        due_at, has_any = {one.schedule: one for one in due}, False
        for schedule in which:
            known = self.by_schedule.pop(schedule, {})
            found = {one: start for one, start in known.items() if start.progress.is_under_way}
            if (one := due_at.get(schedule)) is not None:
                found[one] = known.get(one) or DueStart(one, Progress(now, START))
            if found:
                self.by_schedule[schedule], has_any = found, True
        return has_any

    def take_events(
        self, schedule: EventSchedule, first: BlockNumber, happened: Happened, now: float
    ) -> bool:
        """These events have happened since the block `first`. Is there anything to start?

        A reorg may have taken others back, and the owner may have resumed the schedule after them. An event is due
        until an execution was started for it for good.
        """
        known, found = self.by_schedule.pop(schedule.address, {}), dict.fromkeys(happened.occurrences)
        kept = {
            one: start
            for one, start in known.items()
            if start.progress.is_under_way
            or one in found
            or (one.at >= schedule.since and not first <= one.at <= happened.through and not start.is_settled)
        }
        over = [one for one, start in kept.items() if start.is_started and one not in found]
        for one in over[:-MOST_FOLLOWED]:
            del kept[one]
        if kept := kept | {one: DueStart(one, Progress(now, START)) for one in found if one not in kept}:
            self.by_schedule[schedule.address] = kept
        return bool(kept)

    def keep(self, schedules: Collection[Address]) -> None:
        """Forget what other schedules have due."""
        for gone in self.by_schedule.keys() - schedules:
            if not any(one.progress.is_under_way for one in self.by_schedule[gone].values()):
                del self.by_schedule[gone]
