"""Limits, costs and forecasts for a cron whose starts are unevenly spaced."""

from collections import Counter
from datetime import UTC, datetime
from math import ceil

import pytest

from hourglass import Context, EarlyStop, Workflow
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.extensions.costs.executions import ASSUMED_TARIFF, MONTH_DAYS, estimate_month
from hourglass.extensions.costs.loads import BUSY_DAY_STARTS, Load, Service
from hourglass.extensions.schedules.contracts.budget import (
    START_GAS,
    Funding,
    Usage,
    count_starts_without_actions,
    count_worst_case_starts,
    default_daily_limit,
)
from hourglass.extensions.schedules.contracts.overviews import apply_funding, apply_sponsor, share_balances
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.operations.project.templates import TEMPLATES
from hourglass.operations.review.forecast import Forecast, forecast
from hourglass.operations.schedules.funding import funding_warnings
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending, build_schedule

GWEI = 10**9
ETHER = 10**18
FEE_WEI = ETHER // 1_000
PRICE_WEI = GWEI + LOWEST_REFUNDED_TIP_WEI
TERMS = ASSUMED_TARIFF.terms
OWNER = Address(b"o" * 20)
NEW_YEAR = int(datetime(2026, 1, 1, tzinfo=UTC).timestamp())
MONDAY = NEW_YEAR + 4 * DAY_S
TODAY = MONDAY // DAY_S
HOUR_S = 3_600
NO_SPENDING = RecentSpending()
START_WEI = ASSUMED_TARIFF.start_gas() * PRICE_WEI
"""The amount that a sponsored timer records for a start."""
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


def build_report() -> WorkflowDefinition:
    workflow = Workflow("report", operator_set=1, threshold="66.67%")

    @workflow.immediate(timeout="1m")
    async def report(ctx: Context) -> int:
        return 1

    return workflow.compile()


def build_stream(timeout: str | int) -> WorkflowDefinition:
    workflow = Workflow("ticker", operator_set=1, threshold="66.67%")

    @workflow.continuous(interval="4m", timeout=timeout, tolerance=1, keep="latest")
    async def price(ctx: Context) -> int:
        return 1

    return workflow.compile()


@pytest.fixture
def monitor(monkeypatch: pytest.MonkeyPatch) -> WorkflowDefinition:
    monkeypatch.syspath_prepend(TEMPLATES / "security-monitor")
    return load_workflow(str(TEMPLATES / "security-monitor" / "workflow.py")).compile()


def predict(definition: WorkflowDefinition, when: str | int) -> Forecast:
    """Return the forecast of `workflow validate` and `release publish`."""
    return forecast([Service(definition, [build_schedule(when)])], ASSUMED_TARIFF, GWEI)


def read(
    definition: WorkflowDefinition,
    when: str | None,
    now: int,
    payer: PayerAccount | None = None,
    spent: RecentSpending = NO_SPENDING,
    deposit_wei: int = 0,
    number: int = 1,
) -> ScheduleOverview:
    """Return a schedule as `status` shows it. It awaits events without `when`, and has a deposit without `payer`."""
    timing = when and build_schedule(when, payload=bytes([number]))
    overview = ScheduleOverview(
        Address(bytes([number]) * 20),
        OWNER,
        OWNER,
        definition.name,
        timing and next_occurrence_after(timing, now),
        False,
        deposit_wei,
        awaits=None if timing else object(),
        usage=Usage(now, timing, spent, 100 * ETHER, PRICE_WEI),
    )
    funding = Funding(definition, TERMS.quote(definition), terms=TERMS, sponsor=payer)
    return apply_funding(apply_sponsor(overview, payer) if payer else overview, funding)


def price_execution(definition: WorkflowDefinition, when: str | None = "1h") -> int:
    """Return the wei that one execution takes from a balance."""
    return read(definition, when, MONDAY, PayerAccount(ETHER, ETHER, 0, 0)).start_wei


# ── Limits ────────────────────────────────────────────────────────────────────────────────────────────


@uneven
def test_every_daily_limit_pays_for_the_busiest_day_or_warns(when: str) -> None:
    definition = build_report()
    timing = build_schedule(when)
    starts = BUSY_DAYS[when]
    start_wei = FEE_WEI + START_GAS * GWEI

    def warnings(limit_wei: int) -> list[str]:
        expected = count_starts_without_actions(definition, timing)
        return list(funding_warnings(expected, start_wei, GWEI, SpendingLimits(limit_wei, GWEI), ETHER))

    default_wei = default_daily_limit(definition, timing, ETHER, FEE_WEI, GWEI)
    assert default_wei >= starts * start_wei
    assert default_wei == default_daily_limit(
        definition, build_schedule(DAY_S // starts), ETHER, FEE_WEI, GWEI
    )
    assert (len(warnings(starts * start_wei - 1)), warnings(starts * start_wei)) == (1, [])
    outlook = predict(definition, when)
    even = predict(definition, DAY_S // starts)
    assert outlook.least_budget == even.least_budget
    assert outlook.advised_budget == even.advised_budget


@uneven
def test_a_monitors_limit_pays_for_the_alarms_of_a_matching_day(
    when: str, monitor: WorkflowDefinition
) -> None:
    timing = build_schedule(when)
    even = build_schedule(DAY_S // BUSY_DAYS[when])
    assert (
        count_worst_case_starts(monitor, timing) == count_worst_case_starts(monitor, even) > BUSY_DAY_STARTS
    )
    assert default_daily_limit(monitor, timing, 0, 1, 0) == default_daily_limit(monitor, even, 0, 1, 0)


@pytest.mark.parametrize(
    "when", ["* 9 * * 1", "0 9-17 * * *", "0 0,8,16,17 * * *", "0 */5 * * *", "0 */7 * * *", "*/5 * 1 * *"]
)
@pytest.mark.parametrize("duration_s", [HOUR_S, 3 * HOUR_S, 5 * HOUR_S - 300, 7 * HOUR_S - 300])
def test_costs_and_budgets_cover_the_streams_that_really_start(when: str, duration_s: int) -> None:
    definition = build_stream(duration_s)
    timing = build_schedule(when)
    starts = Counter()
    at = next_occurrence_after(timing, NEW_YEAR - 1)
    while at < NEW_YEAR + 12 * MONTH_DAYS * DAY_S:
        starts[at // DAY_S] += 1
        at = next_occurrence_after(timing, at + duration_s - 1)

    assert estimate_month(definition, [timing], ASSUMED_TARIFF).executions >= starts.total() // 12
    assert ceil(Load.of(Service(definition, [timing]), ASSUMED_TARIFF).peak_day.results) >= max(
        starts.values()
    )
    assert predict(definition, when).least_budget > max(starts.values()) * price_execution(definition)


def test_a_days_cost_covers_a_burst_whose_executions_end_early() -> None:
    workflow = Workflow("poll", operator_set=1, threshold="66.67%")

    @workflow.continuous(interval=30, updates=115, timeout="1h", tolerance=1)
    async def answer(ctx: Context) -> int:
        raise EarlyStop(1)

    definition = workflow.compile()
    burst_wei = predict(definition, "*/5 9 * * *").idle_day
    assert burst_wei == pytest.approx(12 * predict(definition, "0 9 * * *").idle_day)


# ── Forecasts ─────────────────────────────────────────────────────────────────────────────────────────


def warns_of_simultaneous_starts(when: str) -> bool:
    """Return True if a warning comes an hour before 20 schedules are due, whose balance pays for 10 executions."""
    definition = build_report()
    payer = PayerAccount(10 * price_execution(definition), ETHER, 0, 0)
    now = MONDAY + 8 * HOUR_S
    schedules = share_balances(read(definition, when, now, payer, number=number) for number in range(1, 21))
    return any(is_deposit_low(schedule, now) for schedule in schedules)


def test_weekly_schedules_warn_before_the_simultaneous_starts_that_their_balance_cannot_pay() -> None:
    assert warns_of_simultaneous_starts("0 9 * * 1")


def test_a_monitors_deposit_warns_before_a_day_of_alarms_that_it_cannot_pay(
    monitor: WorkflowDefinition,
) -> None:
    now = MONDAY - HOUR_S
    when = "* 9-16 * * 1"
    start_wei = read(monitor, when, now, deposit_wei=ETHER).start_wei
    last_mondays = RecentSpending(TODAY - 7, 400 * start_wei, TODAY - 14, 400 * start_wei)
    kept_wei = price_execution(monitor) - Load.of(Service(monitor), ASSUMED_TARIFF).execution.fee
    assert 400 * kept_wei > 7 * start_wei, "the gas of that day alone exceeds the deposit"
    assert is_deposit_low(read(monitor, when, now, spent=last_mondays, deposit_wei=7 * start_wei), now)


@pytest.mark.parametrize("when", ["1w", "0 9 * * 1", "0 9 5 * *"])
def test_the_forecast_ends_at_the_next_start_if_the_owner_has_spent_as_much_today_as_remains(
    when: str,
) -> None:
    definition = build_report()
    wei = 500 * price_execution(definition)
    payer = PayerAccount(wei, 100 * ETHER, wei, 0)
    schedule = read(definition, when, MONDAY + 12 * HOUR_S, payer, RecentSpending(TODAY, START_WEI))
    assert schedule.lasts_until == schedule.next_at


@pytest.mark.parametrize(("when", "timer_starts"), [("*/30 * * * *", 19), ("*/10 9-16 * * 1-5", 1)])
def test_an_event_services_steady_spending_is_not_charged_to_each_start_of_a_cron(
    when: str, timer_starts: int
) -> None:
    """A day has 240 events and 48 starts of the timer. The balance pays for 30 such days."""
    definition = build_report()
    now = MONDAY + DAY_S + 9 * HOUR_S + 60
    event_wei = price_execution(definition, None)
    timer_wei = price_execution(definition)
    day_wei = 240 * event_wei + 48 * timer_wei
    payer = PayerAccount(30 * day_wei, 20 * day_wei, 90 * event_wei + timer_starts * timer_wei, 0)
    event_gas_wei = ASSUMED_TARIFF.start_gas(True) * PRICE_WEI
    events = RecentSpending(TODAY + 1, 90 * event_gas_wei, TODAY, 240 * event_gas_wei)
    timers = RecentSpending(TODAY + 1, timer_starts * START_WEI, TODAY, 48 * START_WEI)
    schedules = share_balances(
        [read(definition, None, now, payer, events), read(definition, when, now, payer, timers, number=2)]
    )
    assert min(schedule.lasts_until for schedule in schedules) > now + 25 * DAY_S


def test_a_running_long_stream_holds_off_the_next_starts_in_the_forecast() -> None:
    """A 7-day stream began an hour ago, and the balance pays for the next one."""
    definition = build_stream("7d")
    when = "0 9 * * 1-5"
    now = MONDAY + 10 * HOUR_S
    payer = PayerAccount(
        predict(definition, when).reserve + price_execution(definition) * 9 // 10, 100 * ETHER, 0, 1
    )
    assert not is_deposit_low(read(definition, when, now, payer, RecentSpending(TODAY, START_WEI)), now)


# ── Known limitations ─────────────────────────────────────────────────────────────────────────────────


def read_monthly(is_sponsored: bool, starts_left: int, now: int, past: dict[int, int]) -> ScheduleOverview:
    """Return the monthly cron with funds for this many starts. `past` has the starts made, by a time on their day."""
    definition = build_report()
    execution_wei = price_execution(definition)
    start_wei = START_WEI if is_sponsored else read(definition, MONTHLY, now).start_wei
    spent = NO_SPENDING
    for at, starts in past.items():
        spent = spent.with_day(at // DAY_S, starts * start_wei)
    if not is_sponsored:
        # A deposit pays at most what its start sends.
        execution_wei = min(execution_wei, start_wei)
        return read(
            definition, MONTHLY, now, spent=spent, deposit_wei=start_wei + starts_left * execution_wei
        )
    balance_wei = predict(definition, MONTHLY).reserve + starts_left * execution_wei
    today_wei = spent.spent_on_day(now) // start_wei * execution_wei
    return read(definition, MONTHLY, now, PayerAccount(balance_wei, 100 * ETHER, today_wei, 0), spent)


@both_payers
@pytest.mark.parametrize(
    "past", [{}, {NEW_YEAR - 61 * DAY_S: 288, NEW_YEAR - 31 * DAY_S: 288}], ids=["first", "later"]
)
def test_funds_for_half_a_busy_day_get_their_warning_only_on_that_day(
    is_sponsored: bool, past: dict[int, int]
) -> None:
    before = NEW_YEAR - HOUR_S
    assert not is_deposit_low(read_monthly(is_sponsored, 144, before, past), before)
    during = NEW_YEAR + 4 * HOUR_S - 1
    assert is_deposit_low(read_monthly(is_sponsored, 144 - 48, during, past | {during: 48}), during)


def test_monthly_schedules_that_are_due_together_get_no_warning_beforehand() -> None:
    assert not warns_of_simultaneous_starts("0 9 5 * *")


@both_payers
def test_funds_for_two_more_busy_days_get_an_early_warning_late_on_a_busy_day(is_sponsored: bool) -> None:
    now = NEW_YEAR + 23 * HOUR_S - 1
    assert is_deposit_low(read_monthly(is_sponsored, 12 + 2 * 288, now, {now: 276}), now)


def test_an_hourly_timer_warns_early_on_the_day_after_a_busy_day_of_its_balance() -> None:
    definition = build_report()
    now = NEW_YEAR + DAY_S + 60
    balance_wei = predict(definition, MONTHLY).reserve + 2 * 288 * price_execution(definition)
    payer = PayerAccount(balance_wei, 100 * ETHER, 0, 0)
    monthly = read(definition, MONTHLY, now, payer, RecentSpending(NEW_YEAR // DAY_S, 288 * START_WEI))
    hourly = read(definition, "0 * * * *", now, payer, number=2)
    assert [is_deposit_low(schedule, now) for schedule in share_balances([monthly, hourly])] == [False, True]


def test_both_forecasts_count_the_occurrences_of_a_burst_that_a_stream_skips() -> None:
    definition = build_stream("1h")
    outlook = predict(definition, "*/5 9 * * *")
    balance_wei = outlook.reserve + 24 * price_execution(definition)
    schedule = read(definition, "*/5 9 * * *", MONDAY, PayerAccount(balance_wei, ETHER, 0, 0))
    assert schedule.lasts_until == pytest.approx(MONDAY + 2 * DAY_S, abs=60)
    assert outlook.days(balance_wei) in (1, 2)
