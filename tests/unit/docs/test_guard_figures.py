"""The depeg guard's costs in its guide and its README follow from the benchmarks and the default fees."""

from pathlib import Path

from support.guides.guard_figures import FALSE_ALARM, FLOOD, PAUSE, read_figure

from hourglass.avs.config import DEFAULT_FEES
from hourglass.chain.fees.terms import MARGIN_GAS
from hourglass.extensions.costs.executions import MONTH_S
from hourglass.settings.quantities import parse_amount_with_unit

ROOT = Path(__file__).parents[3]
README = (ROOT / "hourglass" / "templates" / "depeg-guard" / "README.md").read_text("utf-8")
GUIDE = (ROOT / "docs" / "developers" / "depeg-guard.md").read_text("utf-8")
ETHER = 10**18
GWEI = 10**9


def default_fee(name: str) -> int:
    return parse_amount_with_unit(DEFAULT_FEES[name])


def event_wei(label: str, results: int, gwei: float) -> float:
    """Return what the payer is charged for one event after the fork."""
    gas = read_figure(label, is_after_fork=True) + results * MARGIN_GAS
    return gas * gwei * GWEI + results * default_fee("phase_fee")


def watch_month_wei(interval_s: int) -> int:
    ticks_wei = MONTH_S // interval_s * default_fee("stream_fee_per_tick")
    return ticks_wei + MONTH_S * default_fee("stream_fee_per_second")


def test_the_readme_states_the_cost_of_a_pause() -> None:
    assert f"a pause costs about {event_wei(PAUSE, results=3, gwei=0.5) / ETHER:.4f} ether" in README


def test_both_state_the_measured_flood() -> None:
    flood = f"{read_figure(FLOOD, is_after_fork=True)} false alarms at 100 gwei"
    assert flood in README
    assert flood in GUIDE


def test_the_guide_compares_a_watch_with_false_alarms() -> None:
    month_wei = watch_month_wei(12)
    assert f"{month_wei / ETHER:.2f} ether in fees for a check every 12 s" in GUIDE
    assert f"{watch_month_wei(60) / ETHER:.2f} for one a minute" in GUIDE
    cheap, expensive = (month_wei / event_wei(FALSE_ALARM, results=1, gwei=gwei) for gwei in (0.5, 10))
    assert f"about {round(cheap, -1):.0f} false alarms at 0.5 gwei, or {int(expensive)} at 10 gwei" in GUIDE
