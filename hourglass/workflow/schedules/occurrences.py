"""Computes when a schedule is due, using the same rules as the `TimedSchedule` contract."""

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, timedelta
from functools import lru_cache
from itertools import accumulate, pairwise

from hourglass.workflow.schedules.terms import DAY_S, Cron, Schedule

MINUTE_S = 60
MINUTES_OF_DAY = 1_440
MAX_SEARCH_DAYS = 366 * 40
"""The number of days to search for a date that matches a cron expression. Forty years are enough for every date to fall
on every weekday.
"""
CALENDAR_CYCLE_DAYS = 28 * 365 + 7
"""Until 2100, dates fall on the same weekdays every 28 years."""
FIRST_DAY = date(1970, 1, 1).toordinal()
CRON_CACHE_SIZE = 64
"""The number of cron expressions whose matching minutes and days are cached."""


@dataclass(frozen=True, slots=True)
class NextOccurrence:
    """The time at which a schedule is next due, which may be now."""

    at: int | None
    """The time of the occurrence that is due now, or None if none is due."""
    later: int | None = None
    """The time of the next occurrence. None if an occurrence is due now or the schedule has ended."""


@dataclass(frozen=True, slots=True)
class Gaps:
    """The range of the times between a schedule's consecutive occurrences. It is one value for an even schedule."""

    shortest_s: int
    longest_s: int


def find_due_occurrence(schedule: Schedule, next_at: int | None, now: int) -> NextOccurrence:
    """Return the schedule's occurrence that is due at `now`. If none is due, return the next occurrence.

    `next_at` is the time of the earliest occurrence that is still unhandled. It is None if the schedule has ended.
    """
    if schedule.runs == 0 or next_at is None:
        return NextOccurrence(None)
    if next_at > now:
        return NextOccurrence(None, next_at)
    if schedule.catch_up_s == 0:
        return NextOccurrence(last_occurrence(schedule, now))
    if next_at + schedule.catch_up_s >= now:
        return NextOccurrence(next_at)
    late = next_occurrence_after(schedule, now - schedule.catch_up_s - 1)
    return NextOccurrence(None, late) if late is None or late > now else NextOccurrence(late)


def next_occurrence_after(schedule: Schedule, after: int) -> int | None:
    """Return the first occurrence later than `after`, or None if there is none. Intervals start at `first_at`."""
    if schedule.interval_s:
        passed = 0 if after < schedule.first_at else (after - schedule.first_at) // schedule.interval_s + 1
        occurrence: int | None = schedule.first_at + passed * schedule.interval_s
    else:
        assert schedule.cron is not None
        occurrence = next(
            _occurrences_from(schedule.cron, max(after, schedule.first_at) // MINUTE_S + 1), None
        )
    return None if occurrence is None or (schedule.ends_at and occurrence >= schedule.ends_at) else occurrence


def last_occurrence(schedule: Schedule, now: int) -> int:
    """Return the last occurrence at or before `now`. The caller must ensure that one exists."""
    until = min(now, schedule.ends_at - 1) if schedule.ends_at else now
    if schedule.interval_s:
        return until - (until - schedule.first_at) % schedule.interval_s
    assert schedule.cron is not None
    return next(_occurrences_until(schedule.cron, until // MINUTE_S))


def measure_gap_before(schedule: Schedule, occurrence: int) -> int:
    """Return the seconds from the previous occurrence to this one, as if the schedule had always existed."""
    if schedule.cron is None:
        return schedule.interval_s
    return occurrence - last_occurrence(schedule, occurrence - 1)


def measure_gaps(schedule: Schedule) -> Gaps:
    """Return the range of a schedule's gaps on any date, ignoring its start, end and number of runs.

    Both bounds are 0 for a cron that matches no time.
    """
    if schedule.cron is None:
        return Gaps(schedule.interval_s, schedule.interval_s)
    return _measure_cron_gaps(schedule.cron)


@lru_cache(CRON_CACHE_SIZE)
def _measure_cron_gaps(cron: Cron) -> Gaps:
    minutes = _matching_minutes(cron)
    days = [day for day, is_match in enumerate(_matching_days(cron)) if is_match]
    if not (minutes and days):
        return Gaps(0, 0)
    within_days = {(later - earlier) * MINUTE_S for earlier, later in pairwise(minutes)}
    between_days = {
        _to_timestamp(later, minutes[0]) - _to_timestamp(earlier, minutes[-1])
        for earlier, later in pairwise([*days, days[0] + CALENDAR_CYCLE_DAYS])
    }
    gaps_s = within_days | between_days
    return Gaps(min(gaps_s), max(gaps_s))


def count_peak_occurrences(schedule: Schedule, window_s: int) -> int:
    """Return the most occurrences in any period of `window_s` seconds, which includes its start but not its end.

    The schedule's own start, end and number of runs are ignored, so the count is an upper bound for a short schedule.
    """
    if schedule.cron is None:
        return -(-window_s // schedule.interval_s)
    times = [minute * MINUTE_S for minute in _matching_minutes(schedule.cron)]
    whole_days, rest_s = divmod(window_s, DAY_S)
    # A fullest window begins at an occurrence, and ends on one of the two days after its whole days.
    return max(
        (
            matching_days * len(times)
            - earlier
            + matches_next * bisect_left(times, time + rest_s)
            + matches_last * bisect_left(times, time + rest_s - DAY_S)
            for matching_days, matches_next, matches_last in _find_day_patterns(schedule.cron, whole_days)
            for earlier, time in enumerate(times)
        ),
        default=0,
    )


@lru_cache(CRON_CACHE_SIZE)
def _find_day_patterns(cron: Cron, length: int) -> frozenset[tuple[int, bool, bool]]:
    """Return the distinct patterns of the periods of `length` days that begin on a matching day.

    A pattern is the number of matching days in the period, and whether each of the next two days matches.
    """
    cycle = _matching_days(cron)
    matches = cycle * (length // len(cycle) + 3)
    before = [0, *accumulate(matches)]
    return frozenset(
        (before[day + length] - before[day], matches[day + length], matches[day + length + 1])
        for day, is_match in enumerate(cycle)
        if is_match
    )


@lru_cache(CRON_CACHE_SIZE)
def _matching_days(cron: Cron) -> tuple[bool, ...]:
    return tuple(_matches_day(cron, day) for day in range(CALENDAR_CYCLE_DAYS))


def _occurrences_from(cron: Cron, minute: int) -> Iterator[int]:
    """Yield occurrence times in ascending order, starting at `minute` (minutes since the Unix epoch)."""
    first, in_day = divmod(minute, MINUTES_OF_DAY)
    for day in range(first, first + MAX_SEARCH_DAYS + 1):
        if _matches_day(cron, day):
            earliest = in_day if day == first else 0
            yield from (
                _to_timestamp(day, minute_of_day)
                for minute_of_day in _matching_minutes(cron)
                if minute_of_day >= earliest
            )


def _occurrences_until(cron: Cron, minute: int) -> Iterator[int]:
    """Yield occurrence times in descending order, starting at `minute` (minutes since the Unix epoch)."""
    first, in_day = divmod(minute, MINUTES_OF_DAY)
    for day in range(first, -1, -1):
        if _matches_day(cron, day):
            last = in_day if day == first else MINUTES_OF_DAY
            yield from (
                _to_timestamp(day, minute_of_day)
                for minute_of_day in reversed(_matching_minutes(cron))
                if minute_of_day <= last
            )


def _matches_day(cron: Cron, day: int) -> bool:
    when = date.fromordinal(FIRST_DAY + day)
    is_last = (when + timedelta(days=1)).day == 1
    by_month = cron.days >> when.day & 1 | (is_last and cron.days & 1)
    by_week = cron.weekdays >> when.isoweekday() % 7 & 1
    matches_day = by_month | by_week if cron.either_day else by_month & by_week
    return bool(matches_day & cron.months >> when.month)


def _to_timestamp(day: int, minute: int) -> int:
    return (day * MINUTES_OF_DAY + minute) * MINUTE_S


@lru_cache(CRON_CACHE_SIZE)
def _matching_minutes(cron: Cron) -> tuple[int, ...]:
    """Return the minutes of the day that match the cron expression."""
    return tuple(
        hour * 60 + minute
        for hour in range(24)
        for minute in range(60)
        if cron.hours >> hour & 1 and cron.minutes >> minute & 1
    )
