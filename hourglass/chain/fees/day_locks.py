"""Counts the locks that leave a balance in one day, which an `AtCostVault` limits to three budgets. Does no I/O.

A lock counts on the day of its start, until it returns. Two locks therefore add up only if both are held at once and
their starts can fall on one day.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.workflow.schedules.occurrences import matching_minutes
from hourglass.workflow.schedules.terms import DAY_S, Overlap, Schedule

START_DELAY_S = 600
"""The allowance for a late start, without which two starts of a daily schedule could seem to share a day."""


@dataclass(frozen=True, order=True, slots=True)
class Start:
    """A start's time in seconds, and the amount that it locks."""

    time: int
    amount: int


def sum_day_locks(starts: Iterable[Start], held_s: int = DAY_S) -> int:
    """Return the most that one day's starts lock at once, if each lock is held for `held_s` seconds."""
    window_s = max(1, min(held_s, DAY_S - START_DELAY_S))
    ordered = sorted(starts)
    oldest = 0
    locked = 0
    most = 0
    for start in ordered:
        locked += start.amount
        while start.time - ordered[oldest].time >= window_s:
            locked -= ordered[oldest].amount
            oldest += 1
        most = max(most, locked)
    return most


def count_day_locks(schedule: Schedule, duration_s: int) -> int:
    """Return the most locks that one day's starts of a schedule hold at once, if each execution lasts this long."""
    if schedule.overlap is not Overlap.START:
        return 1
    if schedule.cron is None:
        times = list(range(0, min(duration_s, DAY_S), schedule.interval_s))
    else:
        times = [60 * minute for minute in matching_minutes(schedule.cron)]
    return max(1, sum_day_locks((Start(time, 1) for time in times), duration_s))
