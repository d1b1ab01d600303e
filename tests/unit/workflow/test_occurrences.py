"""When a schedule is due. That the contract decides the same:
tests/integration/extensions/schedules/test_schedules_port.py."""

import random
from dataclasses import replace
from datetime import UTC, datetime
from itertools import islice

import pytest
from cronsim import CronSim

from hourglass.workflow.schedules.occurrences import (
    NextOccurrence,
    find_due_occurrence,
    next_occurrence_after,
)
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, Cron, Schedule, build_schedule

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
