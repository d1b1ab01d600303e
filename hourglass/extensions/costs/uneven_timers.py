"""Forecasts the spending of crons whose starts are unevenly spaced, by following their calendars. Does no I/O.

An average day misleads for such a timer: `*/5 * 1 * *` spends a month's ether in one day. Amounts are in wei.
"""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import pairwise, product
from math import ceil
from typing import NamedTuple, Self

from hourglass.workflow.schedules.occurrences import (
    CALENDAR_CYCLE_DAYS,
    CRON_CACHE_SIZE,
    MINUTE_S,
    next_occurrence_after,
)
from hourglass.workflow.schedules.runway import (
    MAX_FORECAST_DAYS,
    ROUTINE_TOLERANCE,
    SURGE_FACTOR,
    SURGE_PAYMENTS,
    Runway,
    SpendingRate,
    forecast_runway,
    is_running_out,
)
from hourglass.workflow.schedules.terms import DAY_S, Cron, Overlap, RecentSpending, Schedule

HORIZON_S = MAX_FORECAST_DAYS * DAY_S


class FurtherSpending(NamedTuple):
    """The recorded spending that a timer's calendar does not explain."""

    per_start_wei: float
    """The excess of the days that the cron matches, for each of their starts. It recurs only on such days."""
    rate: SpendingRate
    """The excess of the other days, which may recur daily."""


@dataclass(frozen=True, slots=True)
class StartCalendar:
    """The times at which a cron starts executions. The counts err high, and ignore `runs` and `ends`."""

    timing: Schedule
    duration_s: int
    """The duration of an idle execution."""
    days: Sequence[int]
    """The matching days from day 1 to day `CALENDAR_CYCLE_DAYS` of the Unix epoch."""
    times_s: Sequence[int]
    """The starts of a matching day, in seconds after midnight."""

    @classmethod
    def of(cls, timing: Schedule, duration_s: int) -> Self | None:
        """Return a timer's calendar, or None if its occurrences are evenly spaced and a daily rate describes them."""
        if (cron := timing.cron) is None:
            return None
        days = _list_matching_days(replace(cron, minutes=1, hours=1))
        due_s = [
            (60 * hour + minute) * MINUTE_S
            for hour, minute in product(range(24), range(60))
            if cron.hours >> hour & cron.minutes >> minute & 1
        ]
        if not due_s:
            return None
        gaps_s = {later - earlier for earlier, later in pairwise([*due_s, due_s[0] + DAY_S])}
        if len(days) == CALENDAR_CYCLE_DAYS and len(gaps_s) == 1:
            return None
        return cls(timing, duration_s, days, array("L", _apply_overlap(timing, due_s, duration_s)))

    @property
    def average_starts(self) -> float:
        """The starts of an average day, if no execution holds off an occurrence of a later day."""
        return len(self.times_s) * len(self.days) / CALENDAR_CYCLE_DAYS

    def count(self, after: int, until: int, most_per_day: int | None = None) -> int:
        """Return the starts that are later than `after`, and not later than `until`."""
        after = max(after, self.timing.first_at)
        if until <= after:
            return 0
        per_day = len(self.times_s) if most_per_day is None else min(most_per_day, len(self.times_s))
        starts = self._count_until(until, per_day) - self._count_until(after, per_day)
        if self.timing.overlap is Overlap.START or not self.duration_s:
            return starts
        # An execution can also hold off the occurrences of later days.
        return min(starts, (until - after) // self.duration_s + 1)

    def _count_until(self, until: int, per_day: int) -> int:
        day, time_s = divmod(until, DAY_S)
        earlier_days = self._count_days_before(day)
        is_match = self._count_days_before(day + 1) > earlier_days
        return earlier_days * per_day + is_match * min(per_day, bisect_left(self.times_s, time_s + 1))

    def _count_days_before(self, day: int) -> int:
        cycles, rest = divmod(day - 1, CALENDAR_CYCLE_DAYS)
        return cycles * len(self.days) + bisect_left(self.days, rest + 1)

    def count_payable(self, day: int, now: int) -> int:
        """Return the starts for which a day can have paid so far, including late ones and those still running."""
        midnight = day * DAY_S
        carried_s = self.timing.catch_up_s + self.duration_s
        return self.count(midnight - carried_s - 1, min(now, midnight + DAY_S - 1))

    def find_next_start(self, after: int) -> int | None:
        """Return the first start later than `after`, or None if it is beyond the horizon of forecasts."""
        times = range(after, after + HORIZON_S)
        index = bisect_left(times, True, key=lambda until: self.count(after, until) > 0)
        return times[index] if index < len(times) else None

    def measure_further(self, spent: RecentSpending, now: int, payment_wei: float) -> FurtherSpending:
        """Return the excess of the latest active day. While that day lasts, the active day before it counts too."""
        today = now // DAY_S
        last_wei, is_last_due = self._find_excess(spent.day, spent.wei, now, payment_wei)
        previous_wei, is_previous_due = self._find_excess(
            spent.day_before, spent.wei_before, now, payment_wei
        )
        last_days = min(1, now / DAY_S - spent.day)
        is_recent = spent.day >= today - 1
        is_surge = last_wei - SURGE_PAYMENTS * payment_wei > SURGE_FACTOR * previous_wei * last_days
        if spent.day != today:
            previous_wei = 0
        due_wei = max(last_wei * is_last_due, previous_wei * is_previous_due)
        daily_wei = max(
            0 if is_last_due else last_wei / max(1, today - spent.day),
            0 if is_previous_due else previous_wei / max(1, today - spent.day_before),
        )
        return FurtherSpending(due_wei / len(self.times_s), SpendingRate(daily_wei, is_recent and is_surge))

    def _find_excess(self, day: int, wei: int, now: int, payment_wei: float) -> tuple[float, bool]:
        """Return a day's spending beyond its starts, and whether any occurrence was due on that day."""
        due = self.count(day * DAY_S - 1, min(now, (day + 1) * DAY_S - 1))
        starts = due or self.count_payable(day, now)
        is_usual = wei <= (starts + 1) * payment_wei * ROUTINE_TOLERANCE
        return (0 if is_usual else wei - starts * payment_wei), due > 0


@lru_cache(CRON_CACHE_SIZE)
def _list_matching_days(at_midnight: Cron) -> Sequence[int]:
    timing = Schedule("", 0, at_midnight, ends_at=(CALENDAR_CYCLE_DAYS + 1) * DAY_S)
    days = array("H")
    at: int | None = 0
    while (at := next_occurrence_after(timing, at or 0)) is not None:
        days.append(at // DAY_S)
    return days


def _apply_overlap(timing: Schedule, due_s: Sequence[int], duration_s: int) -> Sequence[int]:
    """Return the occurrences of a day that start an execution, if none is running at midnight."""
    if timing.overlap is Overlap.START:
        return due_s
    started = []
    free_at = 0
    for due_at in due_s:
        # An occurrence waits if it is the first since the running execution began, or if `catch_up` keeps it.
        waits = timing.overlap is Overlap.WAIT and (
            due_at > free_at - duration_s or due_at + timing.catch_up_s >= free_at
        )
        if due_at >= free_at or waits:
            started.append(due_at)
            free_at = max(due_at, free_at) + duration_s
    return started


@dataclass(frozen=True, slots=True)
class TimerSpending:
    """An uneven timer with the cost of each of its starts."""

    calendar: StartCalendar
    start_wei: float
    most_per_day: int | None = None

    def within(self, limit_wei: int, counted_wei: float) -> Self:
        """Return the spending under a daily limit, against which each start counts with `counted_wei`."""
        return replace(self, most_per_day=ceil(limit_wei / counted_wei)) if counted_wei else self

    def sum_wei(self, after: int, until: int) -> float:
        """Return the cost of the starts that are later than `after`, and not later than `until`."""
        return self.start_wei * self.calendar.count(after, until, self.most_per_day)


def forecast_timers(spare_wei: int, rate: SpendingRate, timers: Sequence[TimerSpending], now: int) -> Runway:
    """Return when an amount runs out, if it pays for these timers in addition to a steady rate."""
    if not timers or spare_wei < 0:
        return forecast_runway(spare_wei, rate, now)

    def is_spent(until: int) -> bool:
        steady_wei = rate.daily_wei * (until - now) / DAY_S
        return steady_wei + sum(timer.sum_wei(now, until) for timer in timers) > spare_wei

    until = now + bisect_left(range(now, now + HORIZON_S), True, key=is_spent)
    if until == now + HORIZON_S or (rate.is_too_early and not is_running_out(until, now)):
        return Runway(None, rate.is_too_early)
    return Runway(until)


def find_first_unpaid(
    until: int | None, now: int, next_at: int | None, calendar: StartCalendar | None
) -> int | None:
    """Return the time from which a schedule's starts may fail, if its spare funds are spent at `until`.

    The start that spends the last spare wei still succeeds, because a forecast sets its cost aside.
    """
    if until is not None and until > now and calendar is not None:
        until = calendar.find_next_start(until)
    return until and max(until, next_at or 0)
