"""Counts the executions that a timer starts in a UTC day, after its overlap policy has held off some occurrences.

The counts ignore the schedule's start, end and number of runs, and the late starts after an outage.
"""

from collections.abc import Sequence
from math import ceil

from hourglass.workflow.schedules.occurrences import (
    count_peak_occurrences,
    list_times_of_day,
    measure_gaps,
    measure_share_of_days,
)
from hourglass.workflow.schedules.terms import DAY_S, Overlap, Schedule, occurrences_per_day


def is_even(schedule: Schedule) -> bool:
    """Return True if all gaps between the occurrences are equal, as those of an interval or of `0 9 * * 1` are."""
    gaps = measure_gaps(schedule)
    return gaps.shortest_s == gaps.longest_s


def count_peak_day_occurrences(schedule: Schedule) -> float:
    """Return the occurrences of a cron's busiest day, or the daily rate of an interval, which has no bursts."""
    return occurrences_per_day(schedule) if schedule.cron is None else count_peak_occurrences(schedule, DAY_S)


def count_peak_day_starts(schedule: Schedule, duration_s: int) -> float:
    """Return the starts of a timer's busiest day, if each execution lasts this long.

    For an uneven cron, no day has more. For an even timer, the result is a daily rate, which a single day can exceed by
    less than one start.
    """
    occurrences = count_peak_day_occurrences(schedule)
    if schedule.overlap is Overlap.START or not duration_s:
        return occurrences
    if schedule.cron is None or is_even(schedule):
        return min(occurrences, DAY_S / duration_s)
    if duration_s <= measure_gaps(schedule).shortest_s:
        return occurrences
    times_s = list_times_of_day(schedule.cron)
    starts = _count_started(schedule, times_s, duration_s) + _count_carried(schedule, times_s, duration_s)
    return min(starts, ceil(DAY_S / duration_s))


def count_average_day_starts(schedule: Schedule, duration_s: int) -> float | None:
    """Return the starts of an average day, or None unless executions can hold off an uneven cron's occurrences.

    The count assumes that no execution holds off an occurrence of a later day.
    """
    if schedule.cron is None or schedule.overlap is Overlap.START or not duration_s or is_even(schedule):
        return None
    starts = _count_started(schedule, list_times_of_day(schedule.cron), duration_s)
    return starts * measure_share_of_days(schedule.cron)


def _count_started(schedule: Schedule, times_s: Sequence[int], duration_s: int) -> int:
    """Return the occurrences of a matching day that start an execution, if none is running at midnight."""
    started = 0
    free_at = 0
    for due_at in times_s:
        if schedule.overlap is Overlap.SKIP:
            is_started = due_at >= free_at
        elif schedule.catch_up_s:
            is_started = due_at + schedule.catch_up_s >= free_at
        else:
            # All occurrences since the latest start share one waiting start.
            is_started = not started or due_at > free_at - duration_s
        if is_started:
            started += 1
            free_at = max(due_at, free_at) + duration_s
    return started


def _count_carried(schedule: Schedule, times_s: Sequence[int], duration_s: int) -> int:
    """Return the most starts that can still be waiting at midnight."""
    if schedule.overlap is Overlap.SKIP:
        return 0
    if not schedule.catch_up_s:
        return int(times_s[-1] + duration_s > DAY_S)
    work_s = len(times_s) * duration_s
    # A queue grows from day to day only if a day's executions take more than a day.
    wait_s = schedule.catch_up_s if work_s > DAY_S else min(schedule.catch_up_s, work_s)
    return count_peak_occurrences(schedule, wait_s) if times_s[-1] + wait_s >= DAY_S else 0
