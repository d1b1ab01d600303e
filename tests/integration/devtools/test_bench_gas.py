"""`hourglass bench gas`: every transaction is mined, and costs what its storage does."""

from importlib import resources
from pathlib import Path
from statistics import fmean

import pytest
from support.chain.cached_reads import cache_yaml
from support.guides.guard_figures import FALSE_ALARM, PAUSE, read_figure
from support.projects.bench_keepers import KEEPER, ON_WEEKLY_TABLES, UNTIL_KEEPER, earlier_form
from support.projects.margins import CHEAPEST, MOST_EXPENSIVE, assert_everybody_gains_but_not_by_sending

from hourglass.chain.fees.measured_gas import SPONSORED_START
from hourglass.chain.tables.handing_over import estimate_handover_gas
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.transactions.measured_gas import STORE_HASHES
from hourglass.chain.transactions.storage_costs import STANDARD_SLOT_GAS
from hourglass.devtools.bench import guard_gas, own_tables
from hourglass.devtools.bench.gas import count_new_slots, measure
from hourglass.devtools.bench.monthly_gas import SCENARIOS, Scenario, measure_absence, measure_month
from hourglass.devtools.bench.template_service import GWEI, GasMarket, Step
from hourglass.errors import ConfigError
from hourglass.extensions.costs.executions import (
    ASSUMED_TARIFF,
    MONTH_DAYS,
    MONTH_S,
    SCHEDULED_START,
    estimate_month,
)
from hourglass.extensions.delivery.contracts.measured_gas import ACTION, DELIVER, FEED_UPDATE, SET_CONSUMER
from hourglass.operations.project.templates import TEMPLATES
from hourglass.project.workflow_files import load_workflow
from tests.support.projects.gas_goals import ACTION_GOAL, MONTH_GOALS_ETHER


@pytest.fixture(autouse=True)
def _cached_yaml(monkeypatch: pytest.MonkeyPatch) -> None:
    cache_yaml(monkeypatch)


@pytest.mark.processes
async def test_each_transaction_is_measured_on_the_given_contracts() -> None:
    with resources.as_file(resources.files("hourglass.chain").joinpath("abi")) as folder:
        measured = {row["transaction"]: row for row in await measure(folder)}
    result = measured["submitPhaseResult, a hash"]
    assert measured["a new storage slot"]["gas"] == STANDARD_SLOT_GAS
    for missing, named in ((1, "1 operator"), (10, "10 operators")):
        row = measured[f"submitPhaseResult, a hash, {named} missing"]
        assert row["new slots"] == result["new slots"] + 4 * missing
        assert row["gas"] > result["gas"] + 4 * missing * STANDARD_SLOT_GAS
    by_hash = measured["submitPhaseResult, 4,096 bytes by their hash"]
    assert by_hash["new slots"] < 10 < 100 < measured["submitPhaseResult, 4,096 bytes"]["new slots"]
    assert measured["submitPhaseResult, a hash, with fees"]["paid back"] in ("98 %", "99 %", "100 %")
    assert measured["deliver, to a bare consumer"]["gas"] == pytest.approx(DELIVER.gas, rel=0.05)
    start = measured["start of a schedule"]
    assert (start["gas"], start["new slots"]) == pytest.approx(tuple(SCHEDULED_START), rel=0.05)
    assert measured["setConsumer"]["gas"] == pytest.approx(SET_CONSUMER.gas, rel=0.05)
    assert measured["storeHashesOnly"]["gas"] == pytest.approx(STORE_HASHES.gas, rel=0.05)
    first, further = measured["update of a keyed feed, first key"], measured["for each further key"]
    assert first["new slots"] == further["new slots"] == 0
    assert 15_000 < further["gas"] <= 25_000 < first["gas"] <= 270_000
    for consumer in ("a bare consumer", "PriceFeed", "FixedCall", "WorkflowStarter"):
        later, first = (measured[f"deliver, to {consumer}{which}"] for which in ("", ", first of 256"))
        assert first["new slots"] > later["new slots"]


@pytest.mark.processes
async def test_the_depeg_guard_stores_its_event_in_two_slots_and_no_skip() -> None:
    false_alarm, pause = await guard_gas.measure(repeats=1)
    # Beside the event: the execution, its escrow, the schedule's mark, each started phase, and the call's hash.
    assert (false_alarm["new slots"], pause["new slots"]) == (2 + 4, 2 + 7)
    # Hashing a message to the curve takes a varying number of tries, at 5,000 gas each.
    assert false_alarm["gas"] <= 810_000 * 1.05
    assert false_alarm["gas"] < pause["gas"] <= 1_720_000 * 1.05
    documented = [read_figure(label, is_after_fork=False) for label in (FALSE_ALARM, PAUSE)]
    assert [false_alarm["gas"], pause["gas"]] == pytest.approx(documented, rel=0.1)


@pytest.mark.processes
async def test_keeper_is_profitable_for_every_party_at_lowest_and_highest_gas_price() -> None:
    for market in (CHEAPEST, MOST_EXPENSIVE):
        for keeper in (KEEPER, ON_WEEKLY_TABLES["keeper"]):
            assert_everybody_gains_but_not_by_sending(await measure_month(keeper, market, max_executions=3))
        with earlier_form():
            assert_everybody_gains_but_not_by_sending(
                await measure_month(UNTIL_KEEPER, market, max_executions=7)
            )


@pytest.mark.processes
@pytest.mark.parametrize(
    "scenario",
    [*SCENARIOS, *ON_WEEKLY_TABLES.values()],
    ids=lambda scenario: scenario.template + ("" if scenario.has_own_tables else " on weekly tables"),
)
async def test_a_templates_month_meets_its_goal_and_the_estimate_of_validate(scenario: Scenario) -> None:
    month = await measure_month(scenario, GasMarket.at_price(GWEI // 2))
    assert_everybody_gains_but_not_by_sending(month)
    # Hashing a message to the curve takes a varying number of tries, at 5,000 gas each.
    assert month.total().gas <= scenario.goal * 1.02
    assert -month.as_balances()["author"] <= MONTH_GOALS_ETHER[scenario.template]

    if scenario.has_own_tables:
        # The verifier has reimbursed almost all of nine refreshes.
        assert len(month.refreshes) >= own_tables.MONTH_REFRESHES - 1
        assert 0.95 < -month.balances.verifier / (month.refresh_gas * GWEI // 2) < 1
        assert len(month.sent[Step.PAYOUT]) > MONTH_DAYS / 7 + 1, "each table has a payout of its own"

    # The second half of the month creates no storage that later executions would reuse.
    sent = {step: costs[len(costs) // 2 :] for step, costs in month.sent.items()}
    pairs = [(SPONSORED_START, sent[Step.START][-1])]
    pairs += [(FEED_UPDATE, cost) for cost in sent[Step.FEED_UPDATE][-1:]]
    for constant, measured in pairs:
        assert constant.gas == pytest.approx(measured.gas, rel=0.25)
        assert constant.new_slots == pytest.approx(measured.new_slots, abs=1)

    workflow = load_workflow(str(TEMPLATES / scenario.template / "workflow.py"))
    estimate = estimate_month(workflow.compile(), workflow.schedules, ASSUMED_TARIFF)
    assert estimate is not None
    assert estimate.action is not None
    # The estimate excludes the payouts, and the consumers' share of deliveries.
    measured_gas = month.total(*set(Step) - {Step.PAYOUT, Step.DELIVERY}).gas
    if scenario.alarm_gaps_s:
        expected = MONTH_S / fmean(scenario.alarm_gaps_s) * (estimate.action.gas - DELIVER.gas)
    elif scenario.call_gap_s:
        assert month.gas_per_action <= ACTION_GOAL
        assert month.total().gas <= scenario.goal
        assert month.weights[Step.FORWARDED_CALL] * len(month.sent[Step.FORWARDED_CALL]) == MONTH_DAYS
        # The constant excludes the upkeep's own gas.
        assert 0 < month.gas_per_action - ACTION.gas < 25_000
        expected = estimate.idle.gas + MONTH_DAYS * estimate.action.gas
    else:
        beyond_heartbeats = max(0, scenario.feed_updates_per_day - 24) * MONTH_DAYS
        expected = estimate.idle.gas + beyond_heartbeats * estimate.action.gas
    assert expected == pytest.approx(measured_gas, rel=0.1)


@pytest.mark.processes
@pytest.mark.soak
async def test_a_keepers_action_without_one_operator_stores_nothing_and_stays_near_its_goal() -> None:
    (row,) = await measure_absence(GWEI // 2)
    assert ACTION.gas < row["with one absent"] <= ACTION_GOAL


@pytest.mark.processes
@pytest.mark.parametrize("sizes", [(2,), pytest.param(own_tables.SET_SIZES, marks=pytest.mark.soak)], ids=str)
async def test_a_refresh_on_each_curve_stays_within_the_estimate_of_plan(sizes: tuple[int, ...]) -> None:
    rows = {row["transaction"]: row for row in await own_tables.measure(GWEI, sizes)}
    for size in sizes:
        bn254, ecdsa = (rows[f"refresh, {size} operators, {curve}"] for curve in ("bn254", "ecdsa"))
        assert (
            ecdsa["gas"] < bn254["gas"] < bn254["after the fork"] <= estimate_refresh_gas(size, strategies=1)
        )
        assert bn254["ether a month"] == pytest.approx(9 * bn254["gas"] / 10**9, abs=0.00001)
        for curve in ("bn254", "ecdsa"):
            assert 0 < rows[f"handover, {size} operators, {curve}"]["gas"] <= estimate_handover_gas(size)


@pytest.mark.processes
async def test_a_folder_without_the_contracts_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"WorkflowRegistry\.json"):
        await measure(tmp_path)


def test_a_slot_is_new_if_it_was_empty_and_is_not_any_more() -> None:
    trace = {
        "pre": {"0xa": {"storage": {"0x1": "0x5", "0x2": "0x0", "0x3": "0x7"}}},
        "post": {
            "0xa": {"storage": {"0x1": "0x6", "0x2": "0x1", "0x3": "0x0", "0x4": "0x1"}},
            "0xb": {"balance": "0x1"},
            "0xc": {"storage": {"0x1": "0x1"}},
        },
    }
    assert count_new_slots(trace) == 3
