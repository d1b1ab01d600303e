"""A schedule's default limit fits an earlier vault's default fees, and its forecast warns in time."""

import sys
from dataclasses import dataclass, replace

import pytest

from hourglass import Context, Workflow
from hourglass.extensions.costs.executions import SCHEDULED_START
from hourglass.extensions.fees.earlier.meter import StreamRate
from hourglass.extensions.schedules.contracts.budget import (
    START_GAS,
    Funding,
    Usage,
    count_starts_with_actions,
    default_daily_limit,
    starts_on_demand,
)
from hourglass.extensions.schedules.payers.earlier.own_deposit import forecast_depletion
from hourglass.operations.project.templates import TEMPLATES, templates
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.execution.watching import acts_on_alarms
from hourglass.workflow.schedules.runway import ALERT_MARGIN_S
from hourglass.workflow.schedules.terms import DAY_S, RecentSpending, build_schedule

NOW = 20_000 * DAY_S
GWEI, PHASE_FEE_WEI = 10**9, 5 * 10**16
RATE = StreamRate(per_second=10**10, gas_allowance=2 * 10**16, per_tick=99 * 10**10)
DEPOSITS_ETHER = {"price-oracle": 5, "yield": 6}
"""The deposits that the templates of release 0.7.0 suggest, if not 10 ether."""


@dataclass
class Service:
    deposit_wei: int
    usage: Usage
    funding: Funding

    def start_wei(self, gwei: int = 1) -> int:
        return self.funding.fee_wei + START_GAS * gwei * GWEI

    def is_low(self, balance_wei: int, credit_wei: int = 0) -> bool:
        until = forecast_depletion(
            balance_wei, None, self.usage, replace(self.funding, credit_wei=credit_wei)
        ).until
        return until is not None and until <= NOW + ALERT_MARGIN_S


@pytest.fixture(params=templates())
def service(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Service:
    monkeypatch.setattr(sys, "path", list(sys.path))
    folder = TEMPLATES / request.param
    deposit_wei = DEPOSITS_ETHER.get(request.param, 10) * 10**18
    workflow = load_workflow(str(folder / "workflow.py"))
    definition, timing = workflow.compile(), next(iter(workflow.schedules), None)
    fee_wei = PHASE_FEE_WEI * len(definition.phases) + RATE.deposit_for(definition)
    limit_wei = default_daily_limit(definition, timing, deposit_wei, fee_wei, GWEI)
    usage = Usage(NOW, timing, RecentSpending(), limit_wei, GWEI)
    return Service(deposit_wei, usage, Funding(definition, fee_wei, RATE))


def test_a_busy_day_with_four_hours_at_200_gwei_fits_without_any_refund(service: Service) -> None:
    starts = max(2, count_starts_with_actions(service.funding.definition, service.usage.timing))
    in_spike = max(1, starts // 6)
    day_wei = (starts - in_spike) * service.start_wei() + in_spike * service.start_wei(200)
    assert day_wei <= min(service.usage.per_day_wei, service.deposit_wei)
    most = 36 if acts_on_alarms(service.funding.definition) else 30
    assert service.usage.per_day_wei < (most + 1) * service.start_wei(), "the limit bounds abuse"


def test_a_fresh_deposit_raises_no_alert_and_refunds_count_as_ether(service: Service) -> None:
    assert not service.is_low(service.deposit_wei - service.start_wei())
    assert not service.is_low(1, credit_wei=service.deposit_wei)


def test_the_alert_comes_while_several_starts_are_left(service: Service) -> None:
    timing = service.usage.timing
    left = 5 if starts_on_demand(service.funding.definition, timing) else 2
    if timing is not None and 2 * timing.interval_s > ALERT_MARGIN_S:
        left = 1  # which runs for several days
    assert service.is_low(left * service.start_wei())


@pytest.mark.parametrize("starts_yesterday", [1, 24])
def test_the_forecast_omits_the_occurrences_that_a_long_series_skips(starts_yesterday: int) -> None:
    workflow, start_wei, noon = Workflow("average"), SCHEDULED_START.gas * GWEI, NOW + DAY_S // 2

    @workflow.continuous(operator_set=1, threshold="66.67%", interval=60, timeout="1h")
    async def price(ctx: Context) -> int:
        return 1

    spent = RecentSpending(20_000, 12 * start_wei, 19_999, starts_yesterday * start_wei)
    usage = Usage(noon, build_schedule("1m"), spent, 10**20, GWEI)
    until = forecast_depletion(30 * 24 * start_wei, noon, usage, Funding(workflow.compile())).until
    assert (until - noon) / DAY_S == pytest.approx(30, abs=0.1)


def test_a_deposit_spends_no_more_than_its_daily_limit() -> None:
    workflow, start_wei = Workflow("often"), SCHEDULED_START.gas * GWEI

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout="1m")
    async def report(ctx: Context) -> int:
        return 1

    usage = Usage(NOW, build_schedule("1m"), RecentSpending(), 10 * start_wei, GWEI)
    assert (
        forecast_depletion(101 * start_wei, NOW, usage, Funding(workflow.compile())).until == NOW + 10 * DAY_S
    )
