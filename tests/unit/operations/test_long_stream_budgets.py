"""Budgets fit the vault's rule that at most three of them leave a balance in a day, including locks."""

import pytest

from hourglass import Context, Workflow
from hourglass.chain.fees.terms import MAX_BUDGETS_PER_DAY, Terms
from hourglass.extensions.costs.executions import Tariff
from hourglass.extensions.costs.loads import Service
from hourglass.operations.review.forecast import ASSUMED_BASE_FEE_WEI, Forecast, forecast
from hourglass.operations.review.funding_review import BUDGET_RULE, FundingReview

ETHER, DAY_S = 10**18, 86_400
TERMS = Terms(tick_fee=ETHER // 1_440, max_gas_price_wei=500 * 10**9)
"""A day of ticks, one a minute, costs an ether, so that fees outweigh gas."""


def stream(timeout_s: int, name: str = "stream") -> Service:
    workflow = Workflow(name, operator_set=1, threshold="66.67%")
    workflow.every("1m")

    @workflow.continuous(interval="1m", timeout=timeout_s, until=True)
    async def value(ctx: Context) -> bool:
        return False

    return Service.of(workflow)


def price_stream(timeout_s: int, every: str, overlap: str) -> Service:
    """Return a stream without an alarm, whose executions may therefore overlap."""
    workflow = Workflow("prices", operator_set=1, threshold="66.67%")
    workflow.every(every, overlap=overlap)

    @workflow.continuous(interval="1m", timeout=timeout_s, tolerance=1, keep="latest")
    async def price(ctx: Context) -> int:
        return 1

    return Service.of(workflow)


def predict(*services: Service) -> Forecast:
    return forecast(services, Tariff.at_cost(TERMS), ASSUMED_BASE_FEE_WEI)


def budget_warnings(outlook: Forecast, budget: int | None) -> list[str]:
    findings = FundingReview(outlook, budget=budget).findings()
    return [finding.text for finding in findings if finding.rule == BUDGET_RULE]


@pytest.mark.parametrize("days", [(1,), (7,), (7, 7, 4)])
def test_the_advised_budget_admits_every_stream_and_a_renewal_beside_a_whole_budget_of_gas(
    days: tuple[int, ...],
) -> None:
    services = [stream(length * DAY_S, f"stream{index}") for index, length in enumerate(days)]
    outlook, locks = predict(*services), [TERMS.most_fees(service.definition) for service in services]
    assert sum(locks) + max(locks) < (MAX_BUDGETS_PER_DAY - 1) * outlook.advised_budget
    assert sum(locks) < MAX_BUDGETS_PER_DAY * outlook.least_budget
    assert budget_warnings(outlook, None) == []


@pytest.mark.parametrize(
    ("every", "overlap", "timeout_s", "day_locks"),
    [
        ("6d", "start", 6 * DAY_S + 120, 1),
        ("1d", "start", 3 * DAY_S, 1),
        ("@daily", "start", DAY_S + 120, 1),
        ("6h", "start", DAY_S, 4),
        ("6h", "start", 3 * DAY_S, 4),
        ("6h", "start", 7 * 3_600, 2),
        ("6h", "start", 3_600, 1),
        ("0 9-11 * * 1", "start", DAY_S, 3),
        ("0 0,23 * * *", "start", 2 * 3_600, 2),
        ("23h55m", "start", 2 * DAY_S, 2),
        ("10m", "start", 2 * DAY_S, 144),
        ("*/10 * * * *", "start", 2 * DAY_S, 144),
        ("6h", "skip", DAY_S, 1),
    ],
)
def test_locks_add_up_only_if_they_overlap_and_their_starts_share_a_day(
    every: str, overlap: str, timeout_s: int, day_locks: int
) -> None:
    (start,) = predict(price_stream(timeout_s, every, overlap)).starts
    assert start.day_locks == day_locks


@pytest.mark.parametrize(
    ("cron", "timeout_s", "running"),
    [
        ("0 9-11 * * 1", DAY_S, 3),
        ("0 9-17 * * 1", DAY_S, 9),
        ("0 9-17 * * 1-5", 8 * 3_600, 8),
        ("*/10 9 * * *", 3_600, 6),
        ("0 0,23 * * 1,2", 2 * 3_600, 2),
    ],
)
def test_the_least_balance_and_the_budgets_let_a_crons_burst_run(
    cron: str, timeout_s: int, running: int
) -> None:
    """The vault rejects a start with `TooManyRunning` unless the budget covers a day of all running executions."""
    outlook = predict(price_stream(timeout_s, cron, "start"))
    (start,) = outlook.starts
    assert outlook.least_balance >= running * start.stream_fees
    assert outlook.advised_budget >= outlook.least_budget >= running * start.stream_fees
    assert budget_warnings(outlook, None) == []


def predict_job(cron: str, overlap: str, base_fee_wei: int) -> Forecast:
    workflow = Workflow("job", operator_set=1, threshold="66.67%")
    workflow.every(cron, overlap=overlap)

    @workflow.immediate(timeout="1m")
    async def value(ctx: Context) -> int:
        return 1

    return forecast([Service.of(workflow)], Tariff.at_cost(TERMS), base_fee_wei)


@pytest.mark.parametrize("base_fee_wei", [ASSUMED_BASE_FEE_WEI, 10**10])
@pytest.mark.parametrize(
    ("cron", "daily", "overlap"),
    [
        ("*/5 * * * 1", "*/5 * * * *", "start"),
        ("*/5 * 1 * *", "*/5 * * * *", "skip"),
        ("0 9-17 * * 1", "0 9-17 * * *", "wait"),
        ("0 9-11 1 1 *", "0 9-11 * * *", "start"),
    ],
)
def test_the_budgets_pay_for_a_day_on_which_the_cron_matches(
    cron: str, daily: str, overlap: str, base_fee_wei: int
) -> None:
    outlook = predict_job(cron, overlap, base_fee_wei)
    every_day = predict_job(daily, overlap, base_fee_wei)
    assert outlook.advised_budget >= every_day.advised_budget >= every_day.idle_day
    assert outlook.least_budget == every_day.least_budget
    assert outlook.least_budget >= every_day.idle_day > 6 * outlook.idle_day


def predict_guard(*crons: str) -> Forecast:
    """Forecast a service for each cron. Each execution checks a price, and acts only if the price is low."""
    services = []
    for cron in crons:
        workflow = Workflow("guard", operator_set=1, threshold="66.67%")
        workflow.every(cron)

        @workflow.immediate(timeout="1m")
        async def price(ctx: Context) -> int:
            return 100

        @workflow.when(price < 97, timeout="1m")
        async def respond(ctx: Context) -> int:
            return 1

        services.append(Service.of(workflow))
    return predict(*services)


@pytest.mark.parametrize(
    ("crons", "daily"),
    [
        (["*/5 * 1 * *"], ["*/5 * * * *"]),
        (["*/5 * * * 1-5"], ["*/5 * * * *"]),
        (["0 9-17 1 1 *"], ["0 9-17 * * *"]),
        (["*/5 * 1 * *", "0 9-17 * * 1"], ["*/5 * * * *", "0 9-17 * * *"]),
    ],
)
def test_the_actions_of_a_day_fit_beside_the_starts_of_a_crons_busiest_day(
    crons: list[str], daily: list[str]
) -> None:
    outlook = predict_guard(*crons)
    every_day = predict_guard(*daily)
    budget = every_day.idle_day + every_day.headroom + 10 * every_day.action
    review = FundingReview(outlook, budget=budget)
    assert review.as_json()["actions per day"] == 10
    assert "allows about 10 actions a day" in " ".join(review.lines())
    assert outlook.actions_per_day(budget - 1) == 9
    # A day's cost and the time that a balance lasts still follow the average.
    assert int(review.as_json()["idle day"]) < every_day.idle_day
    assert outlook.days(100 * ETHER) > every_day.days(100 * ETHER)


def test_a_weekly_crons_long_stream_does_not_count_whole_on_one_day() -> None:
    outlook = predict(price_stream(6 * DAY_S, "0 0 * * 1", "start"))
    assert outlook.least_budget < outlook.starts[0].lock // 2


def test_a_six_day_stream_with_a_short_overlap_needs_a_budget_for_one_lock() -> None:
    outlook = predict(price_stream(6 * DAY_S + 120, "6d", "start"))
    (start,) = outlook.starts
    assert outlook.least_budget < start.lock // 2
    (advice,) = budget_warnings(outlook, start.lock // 2)
    assert ("on a busy day" in advice, "gaps" in advice) == (True, False)


def test_a_budget_that_covers_a_day_but_not_the_lock_is_named_with_the_length_that_fits() -> None:
    outlook, budget = predict(stream(7 * DAY_S)), 2 * ETHER
    (start,), (warning,) = outlook.starts, budget_warnings(outlook, budget)
    assert (start.is_admitted(budget), start.fitting_percent(budget)) == (False, 85)
    assert "admits no start of stream" in warning
    assert "85 %" in warning
    assert predict(stream(7 * DAY_S * 85 // 100)).starts[0].is_admitted(budget)


def test_no_shorter_stream_is_advised_if_the_budget_does_not_cover_a_day() -> None:
    outlook = predict(stream(7 * DAY_S))
    (warning,) = budget_warnings(outlook, ETHER // 2)
    assert ("admits no start" in warning, "would fit" in warning) == (True, False)


@pytest.mark.parametrize(("budget", "is_rejected_today"), [(2 * ETHER, False), (ETHER // 2, True)])
def test_a_vault_without_the_daily_bound_rejects_no_start_for_its_lock(
    budget: int, is_rejected_today: bool
) -> None:
    review = FundingReview(predict(stream(7 * DAY_S)), budget=budget, is_capped=False)
    (warning,) = (finding.text for finding in review.findings() if finding.rule == BUDGET_RULE)
    assert ("admits no start" in warning, "leaves gaps" in warning) == (is_rejected_today,) * 2
    assert ("after a switch" in warning) != is_rejected_today
