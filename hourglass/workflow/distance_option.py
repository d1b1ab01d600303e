"""Parses a distance as `tolerance` and `moved_by` take it: a percentage, an absolute amount, or a pair of both."""

from decimal import Decimal
from fractions import Fraction
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.encoding.value_codecs import fits_int256
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.percentages import BASIS_POINTS_PER_PERCENT, PERCENT

type DistanceOption = str | int | Decimal | tuple[str, int | Decimal]
MAX_EXPONENT = 77
"""The digits of an int256. Scaling a Decimal with a much larger exponent would take minutes."""


def split_distance(option: Any) -> tuple[BasisPoints, int | Decimal] | None:
    """Return the relative and the absolute part, or None if the option is malformed. A missing part is 0."""
    match option:
        case (share, amount):
            pass
        case str():
            share = option
            amount = 0
        case _:
            share = "0%"
            amount = option
    if not isinstance(share, str) or not (percent := PERCENT.fullmatch(share)) or not _is_amount(amount):
        return None
    bps = Decimal(percent[1]) * BASIS_POINTS_PER_PERCENT
    return (BasisPoints(int(bps)), amount) if bps == int(bps) else None


def scale_distance(amount: int | Decimal, decimals: int | None, where: str) -> int:
    """Convert an absolute distance from the handler's units to the integer that operators sign.

    `decimals` is None for a phase that states none. Raises DefinitionError.
    """
    if decimals is None:
        if isinstance(amount, Decimal):
            raise DefinitionError(
                f"{where} has the distance {amount!r}, but the phase has no `decimals`: write an int in the units "
                "that the handler returns."
            )
        return amount
    if decimals and amount and isinstance(amount, int):
        raise DefinitionError(
            f"{where} has the distance {amount}, which is ambiguous with `decimals={decimals}`: write "
            f'Decimal("{amount}") or Decimal("{Decimal(f"{amount}e-{decimals}"):f}").'
        )
    scaled: Fraction = Fraction(amount) * 10**decimals
    if scaled.denominator != 1 or not fits_int256(scaled.numerator):
        raise DefinitionError(
            f"{where} has the distance {amount!r}; it must have at most the phase's {decimals} decimals, and fit in "
            "an int256 with them."
        )
    return scaled.numerator


def _is_amount(amount: object) -> bool:
    if isinstance(amount, Decimal):
        return amount.is_finite() and amount >= 0 and abs(amount.adjusted()) <= MAX_EXPONENT
    return type(amount) is int and amount >= 0 and fits_int256(amount)
