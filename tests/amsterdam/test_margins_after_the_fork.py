"""The default fees leave aggregators a margin under the fork's gas prices."""

from collections.abc import Callable

import pytest
from margins import HIGHEST_GAS_PRICE_WEI, assert_aggregators_earn_only_from_results

from hourglass.devtools.bench.monthly_gas import SCENARIOS, measure_month

pytestmark = [pytest.mark.timeout(300)]


@pytest.mark.processes
async def test_aggregators_earn_from_a_feed_and_a_keeper(on_fork: Callable[[str], None]) -> None:
    on_fork("amsterdam")
    for scenario in SCENARIOS:
        if scenario.template in {"price-oracle", "keeper"}:
            # The first execution pays for new storage slots, so a smaller sample would overstate them.
            month = await measure_month(scenario, HIGHEST_GAS_PRICE_WEI, max_executions=10)
            assert_aggregators_earn_only_from_results(month)
