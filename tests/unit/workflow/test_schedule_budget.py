"""Until when a schedule's deposit lasts."""

import pytest

from hourglass.workflow.schedules.runway import SpendingRate, forecast_runway, measure_spending
from hourglass.workflow.schedules.terms import (
    DAY_S,
    RecentSpending,
    build_schedule,
    least_starts_per_day,
    occurrences_per_day,
)

NOON = 20_000 * DAY_S + DAY_S // 2


def days_left(
    balance_wei: int, spent: RecentSpending, routine: float = 0, payment_wei: int = 10
) -> float | None:
    """Return the forecast at noon for a timer with `routine` payments a day."""
    further = measure_spending(spent, NOON, payment_wei, routine)
    until = forecast_runway(balance_wei, SpendingRate(routine * payment_wei + further.daily_wei), NOON).until
    return until and (until - NOON) / DAY_S


@pytest.mark.parametrize(
    ("when", "a_day"),
    [
        ("5m", 288),
        ("1w", 1 / 7),
        ("0 8 * * *", 1),
        ("*/15 * * * *", 96),
        ("0 8 * * 1-5", 5 / 7),
        ("0 0 1 1 *", 1 / 365),
        ("0 0 1 * 1", 1 / 7 + 1 / 30.4 - 1 / 7 / 30.4),
    ],
)
def test_a_rhythm_is_so_many_a_day(when: str, a_day: float) -> None:
    assert occurrences_per_day(build_schedule(when)) == pytest.approx(a_day, rel=0.01)


@pytest.mark.parametrize(
    ("when", "hours", "starts"),
    [
        ("1m", 1, 24),
        ("2h", 1, 12),
        ("2h", 3, 6),
        ("*/5 9 * * *", 1, 1),
        ("0 9-16 * * 1", 2, 4 / 7),
        ("0 9 * * *", 48, 0.5),
    ],
)
def test_a_running_execution_skips_occurrences(when: str, hours: int, starts: float) -> None:
    assert least_starts_per_day(build_schedule(when), hours * 3_600) == pytest.approx(starts)


def test_recent_spending_predicts_how_long_the_balance_lasts() -> None:
    # 300 in one and a half days: 200 a day.
    spent = RecentSpending(20_000, 100, 19_999, 200)
    assert days_left(1_000, spent) == 5


def test_a_new_schedule_is_judged_by_its_rhythm() -> None:
    assert days_left(1_000, RecentSpending(), 50) == 2
    assert days_left(1_000, RecentSpending()) is None, "events have none"
    assert days_left(10**18, RecentSpending(), 1) is None, "not within any year that matters"


@pytest.mark.parametrize(
    "spent",
    [
        pytest.param(RecentSpending(20_000, 250, 19_999, 20), id="created before midnight"),
        pytest.param(RecentSpending(20_000, 20, 19_970, 500), id="resumed after a pause"),
        pytest.param(RecentSpending(19_991, 100, 19_990, 500), id="topped up after running dry"),
        pytest.param(RecentSpending(20_000, 20, 19_999, 100), id="after an outage"),
    ],
)
def test_time_without_starts_does_not_lengthen_the_forecast(spent: RecentSpending) -> None:
    assert days_left(1_000, spent, 50) == 2


def test_the_first_start_of_a_long_stream_is_spread_over_its_days() -> None:
    spent = RecentSpending(20_000, 500)
    assert days_left(1_000, spent, 1 / 5, payment_wei=500) == 10
    assert days_left(1_000, spent, payment_wei=500) == 2


def test_a_single_busy_day_is_spread_over_the_quiet_days_since() -> None:
    assert days_left(1_000, RecentSpending(19_990, 1_050)) == 10
