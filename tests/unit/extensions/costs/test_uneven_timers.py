"""Every limit, warning and forecast holds for a cron whose starts are unevenly spaced."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property
from itertools import islice, takewhile

import pytest
from cronsim import CronSim

from hourglass import Context, Workflow
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.extensions.costs.executions import ASSUMED_TARIFF, estimate_month
from hourglass.extensions.costs.loads import BUSY_DAY_STARTS, Service
from hourglass.extensions.costs.uneven_timers import StartCalendar
from hourglass.extensions.schedules.contracts.budget import (
    START_GAS,
    Funding,
    Usage,
    default_daily_limit,
    peak_starts,
)
from hourglass.extensions.schedules.contracts.overviews import apply_funding, apply_sponsor, share_balances
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.operations.project.templates import TEMPLATES
from hourglass.operations.review.forecast import Forecast, forecast
from hourglass.operations.review.funding_review import DEPOSIT_RULE, FundingReview
from hourglass.operations.schedules.funding import expected_starts_per_day, funding_warnings
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.runway import ALERT_MARGIN_S
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending, Schedule, build_schedule

GWEI = 10**9
ETHER = 10**18
FEE_WEI = ETHER // 1_000
PRICE_WEI = GWEI + LOWEST_REFUNDED_TIP_WEI
TERMS = ASSUMED_TARIFF.terms
OWNER = Address(b"o" * 20)
NEW_YEAR = int(datetime(2026, 1, 1, tzinfo=UTC).timestamp())
"""A Thursday. The 28-year cycle of calendars restarts on the next day."""
MONTHLY = "*/5 * 1 * *"
BUSY_DAYS = {
    MONTHLY: 288,
    "*/10 9-16 * * 1-5": 48,
    "*/5 0-2 * * *": 36,
    "*/15 * L * *": 96,
    "*/20 * 13 * 5": 72,
    "0,30 * 1-3 1,7 *": 48,
}
"""Uneven crons, with the starts of a day that they match."""
uneven = pytest.mark.parametrize("when", BUSY_DAYS)
both_payers = pytest.mark.parametrize("is_sponsored", [True, False], ids=["balance", "own deposit"])


def list_occurrences(when: str, after: int, count: int) -> list[int]:
    """Return a cron's next occurrences according to an independent implementation."""
    return [int(at.timestamp()) for at in islice(CronSim(when, datetime.fromtimestamp(after, UTC)), count)]


def build_report() -> WorkflowDefinition:
    workflow = Workflow("report", operator_set=1, threshold="66.67%")

    @workflow.immediate(timeout="1m")
    async def report(ctx: Context) -> int:
        return 1

    return workflow.compile()


@dataclass
class Timer:
    """A schedule whose executions cost exactly their estimate."""

    when: str
    is_sponsored: bool = True
    limit_wei: int = 100 * ETHER

    @cached_property
    def timing(self) -> Schedule:
        return build_schedule(self.when)

    @cached_property
    def funding(self) -> Funding:
        definition = build_report()
        return (
            Funding(definition, TERMS.quote(definition), terms=TERMS)
            if self.is_sponsored
            else Funding(definition, FEE_WEI)
        )

    @cached_property
    def published(self) -> Forecast:
        return forecast([Service(self.funding.definition, [self.timing])], ASSUMED_TARIFF, GWEI)

    @property
    def recorded_wei(self) -> int:
        return self.funding.tariff.start_gas() * PRICE_WEI + (0 if self.is_sponsored else FEE_WEI)

    @property
    def start_wei(self) -> int:
        return self.published.peak_day // BUSY_DAYS[self.when] if self.is_sponsored else self.recorded_wei

    def paying_for(self, starts: int) -> int:
        """Return funds with which this many starts succeed, and the next one fails."""
        reserve_wei = self.published.reserve if self.is_sponsored else self.start_wei
        return reserve_wei + starts * self.start_wei - self.start_wei // 2

    def read(
        self, funds_wei: int, now: int, past: list[int], cost: int = 1, today_cost: int = 1
    ) -> ScheduleOverview:
        """Return the forecast after these starts, whose record and whose charges were multiples of the estimate."""
        spent = RecentSpending()
        for at in past:
            spent = spent.with_day(at // DAY_S, spent.spent_on_day(at) + cost * self.recorded_wei)
        today_wei = sum(today_cost * self.start_wei for at in past if at // DAY_S == now // DAY_S)
        overview = ScheduleOverview(
            Address(self.when.encode().ljust(20)),
            OWNER,
            OWNER,
            "report",
            list_occurrences(self.when, now, 1)[0],
            False,
            0 if self.is_sponsored else funds_wei,
            usage=Usage(now, self.timing, spent, self.limit_wei, PRICE_WEI),
        )
        if not self.is_sponsored:
            return apply_funding(overview, self.funding)
        payer = PayerAccount(funds_wei, self.limit_wei, today_wei, 0)
        return apply_funding(apply_sponsor(overview, payer), replace(self.funding, sponsor=payer))


# ── Limits ────────────────────────────────────────────────────────────────────────────────────────────


@uneven
def test_every_daily_limit_pays_for_the_busiest_day_or_warns(when: str) -> None:
    timer = Timer(when)
    definition = timer.funding.definition
    starts = BUSY_DAYS[when]
    start_wei = FEE_WEI + START_GAS * GWEI

    def warnings(limit_wei: int) -> list[str]:
        expected = expected_starts_per_day(definition, timer.timing)
        return list(funding_warnings(expected, start_wei, GWEI, SpendingLimits(limit_wei, GWEI), ETHER))

    default_wei = default_daily_limit(definition, timer.timing, ETHER, FEE_WEI, GWEI)
    assert default_wei >= starts * start_wei
    assert default_wei == default_daily_limit(
        definition, build_schedule(DAY_S // starts), ETHER, FEE_WEI, GWEI
    )
    assert (len(warnings(starts * start_wei - 1)), warnings(starts * start_wei)) == (1, [])
    even = forecast([Service(definition, [build_schedule(DAY_S // starts)])], ASSUMED_TARIFF, GWEI)
    assert timer.published.least_budget == even.least_budget
    assert timer.published.advised_budget == even.advised_budget


@uneven
def test_a_monitors_limit_pays_for_the_alarms_of_a_matching_day(
    when: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(TEMPLATES / "security-monitor")
    definition = load_workflow(str(TEMPLATES / "security-monitor" / "workflow.py")).compile()
    timing = build_schedule(when)
    even = build_schedule(DAY_S // BUSY_DAYS[when])
    assert peak_starts(definition, timing) == peak_starts(definition, even) > BUSY_DAY_STARTS
    assert default_daily_limit(definition, timing, 0, 1, 0) == default_daily_limit(definition, even, 0, 1, 0)


def test_validate_warns_of_a_balance_that_lasts_months_on_average_but_not_one_busy_day() -> None:
    outlook = Timer("* * 1 1 *").published
    needed_wei = outlook.least_balance + outlook.peak_day
    assert outlook.spike_balance < needed_wei - 1
    assert outlook.days(needed_wei - 1, 1) > 300
    assert [finding.rule for finding in FundingReview(outlook, needed_wei - 1).findings()] == [DEPOSIT_RULE]
    assert not list(FundingReview(outlook, needed_wei).findings())


# ── Forecasts ─────────────────────────────────────────────────────────────────────────────────────────


@uneven
@both_payers
def test_the_forecast_names_the_first_unpaid_start_at_any_time(when: str, is_sponsored: bool) -> None:
    timer = Timer(when, is_sponsored)
    per_day = BUSY_DAYS[when]
    starts = list_occurrences(when, NEW_YEAR - 1, 6 * per_day)
    for paid in (5 * per_day // 2, 4 * per_day):
        unpaid_at = starts[paid]
        during = [starts[index] + 1 for index in (0, per_day // 2, per_day - 1, 2 * per_day - 1)]
        after = [starts[per_day - 1] + DAY_S, unpaid_at - ALERT_MARGIN_S - 1, unpaid_at - ALERT_MARGIN_S]
        for now in (*during, *after):
            past = list(takewhile(now.__ge__, starts))
            if now < starts[0]:
                continue  # The list of starts begins later.
            schedule = timer.read(timer.paying_for(paid - len(past)), now, past)
            assert schedule.lasts_until == unpaid_at, (paid, now)
            assert is_deposit_low(schedule, now) == (unpaid_at - now <= ALERT_MARGIN_S)


@both_payers
def test_an_expensive_busy_day_recurs_only_on_the_next_busy_day(is_sponsored: bool) -> None:
    timer = Timer(MONTHLY, is_sponsored)
    starts = list_occurrences(MONTHLY, NEW_YEAR - 1, 2 * 288)
    for now in (starts[287] + 1, starts[287] + 10 * DAY_S):
        schedule = timer.read(timer.paying_for(300), now, starts[:288], cost=3, today_cost=3)
        assert schedule.lasts_until == starts[288 + 100]


def test_charges_beyond_the_estimate_recur_only_on_the_next_busy_day() -> None:
    timer = Timer(MONTHLY)
    starts = list_occurrences(MONTHLY, NEW_YEAR - 1, 2 * 288)
    schedule = timer.read(timer.paying_for(300), starts[287] + 1, starts[:288], today_cost=3)
    assert schedule.lasts_until == starts[288 + 100]


@both_payers
def test_starts_on_a_day_that_the_cron_skips_may_recur_daily(is_sponsored: bool) -> None:
    timer = Timer(MONTHLY, is_sponsored)
    now = NEW_YEAR + 10 * DAY_S + 3_600
    funds_wei = timer.paying_for(1_000)
    next_busy_day = NEW_YEAR + 31 * DAY_S
    assert timer.read(funds_wei, now, [now] * 100).lasts_until == next_busy_day
    assert timer.read(funds_wei, now, [now]).lasts_until > next_busy_day + 80 * DAY_S, (
        "one start may be a late one"
    )


@both_payers
def test_a_busy_day_spends_no_more_than_the_daily_limit(is_sponsored: bool) -> None:
    timer = Timer(MONTHLY, is_sponsored)
    timer.limit_wei = 100 * timer.start_wei - 1
    starts = list_occurrences(MONTHLY, NEW_YEAR - 1, 3 * 288)
    assert timer.read(timer.paying_for(250), NEW_YEAR - 1, []).lasts_until == starts[2 * 288 + 50]


def test_a_steady_service_is_warned_before_another_services_busy_day_empties_their_balance() -> None:
    monthly = Timer(MONTHLY)
    now = NEW_YEAR - 2 * DAY_S
    schedules = [timer.read(monthly.paying_for(200), now, []) for timer in (Timer("0 * * * *"), monthly)]
    assert not is_deposit_low(schedules[0], now)
    for schedule in share_balances(schedules):
        assert NEW_YEAR < schedule.lasts_until < NEW_YEAR + DAY_S


@pytest.mark.parametrize("when", ["1h", "1w", "@daily", "0 8 * * *", "*/15 * * * *"])
def test_an_even_timer_has_no_calendar(when: str) -> None:
    assert StartCalendar.of(build_schedule(when), 0) is None


@pytest.mark.parametrize(
    ("when", "overlap", "duration_s", "starts"),
    [
        ("*/5 9 * * 1", "start", 3_600, 4 * 12),
        ("*/5 9 * * 1", "skip", 3_600, 4),
        ("*/5 9 * * 1", "wait", 3_600, 4 * 2),
        ("0 9 * * 1", "skip", 7 * DAY_S, 4),
        ("0 9 * * 1-5", "skip", 7 * DAY_S, 5),
    ],
)
def test_the_calendar_omits_the_occurrences_that_an_execution_holds_off(
    when: str, overlap: str, duration_s: int, starts: int
) -> None:
    calendar = StartCalendar.of(build_schedule(when, overlap=overlap), duration_s)
    assert calendar.count(NEW_YEAR, NEW_YEAR + 28 * DAY_S) == starts


def test_the_calendar_counts_nothing_before_the_schedule_starts() -> None:
    calendar = StartCalendar.of(build_schedule(MONTHLY, starts=datetime(2026, 1, 20, tzinfo=UTC)), 0)
    assert calendar.find_next_start(NEW_YEAR - DAY_S) == NEW_YEAR + 31 * DAY_S


@pytest.mark.parametrize(("when", "executions"), [("* * 1 * *", 24), ("*/5 9 * * *", 30), ("* * * * *", 720)])
def test_a_months_cost_omits_the_occurrences_of_a_burst_that_a_stream_skips(
    when: str, executions: int
) -> None:
    workflow = Workflow("ticker", operator_set=1, threshold="66.67%")

    @workflow.continuous(interval="1m", timeout="1h")
    async def price(ctx: Context) -> int:
        return 1

    assert estimate_month(workflow.compile(), [build_schedule(when)], ASSUMED_TARIFF).executions == executions
