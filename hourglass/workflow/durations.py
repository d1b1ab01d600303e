"""Parses and formats durations such as "1h30m" for decorators, CLI flags and settings."""

import re
from datetime import timedelta
from fractions import Fraction

UNITS = {
    name: length
    for length, names in (
        (Fraction(1, 1_000), "ms millisecond milliseconds"),
        (Fraction(1), "s sec secs second seconds"),
        (Fraction(60), "m min mins minute minutes"),
        (Fraction(3_600), "h hr hrs hour hours"),
        (Fraction(86_400), "d day days"),
        (Fraction(604_800), "w week weeks"),
    )
    for name in names.split()
}
"""Seconds per unit. Units are lowercase only, because other tools read "1M" as one month."""
NUMBER = r"(?:[0-9]{1,20}(?:\.[0-9]{1,20})?|\.[0-9]{1,20})"
PART = re.compile(rf"({NUMBER}) *({'|'.join(sorted(UNITS, key=len, reverse=True))})")
PATTERN = rf"^ *(?:{NUMBER} *|(?:{PART.pattern} *)+)$"
"""A regular expression that matches any valid duration string. Also used in JSON schemas."""
EXAMPLES = '"30s", "5m", "1h30m" or "7d"'


def parse_duration(duration: object) -> Fraction:
    """Return the exact seconds of a number, a timedelta, or a text such as "90", "1h30m", "1.5 hours" or "200ms".

    Raises ValueError. Callers check the range.
    """
    match duration:
        case timedelta():
            return Fraction(duration // timedelta(microseconds=1), 1_000_000)
        case int() | float() if not isinstance(duration, bool) and abs(duration) < float("inf"):
            return Fraction(duration)
        case str() if re.fullmatch(PATTERN, duration):
            parts = PART.findall(duration) or [(duration, "s")]
            return sum((Fraction(number) * UNITS[unit] for number, unit in parts), Fraction(0))
        case _:
            raise ValueError(f"expected a number of seconds, or a duration such as {EXAMPLES}")


def whole_seconds(duration: object) -> int:
    """Like `parse_duration`, but also raises ValueError for a fraction of a second."""
    seconds = parse_duration(duration)
    if seconds.denominator != 1:
        raise ValueError("expected whole seconds, got a fraction of a second")
    return int(seconds)


def exact_duration(seconds: int) -> str:
    """Format a positive duration in the largest unit, up to days, that needs no rounding."""
    return next(f"{seconds // UNITS[unit]}{unit}" for unit in "dhms" if seconds % UNITS[unit] == 0)


def has_unit(text: str) -> bool:
    """Return True if the text is a duration and not a plain number."""
    return re.fullmatch(PATTERN, text) is not None and PART.search(text) is not None
