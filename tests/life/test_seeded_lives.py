"""Short lives with frequent events. `make soak` runs lives of 90 days."""

import pytest

from life.events import run_life
from life.launch import HOUR


@pytest.mark.parametrize(
    ("template", "days", "operators"),
    [
        ("fraud-desk", 9, 4),  # With EigenLayer's weekly tables, which can be late.
        ("security-monitor", 1, 5),
        ("yield", 5, 4),
        ("price-oracle", 0.4, 2),  # Its only event is the crash, in which no operator fails.
        ("keeper", 1, 5),
    ],
)
def test_short_lifecycle_simulation_finds_no_fault(template, days, operators):
    has_own_tables = template != "fraud-desk"
    verdict = run_life(template, 0, days, 8 * HOUR, operators=operators, has_own_tables=has_own_tables)
    assert not verdict.faults, "\n".join(verdict.faults)
    assert verdict.counts["on time"] > 0
    assert (verdict.counts["crashes"] > 0) == (template == "price-oracle")
