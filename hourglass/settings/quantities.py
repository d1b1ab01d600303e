"""The types of amounts, durations and shares in every settings file.

A value with a unit, such as `100 ether`, `2d` or `66.67%`, means the same everywhere. A bare number has the unit that
its type states, or is refused. No error quotes the value, and none advises a spelling that would change its magnitude.
"""

from contextlib import suppress
from dataclasses import dataclass
from fractions import Fraction
from typing import Annotated, Any, NewType

from pydantic import (
    BeforeValidator,
    Field,
    GetJsonSchemaHandler,
    TypeAdapter,
    ValidationError,
    WithJsonSchema,
)
from pydantic_core import CoreSchema

from hourglass.common.amounts import WEI_PER_ETHER, WEI_PER_GWEI, parse_with_unit
from hourglass.errors import DefinitionError
from hourglass.settings.types import is_text_with_unit
from hourglass.workflow.durations import EXAMPLES, PATTERN, whole_seconds
from hourglass.workflow.percentages import PERCENT, parse_threshold

FULL_BPS = 10_000
UNIT_ADVICE = "expected an amount with a unit, such as 0.5 ether or 20 gwei"

Wei = NewType("Wei", int)
"""An amount that a file must state with its unit."""


def parse_amount_with_unit(value: object) -> int:
    """Return the wei of an amount such as `0.5 ether`. Raises ValueError, also for a bare number."""
    wei = parse_with_unit(value) if isinstance(value, str) else None
    if wei is None:
        raise ValueError(UNIT_ADVICE)
    return wei


def parse_amount(value: object) -> int:
    """Return the wei of an amount with a unit, or of an integer. Raises ValueError."""
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    try:
        return parse_amount_with_unit(value)
    except ValueError:
        raise ValueError(f"{UNIT_ADVICE}; a bare number counts wei, or a token's smallest unit") from None


def parse_stake(value: object) -> int:
    """Like `parse_amount`, but also accept what earlier project files could hold, such as digits in quotes."""
    with suppress(ValidationError):
        return TypeAdapter(int).validate_python(value)
    return parse_amount(value)


def parse_duration_with_unit(value: object) -> int:
    """Return the seconds of a duration such as `2d`. Raises ValueError, also for a number without quotes.

    Digits in quotes are seconds, because earlier project files could hold them.
    """
    if not isinstance(value, str):
        raise ValueError(f"expected a duration with its unit, such as {EXAMPLES}")
    return whole_seconds(value)


def parse_share(value: object) -> int:
    """Return the basis points of a share such as `66.67%` or 6667. Raises ValueError unless it is 0.01% to 100%.

    An integer up to 100 is refused, because it is probably meant as a percentage.
    """
    with suppress(DefinitionError):
        if isinstance(value, str | int) and 0 < (points := parse_threshold(value, "share")) <= FULL_BPS:
            return points
    raise ValueError("expected 0.01% to 100%, with the percent sign and at most two decimals, such as 66.67%")


def _to_gwei(value: object) -> object:
    return parse_amount_with_unit(value) / WEI_PER_GWEI if is_text_with_unit(value) else value


def _to_ether(value: object) -> object:
    return parse_amount_with_unit(value) / WEI_PER_ETHER if is_text_with_unit(value) else value


def _parse_percentage(value: object) -> Fraction:
    if (matched := PERCENT.fullmatch(str(value))) is None:
        raise ValueError("expected a percentage, such as 2.5%")
    return Fraction(matched[1]) / 100


def _to_ratio(value: object) -> object:
    if is_text_with_unit(value):
        value = float(_parse_percentage(value))
    if isinstance(value, int | float) and not 0 < value <= 1:
        raise ValueError("expected more than 0% and at most 100%, such as 25% or 0.25")
    return value


def _to_basis_points(value: object) -> object:
    points = _parse_percentage(value) * FULL_BPS if is_text_with_unit(value) else value
    if isinstance(points, Fraction | float) and points % 1:
        raise ValueError("expected a percentage with at most two decimals, such as 2.5%")
    return int(points) if isinstance(points, Fraction) else points


_INTEGER_OR_TEXT = WithJsonSchema({"type": ["integer", "string"]})
_PERCENTAGE = "% *$"
_AMOUNT = "(wei|nano|ether)$"


@dataclass(frozen=True, slots=True)
class _OrText:
    """Widens a number's JSON schema to texts that match a pattern, and keeps its range."""

    pattern: str

    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        number = handler(schema)
        return number | {"type": [number["type"], "string"], "pattern": self.pattern}


Amount = Annotated[int, Field(ge=0), BeforeValidator(parse_amount), _INTEGER_OR_TEXT]
"""Wei, or a token's smallest unit: `0.5 ether`, `20 gwei` or an integer."""
AmountWithUnit = Annotated[Wei, BeforeValidator(parse_amount_with_unit), WithJsonSchema({"type": "string"})]
"""Wei, where a bare number could as well mean ether, as on the command line."""
Stake = Annotated[int, Field(ge=0, lt=2**256), BeforeValidator(parse_stake), _INTEGER_OR_TEXT]
"""A project's `Amount` of stake, in which `1 ether` is 10^18 shares."""
Gwei = Annotated[float, BeforeValidator(_to_gwei), _OrText(_AMOUNT)]
"""An amount in a setting whose name says that a bare number is gwei."""
Ether = Annotated[float, BeforeValidator(_to_ether), _OrText(_AMOUNT)]
"""An amount in a setting whose name says that a bare number is ether."""

Duration = Annotated[
    int,
    Field(ge=0),
    BeforeValidator(whole_seconds),
    WithJsonSchema({"type": ["integer", "string"], "pattern": PATTERN}),
]
"""Whole seconds: `1h30m` or a number. `StrictModel` reads every setting named `…_s` with the same parser."""
DurationWithUnit = Annotated[
    int, BeforeValidator(parse_duration_with_unit), WithJsonSchema({"type": "string", "pattern": PATTERN})
]
"""Whole seconds, where the setting's name does not say what a bare number would mean."""

Share = Annotated[int, BeforeValidator(parse_share), _INTEGER_OR_TEXT]
"""Basis points from 1 to 10,000: `66.67%` or 6667."""
BasisPoints = Annotated[int, Field(ge=0), BeforeValidator(_to_basis_points), _OrText(_PERCENTAGE)]
"""A share in a setting whose name says that a bare number is basis points."""
Ratio = Annotated[float, Field(gt=0, le=1), BeforeValidator(_to_ratio), _OrText(_PERCENTAGE)]
"""A share above 0 and at most 1: `25%` or 0.25."""
