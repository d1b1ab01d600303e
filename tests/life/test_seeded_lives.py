"""Short lives with frequent events. `make soak` runs lives of 90 days."""

import pytest

from life.events import run_life
from life.launch import HOUR


@pytest.mark.parametrize(
    ("template", "days", "operators"),
    [
        ("fraud-desk", 9, 4),
        ("security-monitor", 1, 5),
        ("yield", 5, 4),
        ("price-oracle", 0.4, 2),  # Its only event is the crash, in which no operator fails.
        ("keeper", 1, 5),
    ],
)
def test_short_lifecycle_simulation_finds_no_fault(template, days, operators):
    verdict = run_life(template, seed=0, days=days, mean_gap_s=8 * HOUR, operators=operators)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["on time"] > 0
    assert (verdict.counts["crashes"] > 0) == (template == "price-oracle")
