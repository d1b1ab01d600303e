"""When a schedule is due. That the contract decides the same:
tests/integration/extensions/schedules/test_schedules_port.py."""

import random
from bisect import bisect_left
from dataclasses import replace
from datetime import UTC, datetime
from itertools import islice, pairwise

import pytest
from cronsim import CronSim

from hourglass.workflow.schedules.occurrences import (
    Gaps,
    NextOccurrence,
    count_peak_occurrences,
    find_due_occurrence,
    measure_gap_before,
    measure_gaps,
    next_occurrence_after,
)
from hourglass.workflow.schedules.terms import DAY_S, UNLIMITED_RUNS, Cron, Schedule, build_schedule

HOUR = 3_600
START = 1_700_000_000


def field(draw: random.Random, first: int, last: int) -> str:
    low, high = sorted(draw.choices(range(first, last + 1), k=2))
    return draw.choice(["*", f"*/{draw.randint(1, 9)}", f"{low}", f"{low}-{high}", f"{low},{high}"])


def test_cron_expressions_come_round_as_cron_has_it() -> None:
    draw = random.Random(7)
    drawn = [
        " ".join(field(draw, *bounds) for bounds in ((0, 59), (0, 23), (1, 28), (1, 12), (0, 7)))
        for _ in range(60)
    ]
    for expression in ("0 0 29 2 *", "0 12 1-7 * 1", "30 4 */2 * 0", "59 23 31 12 *", "30 8 L * *", *drawn):
        one, at = build_schedule(expression), START
        expected = [
            int(when.timestamp()) for when in islice(CronSim(expression, datetime.fromtimestamp(at, UTC)), 9)
        ]
        for moment in expected:
            assert next_occurrence_after(one, at) == moment, expression
            assert find_due_occurrence(one, moment, moment + 59) == NextOccurrence(moment), expression
            at = moment
        assert find_due_occurrence(one, expected[0], expected[-1]) == NextOccurrence(expected[-1]), (
            "of many the latest"
        )


def test_a_day_that_does_not_exist_never_comes() -> None:
    thirtieth_of_february = Cron(1, 1, 1 << 30, 1 << 2, 127, False)
    assert next_occurrence_after(Schedule("", 0, thirtieth_of_february), START) is None


HOURLY = replace(build_schedule("1h"), first_at=START + HOUR)


@pytest.mark.parametrize(
    ("terms", "since", "now", "expected"),
    [
        (HOURLY, 1, 0.5, NextOccurrence(None, START + HOUR)),
        (HOURLY, 1, 10.9, NextOccurrence(START + 10 * HOUR)),
        (replace(HOURLY, ends_at=START + 3 * HOUR), 1, 10, NextOccurrence(START + 2 * HOUR)),
        (replace(HOURLY, runs=0), 1, 10, NextOccurrence(None)),
        (replace(HOURLY, catch_up_s=3 * HOUR), 1, 10.1, NextOccurrence(START + 8 * HOUR)),
        (replace(HOURLY, catch_up_s=3 * HOUR), 9, 10.1, NextOccurrence(START + 9 * HOUR)),
        (replace(HOURLY, catch_up_s=60), 1, 10.5, NextOccurrence(None, START + 11 * HOUR)),
        (replace(HOURLY, catch_up_s=60, ends_at=START + 3 * HOUR), 1, 10, NextOccurrence(None)),
    ],
)
def test_late_occurrences_are_caught_up_within_the_terms(
    terms: Schedule, since: int, now: float, expected: NextOccurrence
) -> None:
    assert terms.runs in (0, UNLIMITED_RUNS)
    assert find_due_occurrence(terms, START + since * HOUR, START + int(now * HOUR)) == expected
    assert find_due_occurrence(terms, None, START + int(now * HOUR)) == NextOccurrence(None)


def count_by_brute_force(times: list[int], window_s: int) -> int:
    return max(bisect_left(times, time + window_s) - index for index, time in enumerate(times))


def test_the_peak_of_generated_schedules_is_that_of_their_listed_occurrences() -> None:
    """These schedules repeat every week, so five weeks hold their fullest window of up to three."""
    draw = random.Random(11)
    crons = []
    for _ in range(15):
        minutes = draw.choice(["0", "59", "5,50", "*/20"])
        hours = draw.choice(["0,23", field(draw, 0, 23)])
        crons.append(f"{minutes} {hours} * * {field(draw, 0, 7)}")
    for when in (*crons, *(draw.randint(HOUR, 3 * DAY_S) for _ in range(10))):
        schedule = build_schedule(when)
        times = [START]
        while times[-1] < START + 35 * DAY_S and (later := next_occurrence_after(schedule, times[-1])):
            times.append(later)
        del times[0]
        gaps_s = [draw.choice(times[1:4]) - times[0] + offset_s for offset_s in (-1, 0, 1)]
        for window_s in (0, 1, DAY_S, *gaps_s, *draw.sample(range(21 * DAY_S), 5)):
            assert count_peak_occurrences(schedule, window_s) == count_by_brute_force(times, window_s), (
                when,
                window_s,
            )


@pytest.mark.parametrize(
    ("cron", "window_s", "peak"),
    [
        ("0 0,23 * * 1", 2 * HOUR, 1),
        ("0 0,23 * * 1,2", 2 * HOUR, 2),
        ("0 0,23 1,31 1,12 *", 2 * HOUR, 2),
        ("0 0,23 1,29 2,3 *", 2 * HOUR, 2),
        ("0 0 13 * 5", DAY_S + 1, 2),
        ("0 0 L * *", 28 * DAY_S, 1),
        ("0 0 L * *", 28 * DAY_S + 1, 2),
        ("0 0 29 2 *", 40 * 365 * DAY_S, 10),
        ("* * * * *", 30 * DAY_S, 43_200),
    ],
)
def test_the_peak_of_a_cron_covers_every_date(cron: str, window_s: int, peak: int) -> None:
    assert count_peak_occurrences(build_schedule(cron), window_s) == peak


@pytest.mark.parametrize(
    "when",
    ["*/7 * * * *", "0 8 * * 1", "0 9-17 * * 1-5", "0 0,23 * * *", "0 */6 1 * *", "0 0 L * *", "0 0 13 * 5"],
)
def test_a_crons_gaps_are_those_between_its_occurrences(when: str) -> None:
    schedule = build_schedule(when)
    times = [int(at.timestamp()) for at in islice(CronSim(when, datetime.fromtimestamp(START, UTC)), 120)]
    gaps_s = [later - earlier for earlier, later in pairwise(times)]
    assert [measure_gap_before(schedule, at) for at in times[1:]] == gaps_s
    assert measure_gaps(schedule) == Gaps(min(gaps_s), max(gaps_s))


def test_a_cron_that_matches_no_date_has_no_gaps() -> None:
    february_30 = replace(Cron.parse("0 0 1 2 *"), days=1 << 30)
    assert measure_gaps(Schedule("", 0, february_30)) == Gaps(0, 0)
