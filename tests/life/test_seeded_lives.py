"""Short lives with frequent events. `make soak` runs lives of 90 days."""

import pytest

from life.events import run_life
from life.launch import HOUR


@pytest.mark.parametrize(
    ("template", "days"),
    [("fraud-desk", 9), ("security-monitor", 1), ("yield", 5), ("price-oracle", 1), ("keeper", 1)],
)
def test_short_lifecycle_simulation_finds_no_fault(template, days):
    verdict = run_life(template, seed=0, days=days, mean_gap_s=8 * HOUR)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["on time"] > 0
    assert (verdict.counts["crashes"] > 0) == (template == "price-oracle")
