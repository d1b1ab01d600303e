"""Reads the depeg guard's figures from the manual's benchmarks."""

from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs" / "benchmarks.md"
FALSE_ALARM = "False alarm: start and price"
PAUSE = "Pause: start, price, call, delivery and confirmation"
FLOOD = "False alarms that spend the template's day, at a base fee of 100 gwei"


def read_figure(label: str, is_after_fork: bool) -> int:
    """Return the figure of the row with this label. The last two columns are before and after the fork."""
    (row,) = (line for line in PAGE.read_text("utf-8").splitlines() if line.startswith(f"| {label} |"))
    *_, before, after, _ = row.split("|")
    return int((after if is_after_fork else before).replace(",", ""))
