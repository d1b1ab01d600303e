"""The default fees leave every party a gain under the fork's gas prices."""

from collections.abc import Callable

import pytest
from support.projects.bench_keepers import ON_WEEKLY_TABLES, UNTIL_KEEPER, earlier_form
from support.projects.gas_goals import ACTION_GOAL
from support.projects.margins import CHEAPEST, MOST_EXPENSIVE, assert_everybody_gains_but_not_by_sending

from hourglass.devtools.bench.monthly_gas import SCENARIOS, measure_month
from hourglass.devtools.bench.template_service import GWEI, GasMarket

pytestmark = [pytest.mark.timeout(300), pytest.mark.processes]


async def test_feed_and_keeper_are_profitable_for_every_party(on_fork: Callable[[str], None]) -> None:
    on_fork("amsterdam")
    for scenario in (*SCENARIOS, *ON_WEEKLY_TABLES.values()):
        if scenario.template in {"price-oracle", "keeper"}:
            # A sample would overstate new storage slots, and the last table's pool, which waits for cheaper gas.
            month = await measure_month(scenario, MOST_EXPENSIVE)
            assert_everybody_gains_but_not_by_sending(month)
            assert month.total().gas <= scenario.goal_after_fork * 1.02
            if scenario.template == "keeper" and scenario.has_own_tables:
                assert month.gas_per_action <= ACTION_GOAL * 1.02  # hashing to the curve varies


@pytest.mark.soak
@pytest.mark.parametrize("fork", ["osaka", "amsterdam"])
@pytest.mark.parametrize(
    "market", [CHEAPEST, GasMarket.at_price(GWEI // 2), GasMarket(5 * GWEI), MOST_EXPENSIVE]
)
async def test_month_of_each_template_is_profitable_for_every_party(
    on_fork: Callable[[str], None], fork: str, market: GasMarket
) -> None:
    on_fork(fork)
    for scenario in (*SCENARIOS, *ON_WEEKLY_TABLES.values()):
        month = await measure_month(scenario, market)
        assert_everybody_gains_but_not_by_sending(month)
        assert month.total().gas <= month.as_row()["goal"] * 1.02  # hashing to the curve varies
    with earlier_form():
        month = await measure_month(UNTIL_KEEPER, market)
    assert_everybody_gains_but_not_by_sending(month)
    assert month.total().gas <= month.as_row()["goal"] * 1.02
