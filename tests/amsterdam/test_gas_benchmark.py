"""`hourglass bench gas` runs on the chain with the fork's rules, as the page of benchmarks says."""

import json
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

import pytest
from forked import hourglass_program

from hourglass.chain.tables.handing_over import estimate_handover_gas
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.devtools.bench import own_tables
from hourglass.devtools.bench.template_service import GWEI

pytestmark = pytest.mark.processes


def assert_estimates_bound_the_tables(rows: list[dict[str, Any]], sizes: Sequence[int]) -> None:
    named = {row.get("transaction"): row for row in rows}
    for size in sizes:
        for curve in own_tables.OPERATOR_SETS:
            refresh = named[f"refresh, {size} operators, {curve}"]
            assert refresh["gas"] == refresh["after the fork"] <= estimate_refresh_gas(size, strategies=1)
            assert 0 < named[f"handover, {size} operators, {curve}"]["gas"] <= estimate_handover_gas(size)


async def test_a_refresh_and_a_handover_stay_within_their_estimates(on_fork: Callable[[str], None]) -> None:
    on_fork("amsterdam")
    assert_estimates_bound_the_tables(await own_tables.measure(GWEI, (3,)), (3,))


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_the_whole_command_runs_and_each_month_meets_its_goal(on_fork: Callable[[str], None]) -> None:
    on_fork("amsterdam")
    finished = subprocess.run(
        [hourglass_program(), "bench", "gas", "-o", "json"], capture_output=True, text=True, check=False
    )
    assert finished.returncode == 0, finished.stderr
    rows = json.loads(finished.stdout)
    assert_estimates_bound_the_tables(rows, own_tables.SET_SIZES)
    months = [row for row in rows if "goal" in row]
    assert len(months) == 4
    for month in months:
        # Hashing a message to the curve takes a varying number of tries, at 5,000 gas each.
        assert month["gas"] <= month["goal"] * 1.02, month["transaction"]
