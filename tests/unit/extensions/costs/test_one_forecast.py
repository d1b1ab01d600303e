"""`validate`, `publish`, `status`, `schedule list` and the alerts tell an author the same about its money."""

import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cache
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from aggregator.extensions.delivery.metrics import DepositForecasts
from aggregator.extensions.schedules.metrics import schedule_metric_families
from hourglass import Context, Workflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GasAccount, GasDeposits
from hourglass.chain.fees.gas_reserves import GasReserve
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.chain.transactions.storage_costs import AMSTERDAM, STANDARD_PRICES, StoragePrices
from hourglass.cli.common.schedule_rows import schedule_row
from hourglass.extensions.costs.executions import ASSUMED_TARIFF, Tariff
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.delivery.contracts.reimbursement import Offer
from hourglass.extensions.schedules.contracts.budget import Funding, Usage
from hourglass.extensions.schedules.contracts.overviews import apply_funding, apply_sponsor, share_balances
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import describe_schedule
from hourglass.extensions.services.funds import read_gas_funds, read_vault_funds
from hourglass.extensions.services.health import ServiceFunds, ServiceHealth, ServiceState
from hourglass.extensions.services.recent_logs import MAX_LOGS, RecentLogs
from hourglass.extensions.services.sources import Window
from hourglass.extensions.services.text import describe_money
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.operations.project.templates import TEMPLATES, templates
from hourglass.operations.review.forecast import Forecast, forecast
from hourglass.operations.review.funding_review import FundingReview
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.runway import is_running_out
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending

GWEI, ETHER, HOUR_S, TODAY = 10**9, 10**18, 3_600, 20_000
MIDNIGHT, NOON = TODAY * DAY_S, TODAY * DAY_S + DAY_S // 2
OWNER, VAULT, TERMS = Address(b"o" * 20), Address(b"v" * 20), ASSUMED_TARIFF.terms
TOO_EARLY = "too little history"
CHAIN, NO_LOGS = AsyncMock(chain_id=1), AsyncMock(find=AsyncMock(return_value=()))
NO_STARTS = SimpleNamespace(iter_occurrences=tuple)


@cache
def load(name: str) -> Service:
    """Return a template's service, or that of an hourly workflow."""
    if name != "hourly":
        with patch.object(sys, "path", list(sys.path)):
            return Service.of(load_workflow(str(TEMPLATES / name / "workflow.py")))
    workflow = Workflow(name, operator_set=1, threshold="66.67%")

    @workflow.immediate(timeout="5m")
    async def report(ctx: Context) -> int:
        return 1

    workflow.every("1h")
    return Service.of(workflow)


@dataclass
class Author:
    """A service whose schedule a balance pays for."""

    service: Service
    storage: StoragePrices = STANDARD_PRICES
    base_fee_wei: int = GWEI // 2

    @property
    def published(self) -> Forecast:
        return forecast([self.service], Tariff.at_cost(TERMS, self.storage), self.base_fee_wei)

    def record(self, start_times: Sequence[float], fee_wei: int) -> RecentSpending:
        """Return what the schedule's contract records of these starts."""
        gas = Tariff.at_cost(TERMS, self.storage).start_gas(not self.service.schedules)
        spent, wei = RecentSpending(), fee_wei + gas * (self.base_fee_wei + LOWEST_REFUNDED_TIP_WEI)
        for at in map(int, start_times):
            spent = spent.with_day(at // DAY_S, spent.spent_on_day(at) + wei)
        return spent

    def schedule(
        self,
        balance_wei: int,
        now: int,
        starts: Sequence[float] = (),
        today_wei: int = 0,
        sponsored: bool = True,
    ) -> ScheduleOverview:
        timing, definition = next(iter(self.service.schedules), None), self.service.definition
        usage = Usage(
            now,
            timing,
            self.record(starts, 0 if sponsored else TERMS.quote(definition)),
            2**96 - 1,
            self.base_fee_wei + LOWEST_REFUNDED_TIP_WEI,
        )
        payer = PayerAccount(balance_wei, 100 * ETHER, today_wei, 0) if sponsored else None
        overview = ScheduleOverview(
            Address(definition.name.encode().ljust(20)),
            OWNER,
            OWNER,
            definition.name,
            timing and now + 1,
            False,
            0 if sponsored else balance_wei,
            awaits=None if timing else SimpleNamespace(topics=(), at_least=0),
            usage=usage,
        )
        funding = Funding(
            definition, TERMS.quote(definition), terms=TERMS, sponsor=payer, storage=self.storage
        )
        return apply_funding(apply_sponsor(overview, payer) if payer else overview, funding)


def money_line(now: int, *funds: ServiceFunds) -> str:
    return describe_money(ServiceHealth("name", OWNER, ServiceState.HEALTHY, (), now, funds=funds))[0]


async def status_line(schedule: ScheduleOverview) -> str:
    """Return the `money` line of `hourglass status`."""
    values = {"feeVault": VAULT, "creditOf": schedule.sponsor and schedule.sponsor.balance}

    async def view(contract: str, address: Address, function: str, *arguments: object) -> object:
        return values[function]

    window = SimpleNamespace(view=view, chain=CHAIN, cache=NO_LOGS, head=None)
    return money_line(
        schedule.usage.now, *[each async for each in read_vault_funds(window, OWNER, [schedule], None, ())]
    )


def days_in(text: str, suffix: str = "") -> int:
    return int(re.search(rf"([\d,]+) days?{suffix}", text)[1].replace(",", ""))


def raises_alert(schedule: ScheduleOverview) -> bool:
    work, history = (
        SimpleNamespace(overview=[schedule], starts=NO_STARTS, started=0, abandoned=0),
        MetricHistory(),
    )
    history.update(list(schedule_metric_families(work)), schedule.usage.now)
    (rule,) = (each for each in RULES if each.name == "HourglassScheduleRunsDry")
    is_warned = describe_schedule(schedule, schedule.usage.now).cause is Reason.SCHEDULE_RUNS_DRY
    assert bool(rule.condition.evaluate(history)) == is_warned, "the commands warn when the alert fires"
    return is_warned


@pytest.mark.parametrize("storage", [STANDARD_PRICES, AMSTERDAM], ids=["before the fork", "after the fork"])
@pytest.mark.parametrize("name", [*templates(), "hourly"])
async def test_every_command_gives_the_same_forecast(name: str, storage: StoragePrices) -> None:
    for base_fee_wei in (GWEI // 2, 20 * GWEI):
        author = Author(load(name), storage, base_fee_wei)
        found, is_timed = author.published, bool(author.service.schedules)
        daily_wei = found.idle_day if is_timed else found.action
        balance_wei = found.reserve + 100 * daily_wei + daily_wei // 2
        line = FundingReview(found, balance_wei).lines()[-1]
        assert days_in(line, "" if is_timed else " with one action a day") == 100
        per_day = (
            Funding(author.service.definition, terms=TERMS)
            .load(*author.service.schedules or [None])
            .idle_starts
        )
        starts = [MIDNIGHT + 60 + count * DAY_S / (per_day or 1) for count in range(110)]
        # An event's first day has no forecast.
        for age_h in (0.1, 23.9, 24.1, 36, 103)[0 if is_timed else 2 :]:
            now = MIDNIGHT + int(age_h * HOUR_S)
            past = [at for at in starts if at <= now]
            # An execution may be charged on the day of its start, or on that of the next.
            today_wei = int(sum(at // DAY_S == now // DAY_S for at in past) * daily_wei / (per_day or 1))
            schedule = author.schedule(balance_wei, now, past, today_wei)
            assert days_in(await status_line(schedule)) == 100, age_h
            listed = datetime.fromisoformat(schedule_row(schedule)["lasts until"]).replace(tzinfo=UTC)
            assert 99 <= (listed.timestamp() - now) / DAY_S <= 101
            for days, is_low in ((3.1, False), (2.9, True)):
                low = author.schedule(found.reserve + int(days * daily_wei), now, past, today_wei)
                assert raises_alert(low) == is_low, age_h


def burst(end: int, count: int = 12, gap_s: int = 10) -> list[int]:
    return [end - gap_s * number for number in reversed(range(count))]


def daily(first_day: int, last_day: int) -> list[int]:
    return [(TODAY + day) * DAY_S + HOUR_S for day in range(first_day, last_day + 1)]


BURSTS = {
    "on the first day": (NOON, burst(NOON)),
    "across the first midnight": (MIDNIGHT + 60, burst(MIDNIGHT + 60)),
    "just before the first midnight": (MIDNIGHT + 5, burst(MIDNIGHT - 5)),
    "after a pause": (NOON, [*daily(-9, -6), *burst(NOON)]),
    "after quiet days": (NOON, [*daily(-3, -1), *burst(NOON)]),
}


@pytest.mark.parametrize("sponsored", [True, False], ids=["balance", "own deposit"])
@pytest.mark.parametrize("name", ["security-monitor", "fraud-desk"])
@pytest.mark.parametrize("case", BURSTS)
async def test_a_burst_of_starts_gives_no_figure_and_no_alert(name: str, case: str, sponsored: bool) -> None:
    schedule = Author(load(name)).schedule(20 * ETHER, *BURSTS[case], sponsored=sponsored)
    assert TOO_EARLY in await status_line(schedule)
    assert (schedule_row(schedule)["lasts until"], raises_alert(schedule)) == ("", False)


def test_a_burst_that_has_spent_a_third_of_the_rest_raises_the_alert() -> None:
    author = Author(load("fraud-desk"))
    found = author.published
    assert raises_alert(author.schedule(found.reserve + 35 * found.action, NOON, burst(NOON)))


async def test_the_owners_own_starts_count_although_no_schedule_records_them() -> None:
    author = Author(load("hourly"))
    day_wei = author.published.idle_day
    assert 30 < days_in(await status_line(author.schedule(100 * day_wei, NOON, today_wei=3 * day_wei))) < 40
    assert TOO_EARLY in await status_line(author.schedule(100 * day_wei, NOON, today_wei=9 * day_wei))
    assert raises_alert(author.schedule(100 * day_wei, NOON, today_wei=50 * day_wei))


@pytest.mark.parametrize("now", [MIDNIGHT + 60, NOON])
async def test_the_day_after_a_pause_counts_and_a_top_up_only_adds_days(now: int) -> None:
    author = Author(load("fraud-desk"))
    found, starts = author.published, [*daily(-9, -8), *range(MIDNIGHT - DAY_S, now, HOUR_S)]
    for days in (10, 20):
        schedule = author.schedule(found.reserve + int((days + 0.5) * 24 * found.action), now, starts)
        assert days_in(await status_line(schedule)) == days


async def test_two_services_on_one_balance_share_its_forecast() -> None:
    authors = [Author(load(name)) for name in ("hourly", "security-monitor", "fraud-desk")]
    together = forecast([each.service for each in authors[:2]], ASSUMED_TARIFF, GWEI // 2)
    schedules = [each.schedule(ETHER, NOON) for each in authors[:2]]
    for schedule in share_balances(schedules):
        assert days_in(await status_line(schedule)) == pytest.approx(together.days(ETHER), abs=1)
    hourly, *_ = share_balances([*schedules, authors[2].schedule(ETHER, NOON, burst(NOON))])
    assert TOO_EARLY in await status_line(hourly), "the other service's burst spends the same balance"


# ── Gas deposits ──────────────────────────────────────────────────────────────────────────────────────

PAYMENT_WEI = ETHER // 30_000


def gas_account(balance_wei: int, now: int, payments: Sequence[int]) -> GasAccount:
    today_wei = PAYMENT_WEI * sum(at // DAY_S == now // DAY_S for at in payments)
    return GasAccount(
        balance_wei,
        min(balance_wei, max(today_wei, 100 * PAYMENT_WEI) - today_wei),
        max(today_wei, 100 * PAYMENT_WEI),
    )


async def gas_funds(balance_wei: int, now: int, payments: Sequence[int]) -> ServiceFunds:
    """Read a deposit on a chain whose block numbers are their timestamps."""
    topics = load_contract("GasDeposits").event_topic("Reimbursed"), *[bytes(32)] * 3
    logs = [SimpleNamespace(block=at, topics=topics, data=PAYMENT_WEI.to_bytes(32)) for at in payments]

    async def block(number: int) -> SimpleNamespace:
        return SimpleNamespace(number=number, timestamp=number)

    window = Window(RecentLogs(Mock(chain_id=1, block=block)), await block(now), 0, 0)
    deposits = AsyncMock(address=GAS_DEPOSITS)
    deposits.account.return_value = gas_account(balance_wei, now, payments)
    with (
        patch.object(GasDeposits, "of_sponsor", AsyncMock(return_value=deposits)),
        patch.object(RecentLogs, "find", AsyncMock(return_value=logs[-MAX_LOGS:])),
    ):
        return await read_gas_funds(window, OWNER, [])


@pytest.mark.parametrize("case", [*BURSTS, "one payment"])
async def test_a_burst_of_payments_gives_no_figure_and_no_alarm(case: str) -> None:
    now, payments = BURSTS.get(case, (NOON, [NOON - 2]))
    funds = await gas_funds(ETHER * 4 // 10, now, payments)
    assert funds.lasts_until is None
    assert TOO_EARLY in money_line(now, funds)
    assert TOO_EARLY in money_line(
        now, funds, replace(funds, lasts_until=now + 50 * DAY_S, is_too_early=False)
    )


@pytest.mark.parametrize("now", [MIDNIGHT + 60, NOON])
@pytest.mark.parametrize(
    "earlier",
    [daily(-7, -7), range(MIDNIGHT - 2 * DAY_S, MIDNIGHT - DAY_S, HOUR_S)],
    ids=["after a pause", "steady"],
)
@pytest.mark.parametrize("days", [2.9, 3.1, 40])
async def test_status_and_the_alert_forecast_a_gas_deposit_alike(
    now: int, earlier: Sequence[int], days: float
) -> None:
    payments, forecasts = [*earlier, *range(MIDNIGHT - DAY_S, now, HOUR_S)], DepositForecasts()
    per_day_wei, reserved = 24 * PAYMENT_WEI, GasReserve()
    balance_wei = int(days * per_day_wei)
    funds = await gas_funds(balance_wei, now, payments)
    assert (funds.lasts_until - now) / DAY_S == pytest.approx(days, rel=0.03)
    assert is_running_out(funds.lasts_until, now) == (days < 3)
    for at in (MIDNIGHT - 60, now):
        account = gas_account(
            balance_wei if at == now else ETHER, at, [each for each in payments if each <= at]
        )
        work = Mock(now=7.0, chain=Mock(chain_id=1, clock=Mock(return_value=at)))
        tracked = Mock(
            offer=Offer("", account=account, reserve=reserved), read_at=0.0, value=Mock(creator=OWNER)
        )
        until = forecasts.update(work, tracked)
    assert (until - now) / DAY_S == pytest.approx(days, rel=0.001)


async def test_payments_beyond_the_limit_of_logs_still_count() -> None:
    funds = await gas_funds(10 * DAY_S * PAYMENT_WEI, MIDNIGHT + 60, burst(MIDNIGHT + 60, MAX_LOGS + 1, 1))
    assert (funds.lasts_until - MIDNIGHT) / DAY_S == pytest.approx(10, rel=0.01)
