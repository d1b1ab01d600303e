"""An aggregator can lose the ticks that it leads, so a template must not mistake a missed tick for a result."""

from pathlib import Path
from runpy import run_path
from types import SimpleNamespace

import pytest

from hourglass import Series
from hourglass.workflow.identifiers import Tick

YIELD = Path(__file__).parents[2] / "hourglass/templates/yield/workflow.py"


@pytest.mark.parametrize(
    ("current_ticks", "other_ticks", "other_gain", "moves"),
    [
        ((3,), (2, 3, 4), 1, False),
        ((2, 3), (2, 3, 4), 80, False),
        ((3,), (2, 4), 1, False),
        ((2, 3, 4), (3, 4), 200, True),
    ],
)
async def test_the_yield_template_compares_vaults_over_the_same_ticks(
    current_ticks: tuple[int, ...], other_ticks: tuple[int, ...], other_gain: int, moves: bool
) -> None:
    """The current vault's share price gains 100 per tick."""
    template = run_path(str(YIELD))
    results = {
        watch.index: Series(4, {Tick(tick): template["SHARE"] + gain * 10**6 * tick for tick in ticks})
        for watch, ticks, gain in zip(
            template["watches"], (current_ticks, other_ticks), (100, other_gain), strict=True
        )
    }

    async def current_vault(*_call: object) -> int:
        return 0

    ctx = SimpleNamespace(
        result=lambda watch: results[watch.index], chain=SimpleNamespace(call=current_vault)
    )
    assert await template["evaluate"].handler(ctx) == (1 if moves else template["STAY"])
