"""Bounds the executions that a timer starts on its busiest day.

The counts ignore the schedule's start, end and number of runs, and the late starts after an outage.
"""

from hourglass.workflow.schedules.occurrences import count_peak_occurrences, measure_gaps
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

    The count assumes that every occurrence starts, as long as the executions fit into the day. It therefore errs high
    for a burst that an execution skips. It is a rate, which a single day can exceed by less than one start.
    """
    occurrences = count_peak_day_occurrences(schedule)
    if schedule.overlap is Overlap.START or not duration_s:
        return occurrences
    return min(occurrences, DAY_S / duration_s)
