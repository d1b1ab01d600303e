"""Adds up the locks that have left a balance in one day, which an `AtCostVault` limits to three budgets. Does no I/O.

A lock counts on the day of its start, until it returns. Two locks therefore add up only if both are held at once and
their starts can fall on one day.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.workflow.schedules.terms import DAY_S

START_DELAY_S = 600
"""The allowance for a late start, without which two starts of a daily schedule could seem to share a day."""


@dataclass(frozen=True, order=True, slots=True)
class Start:
    """A start's time in seconds, and the amount that it locks."""

    time: int
    amount: int


def sum_day_locks(starts: Iterable[Start]) -> int:
    """Return the most that one day's starts have locked, given the observed starts of running executions."""
    window_s = DAY_S - START_DELAY_S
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
