"""The starts of a timer's busiest day, against a walk through its occurrences."""

import random
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import chain, repeat
from math import ceil

import pytest

from hourglass.workflow.schedules.daily_starts import count_peak_day_starts, is_even
from hourglass.workflow.schedules.occurrences import find_due_occurrence, next_occurrence_after
from hourglass.workflow.schedules.terms import DAY_S, Overlap, Schedule, build_schedule

HOUR_S = 3_600
MONDAY = int(datetime(2026, 1, 5, tzinfo=UTC).timestamp())


def walk_busiest_day(schedule: Schedule, created_at: int, durations_s: Iterator[int]) -> int:
    """Return the most starts of any UTC day in two weeks, if the executions take these times."""
    starts: Counter[int] = Counter()
    next_at = now = next_occurrence_after(schedule, created_at)
    while now < created_at + 15 * DAY_S:
        due = find_due_occurrence(schedule, next_at, now)
        if due.at is None:
            now = due.later
            continue
        starts[now // DAY_S] += 1
        now += next(durations_s)
        next_at = next_occurrence_after(schedule, now - 1 if schedule.overlap is Overlap.SKIP else due.at)
    return max(starts.values())


def draw_uneven_crons(overlap: str, count: int) -> Iterator[tuple[Schedule, int, random.Random]]:
    """Yield crons that repeat every week, each with the duration of its executions."""
    draw = random.Random(7)
    for _ in range(count):
        minutes = draw.choice(["0", "59", "5,50", "*/20"])
        hours = ",".join(map(str, draw.sample(range(24), draw.randint(2, 8))))
        weekdays = draw.choice(["*", "1", "1-5", "0,1,4"])
        catch_up_s = draw.choice([0, 0, 600, 6 * HOUR_S, 3 * DAY_S])
        schedule = build_schedule(f"{minutes} {hours} * * {weekdays}", overlap=overlap, catch_up=catch_up_s)
        duration_s = draw.choice(
            [draw.randint(1, 9) * HOUR_S, draw.randint(60, 4 * HOUR_S), draw.randint(60, 2 * DAY_S)]
        )
        if not is_even(schedule):
            yield schedule, duration_s, draw


@pytest.mark.parametrize("overlap", ["skip", "wait"])
def test_no_day_of_an_uneven_cron_has_more_starts_than_the_count(overlap: str) -> None:
    for schedule, duration_s, draw in draw_uneven_crons(overlap, 40):
        count = ceil(count_peak_day_starts(schedule, duration_s))
        case = (schedule.when, schedule.catch_up_s, duration_s)
        assert walk_busiest_day(schedule, MONDAY - 1, repeat(duration_s)) <= count, case
        created_at = MONDAY + draw.randrange(DAY_S)
        assert walk_busiest_day(schedule, created_at, repeat(duration_s)) <= count, case
        # An action ends an execution early. Limits and budgets add one start for each.
        early_s = [draw.randint(1, duration_s) for _ in range(3)]
        durations_s = chain(early_s, repeat(duration_s))
        assert walk_busiest_day(schedule, MONDAY - 1, durations_s) <= count + len(early_s), case


@pytest.mark.parametrize(
    ("when", "duration_s", "rate"),
    [
        ("1h", 0, 24),
        ("1h", 5_400, 16),
        ("0 * * * *", 7 * HOUR_S, 24 / 7),
        ("2d", 60, 0.5),
        ("0 9 * * 1", 2 * DAY_S, 0.5),
    ],
)
def test_an_even_timer_has_a_daily_rate(when: str, duration_s: int, rate: float) -> None:
    assert count_peak_day_starts(build_schedule(when), duration_s) == rate
