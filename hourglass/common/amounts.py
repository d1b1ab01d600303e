"""Converts amounts between the smallest unit and decimal numbers, without floating-point error or exponents."""

import re
from decimal import Decimal
from fractions import Fraction

ETHER_DECIMALS, GWEI_DECIMALS = 18, 9
WEI_PER_ETHER, WEI_PER_GWEI = 10**18, 10**9
UNITS = {"wei": 1, "gwei": WEI_PER_GWEI, "ether": WEI_PER_ETHER}
AMOUNT = re.compile(r"(\d{1,40}(?:\.\d{1,40})?) ?(wei|gwei|ether)")


def parse_with_unit(text: str) -> int | None:
    """Return the wei of an amount such as `0.5 ether`, or None if it has no unit or is a fraction of a wei."""
    matched = AMOUNT.fullmatch(text)
    amount = Fraction(matched[1]) * UNITS[matched[2]] if matched else None
    return None if amount is None or amount.denominator != 1 else int(amount)


def format_units(amount: int, decimals: int, digits: int | None = None) -> str:
    """Format an amount of the smallest unit as a plain decimal number, such as `10000` or `0.00002`.

    The number is exact by default. With `digits`, the fraction is cut off after that many significant digits.
    """
    whole, rest = divmod(abs(amount), 10**decimals)
    if digits is not None:
        rest -= rest % 10 ** max(0, len(str(abs(amount))) - digits)
    fraction = f".{rest:0{decimals}d}".rstrip("0") if rest else ""
    return f"{'-' if amount < 0 else ''}{whole}{fraction}"


def format_gwei(wei: int, digits: int | None = None) -> str:
    """Format a gas price with its unit, such as `1.5 gwei`. See `format_units`."""
    return f"{format_units(wei, GWEI_DECIMALS, digits)} gwei"


def to_wei(amount: float, decimals: int) -> int:
    """Convert a number that the user typed to wei. Multiplying the float would turn 2.01 gwei into 2.009999999."""
    return int(Decimal(str(amount)).scaleb(decimals))
