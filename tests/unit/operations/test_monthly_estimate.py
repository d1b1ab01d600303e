"""The estimate of a month counts the executions that a schedule really starts, and warns only about idle ones."""

from dataclasses import astuple
from typing import Any

import pytest

from hourglass import Context, Workflow, found, price_above
from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.chain.transactions.storage_costs import AMSTERDAM
from hourglass.extensions.costs.executions import (
    ASSUMED_TARIFF,
    SETTLEMENT,
    MonthlyCosts,
    Tariff,
    estimate_month,
)
from hourglass.extensions.fees.earlier.meter import StreamRate
from hourglass.operations.project.templates import TEMPLATES, templates
from hourglass.operations.review.offline import warn_about_idle_runs
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.identifiers import ZERO_ADDRESS

QUORUM: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%"}
CONSUMER = "0x" + "11" * 20


async def check(ctx: Context) -> bool:
    return False


async def act(ctx: Context) -> int:
    return 1


def on_chain_check() -> Workflow:
    workflow = Workflow("w")
    due = workflow.immediate(**QUORUM, timeout=60)(check)
    workflow.conditional(**QUORUM, timeout="1d", after=[due], when=due, skip_if_unmet=True)(act)
    return workflow


def delivered_verdict() -> Workflow:
    workflow = Workflow("w")
    workflow.immediate(**QUORUM, timeout=60, deliver_to=CONSUMER)(check)
    return workflow


def unconditional() -> Workflow:
    workflow = Workflow("w")
    workflow.immediate(**QUORUM, timeout=60, deliver_to=CONSUMER)(act)
    return workflow


def watching() -> Workflow:
    workflow = Workflow("w")
    workflow.conditional(**QUORUM, timeout="1d", watch=act, when=price_above(5), skip_if_unmet=True)(check)
    return workflow


def streaming(timeout: str = "1d") -> Workflow:
    workflow = Workflow("w")
    due = workflow.continuous(**QUORUM, interval="1m", timeout=timeout, until=True)(check)
    workflow.conditional(**QUORUM, when=found(due), deliver_to=CONSUMER)(act)
    return workflow


def month_of(workflow: Workflow, tariff: Tariff = ASSUMED_TARIFF) -> MonthlyCosts:
    month = estimate_month(workflow.compile(), workflow.schedules, tariff)
    assert month is not None
    return month


@pytest.mark.parametrize(
    ("workflow", "when", "options", "executions", "remedy"),
    [
        (on_chain_check(), "1m", {}, 43_200, "until=True"),
        (on_chain_check(), "0 8 * * *", {}, 30, None),
        (on_chain_check(), "1m", {"runs": 7}, 7, None),
        (delivered_verdict(), "5m", {}, 8_640, "until=True"),
        (unconditional(), "5m", {}, 8_640, None),
        (watching(), "1m", {"overlap": "wait"}, 30, None),
        (watching(), "18h", {"overlap": "skip"}, 20, None),
        (watching(), "1h", {"overlap": "start"}, 720, "until=True"),
        (streaming(), "1m", {}, 30, None),
        (streaming("1h"), "1m", {}, 720, "longer `timeout`"),
    ],
)
def test_frequent_idle_executions_get_a_warning_that_names_the_cheaper_form(
    workflow: Workflow, when: str, options: dict[str, Any], executions: int, remedy: str | None
) -> None:
    workflow.every(when, **options)
    month = month_of(workflow)
    assert month.executions == executions
    warnings = list(warn_about_idle_runs(workflow, month))
    assert [(warning.rule, str(remedy) in warning.text) for warning in warnings] == [
        ("idle_runs", True)
    ] * bool(remedy)


def test_fees_cover_the_phases_that_run_and_the_ticks() -> None:
    (workflow := streaming()).every("1m")
    month = month_of(workflow, Tariff(phase_fee=10**6, stream_rate=StreamRate(1, 0)))
    assert month.idle.fee == pytest.approx(30 * (10**6 + 86_400), abs=30 * 60)
    assert month.action is not None
    assert month.action.fee == 2 * 10**6, "the action, and the stream of the execution that starts early"


def test_a_short_settlement_period_shows_as_settlement_gas() -> None:
    (workflow := streaming()).every("1m")
    daily, hourly = (
        month_of(workflow, Tariff(stream_rate=StreamRate(1, 0, period_s))) for period_s in (86_400, 3_600)
    )
    assert (
        hourly.settlement_gas - daily.settlement_gas
        == hourly.idle.gas - daily.idle.gas
        == 30 * 23 * SETTLEMENT.gas
    )


def test_gas_follows_the_networks_fees_and_storage_prices() -> None:
    (workflow := streaming()).every("1m")
    free, paid, forked = (
        month_of(workflow, tariff) for tariff in (Tariff(has_vault=False), Tariff(), Tariff(AMSTERDAM))
    )
    assert free.idle.gas < paid.idle.gas < forked.idle.gas


@pytest.mark.parametrize("template", templates())
def test_no_template_gets_the_warning(template: str) -> None:
    workflow = load_workflow(str(TEMPLATES / template / "workflow.py"))
    month = estimate_month(workflow.compile(), workflow.schedules, ASSUMED_TARIFF)
    assert list(warn_about_idle_runs(workflow, month)) == []


def test_the_assumed_tariff_has_the_prices_of_a_new_avs() -> None:
    terms = FeesConfig.model_validate(DEFAULT_FEES).terms(ZERO_ADDRESS)
    assert astuple(ASSUMED_TARIFF.terms)[:4] == astuple(terms)[:4]
