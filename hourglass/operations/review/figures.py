"""Formats the figures of forecasts."""

from hourglass.common.amounts import ETHER_DECIMALS, format_units


def format_wei(wei: int) -> str:
    """Format an amount in ether, with three significant digits."""
    return f"{format_units(wei, ETHER_DECIMALS, 3)} ETH"


def format_count(number: int, noun: str) -> str:
    """Format a number with its noun."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
