"""Converts amounts between the smallest unit and decimal numbers, without floating-point error or exponents."""

import re
from decimal import Decimal
from fractions import Fraction

ETHER_DECIMALS = 18
GWEI_DECIMALS = 9
WEI_PER_ETHER = 10**18
WEI_PER_GWEI = 10**9
UNITS = {"": 0, "wei": 0, "gwei": 9, "nano": 9, "nanoether": 9, "ether": 18}
"""The decimals of each unit, under Foundry's names."""
NUMBER = re.compile(
    r"""(?P<sign>[+-]?)
    (?:(?P<prefixed>0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+)|(?P<decimal>\d{1,999}(?:\.\d{1,999})?))
    (?:[eE](?P<exponent>[+-]?[0-9]{1,3}))?
    \s*(?P<unit>[a-z]*)""",
    re.VERBOSE,
)


def parse_number(text: str) -> tuple[Fraction, str] | None:
    """Parse a number in Foundry's notation, such as 10, 0x10, 1e18 or `1.5 ether`.

    Returns the exact value in the smallest unit, and the unit as written, which may be empty. Returns None for other
    text.
    """
    match = NUMBER.fullmatch(text)
    if match is None or match["unit"] not in UNITS:
        return None
    digits = Fraction(int(match["prefixed"], 0) if match["prefixed"] else match["decimal"])
    value = digits * Fraction(10) ** (UNITS[match["unit"]] + int(match["exponent"] or 0))
    return -value if match["sign"] == "-" else value, match["unit"]


def parse_with_unit(text: str) -> int | None:
    """Return the wei of an amount such as `0.5 ether`, or None if it has no unit or is no uint256."""
    wei, unit = parse_number(text) or (Fraction(0), "")
    return int(wei) if unit and wei.denominator == 1 and 0 <= wei < 2**256 else None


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
