"""Derives the blocks whose events a schedule has had to start from its owner's changes. This module does no I/O."""

from collections.abc import Sequence
from math import inf
from typing import NamedTuple

from hourglass.workflow.identifiers import Address, BlockNumber


class ScheduleChange(NamedTuple):
    """A `PausedSet` or `LimitsSet` log. A schedule's first one records its creation."""

    block: BlockNumber
    log_index: int
    schedule: Address
    is_paused: bool | None = None
    has_runs: bool | None = None


class Period(NamedTuple):
    """The logs from the start of one block up to a position, which is infinite while the period lasts."""

    first: BlockNumber
    end: tuple[float, int] = (inf, 0)

    def contains(self, block: int, log_index: int) -> bool:
        """Return True if the log at this position is in the period."""
        return self.first <= block and (block, log_index) < self.end

    @property
    def is_open(self) -> bool:
        """True if the schedule can still start the period's events."""
        return self.end[0] == inf


def find_periods(changes: Sequence[ScheduleChange], since: BlockNumber) -> list[Period]:
    """Return a schedule's periods, given all of its changes in order, and the block of its latest activation.

    A pause ends a period, because a resumed schedule ignores all earlier events. A schedule without runs starts the
    events that it has missed once it gets runs again, so only a lack of runs that lasts ends a period.
    """
    periods = list[Period]()
    first: BlockNumber | None = min(since, changes[0].block) if changes else since
    ended_at: tuple[int, int] | None = None
    for change in changes:
        position = change.block, change.log_index
        if change.has_runs is not None:
            ended_at = None if change.has_runs else ended_at or position
        elif change.is_paused and first is not None:
            periods.append(Period(first, ended_at or position))
            first = None
        elif not change.is_paused and first is None:
            first = change.block
    if first is not None:
        periods.append(Period(first) if ended_at is None else Period(first, ended_at))
    return [period for period in periods if (period.first, 0) < period.end]
