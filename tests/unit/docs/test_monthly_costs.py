"""The page about a month's costs states the default fees, and balances that add up."""

import re
from pathlib import Path

import pytest

from hourglass.avs.config import DEFAULT_FEES
from hourglass.devtools.bench.monthly_gas import SCENARIOS
from hourglass.devtools.bench.own_tables import MONTH_REFRESHES, SET_SIZES
from hourglass.operations.declared.split import Needs, split_funding
from hourglass.operations.project.settings import load_project

PAGE = (Path(__file__).parents[3] / "docs" / "concepts" / "monthly-costs.md").read_text("utf-8")
ROWS = [line.strip("| ").split(" | ") for line in PAGE.splitlines() if line.startswith("| `")]


def test_the_fees_are_those_of_a_new_avs_file() -> None:
    stated = {row[0].strip("`"): row[1] for row in ROWS if len(row) == 2}
    assert stated == {name: str(value).lower() for name, value in DEFAULT_FEES.items()}


@pytest.mark.parametrize("template", [scenario.template for scenario in SCENARIOS])
def test_the_author_pays_what_the_others_get(template: str) -> None:
    months = [[float(cell) for cell in row[1:]] for row in ROWS if row[0] == f"`{template}`"]
    assert len(months) == 2
    for author, operators, aggregators, avs, gas, unpaid, *_ in months:
        assert author + operators + aggregators + avs + gas + unpaid == pytest.approx(0, abs=0.001)
        assert min(operators, aggregators, avs) > 0


@pytest.mark.parametrize("template", ["keeper", "price-oracle"])
def test_the_readme_rounds_the_figures_of_this_page(template: str) -> None:
    readme = (Path(__file__).parents[3] / "README.md").read_text("utf-8")
    rows = [line.strip("| ").split(" | ") for line in readme.splitlines()]
    quoted = [row[2:] for row in rows if row[0] == f"`{template}`"]
    months = [row for row in ROWS if row[0] == f"`{template}`"]
    assert quoted == [
        [f"{float(gas):.2f}", f"{-float(author):.2f}"] for _, author, _, _, _, gas, *_ in months
    ]


def test_the_cost_of_the_tables_follows_from_the_benchmarks_gas() -> None:
    benchmarks = (Path(__file__).parents[3] / "docs" / "benchmarks.md").read_text("utf-8")
    for size in SET_SIZES:
        (millions,) = re.findall(rf"(?m)^\| {size} \| ([\d.]+) / ([\d.]+) \|", benchmarks)
        before, after = (MONTH_REFRESHES * float(figure) / 1_000 for figure in millions)
        (stated,) = re.findall(rf"(?m)^\| {size} \| (.*) \|$", PAGE)
        ether = [float(cell) for cell in stated.split(" | ")]
        assert ether == pytest.approx([before * 0.5, after * 0.5, after * 100], rel=0.02)


@pytest.mark.parametrize("size", SET_SIZES)
def test_the_cost_of_handovers_follows_from_the_benchmarks_gas(size: int) -> None:
    benchmarks = (Path(__file__).parents[3] / "docs" / "benchmarks.md").read_text("utf-8")
    row = rf"(?m)^\| {size} operators \| ([\d.]+) \| ([\d.]+) \|$"
    ((millions, _),) = re.findall(row, benchmarks)
    (stated,) = re.findall(row, PAGE)
    at_one_gwei = MONTH_REFRESHES * float(millions) / 1_000
    assert list(map(float, stated)) == pytest.approx([at_one_gwei / 100, at_one_gwei], rel=0.02)


def test_the_keepers_readme_states_how_many_actions_use_up_a_day() -> None:
    template = Path(__file__).parents[3] / "hourglass" / "templates" / "keeper"
    funding = load_project(template).funding
    gas = split_funding(funding, Needs(schedules=1, renewals=True, forwarders=True), 1).gas
    assert gas.per_day == pytest.approx(funding.per_day / 3)
    assert gas.per_day / (370_000 * 20 * 10**9) == pytest.approx(45, abs=1)
    assert "third of `per_day` is spent: about 45 times at 20 gwei" in (template / "README.md").read_text(
        "utf-8"
    )


def test_the_rpc_table_follows_from_the_price_and_the_keepers_month() -> None:
    _, _, operators, aggregators, *_ = next(row for row in ROWS if row[0] == "`keeper`")
    lines = [line.strip("| ").split(" | ") for line in PAGE.splitlines() if line.startswith("| Ag")]
    rows = {node: [float(cell.lstrip("$")) for cell in cells] for node, _, *cells in lines}
    for node, ether in (("Aggregator", float(aggregators)), ("Agent", float(operators) / 5)):
        units, dollars, _, earned = rows[node]
        assert (dollars, earned) == pytest.approx((0.45 * units, 2_500 * ether))
    _, first, further, earned = rows["Aggregator"]
    for sharing in (1, 2):
        keepers = next(n for n in range(1, 99) if n * earned / sharing > first + (n - 1) * further)
        assert f"with {keepers} keepers or more" in PAGE
