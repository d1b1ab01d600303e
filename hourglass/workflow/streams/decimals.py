"""The `decimals` of a phase: their marker in the definition, and the conversion of a handler's `Decimal`.

A handler's value is scaled once, before it is encoded. Everything after that sees the integer that operators sign.
"""

import re
from contextlib import suppress
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from typing import Any

from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding.value_codecs import type_name
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.keyed.keys import key_id

MARKER = re.compile(r"scale=1e([0-9]{1,2}) ")
"""Matches the marker, which Scales.sol reads too. It follows any tolerance and depth, because deployed trust policies
find a tolerance only after the markers that they know.
"""
RAW_PREFIX = b"\xff"
"""Precedes the marker at the start of metadata that is the author's own. UTF-8 text never contains this byte."""
MAX_DECIMALS = 57
"""The most decimals with which the value 1 fits in a feed's `FEED_BITS`."""
MAX_KEYED_DECIMALS = 18
"""The most decimals with which the value 1 fits in a keyed feed's `KEYED_BITS`."""
FEED_BITS = 192
KEYED_BITS = 64
_EXACT = Context(prec=MAX_PREC, Emin=MIN_EMIN, Emax=MAX_EMAX, clamp=0, traps=[])
"""The thread's context rounds to 28 digits, and a handler can change it."""


def scaled_annotation(returned: object, decimals: object, where: str) -> object:
    """Return the type that operators sign, given a handler's return annotation. Raises DefinitionError."""
    is_keyed = returned == dict[str, Decimal]
    is_decimal = is_keyed or returned is Decimal
    if decimals is None:
        if is_decimal:
            raise DefinitionError(
                f"{where}: its handler returns Decimal, so state its `decimals`, such as 8."
            )
        return returned
    limit = MAX_KEYED_DECIMALS if is_keyed else MAX_DECIMALS
    if type(decimals) is not int or not 0 <= decimals <= limit:
        raise DefinitionError(f"{where}: `decimals` is {decimals!r}; it must be 0 to {limit}.")
    if not is_decimal:
        raise DefinitionError(
            f"{where}: with `decimals`, its handler must return Decimal, or dict[str, Decimal] in a stream. Return "
            f"the value itself, without multiplying it by 10**{decimals}."
        )
    return dict[str, int] if is_keyed else int


def decimals_marker(decimals: int | None) -> str:
    """Return the marker for a phase's metadata, or "" if the phase states no decimals."""
    return "" if decimals is None else f"scale=1e{decimals} "


def without_decimals(name: str) -> str:
    """Remove the marker from the start of a reducer's name."""
    return name[match.end() :] if (match := MARKER.match(name)) else name


def decimals_of(phase: PhaseDefinition) -> int | None:
    """Return the decimals that a trust policy reads from a phase's definition, or None if it states none."""
    text = phase.metadata.decode("latin-1")
    if PLANS[phase.phase_type].observes:
        match = MARKER.search(text)
    else:
        match = MARKER.match(text, len(RAW_PREFIX)) if phase.metadata.startswith(RAW_PREFIX) else None
    return None if match is None else int(match[1])


def scale(value: object, decimals: int, bits: int = FEED_BITS) -> int:
    """Return the integer for a Decimal, rounded half to even.

    Raises ValueError, whose text lacks a subject. It does not quote the value, because the text can reach the bus.
    """
    if not isinstance(value, Decimal):
        raise ValueError(
            f"is {type_name(value)}, not Decimal: use a Decimal, and do not multiply it by 10**{decimals}"
        )
    if not value.is_finite():
        raise ValueError("is NaN or infinite: check its source")
    if not value:
        return 0
    # Converting a huge exponent would take minutes.
    if value.adjusted() <= MAX_DECIMALS:
        scaled = round(value.scaleb(decimals, _EXACT))
        limit = 1 << (bits - 1)
        if -limit <= scaled < limit:
            return scaled
    raise ValueError(
        f"is outside int{bits} with {decimals} decimals: do not scale it yourself, or use fewer decimals"
    )


def unscale(value: int, decimals: int) -> Decimal:
    """Undo `scale`, without rounding."""
    return Decimal(value).scaleb(-decimals, _EXACT)


def scale_result(value: object, decimals: int) -> int:
    """Scale a handler's value. Raises HandlerError."""
    try:
        return scale(value, decimals)
    except ValueError as error:
        raise HandlerError(Reason.HANDLER_WRONG_TYPE, f"The handler's value {error}.") from error


def scale_items(values: object, decimals: int) -> tuple[dict[Any, int], list[str]]:
    """Scale a keyed handler's values. Return the valid ones, and a sentence about each other one.

    Raises HandlerError if the handler returned no dict, or only invalid values.
    """
    if not isinstance(values, dict):
        detail = f"The handler returned {type_name(values)}, but declares dict[str, Decimal]."
        raise HandlerError(Reason.HANDLER_WRONG_TYPE, detail)
    scaled = {}
    problems = []
    for key, value in values.items():
        try:
            scaled[key] = scale(value, decimals, KEYED_BITS)
        except ValueError as error:
            problems.append(f"The value of {_quote_key(key)} {error}.")
    if problems and not scaled:
        raise HandlerError(Reason.HANDLER_WRONG_TYPE, problems[0])
    return scaled, problems


def _quote_key(key: object) -> str:
    """An invalid key may be a secret."""
    with suppress(ValueError):
        if isinstance(key, str) and key_id(key):
            return repr(key)
    return "an invalid key"
