"""Results as readable text. Pure.

The contract stores bytes without a type. The types of `workflow.value_codecs` are tried, most specific first.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import AnyStr

from hourglass.workflow.series import certified_value, decode_series
from hourglass.workflow.streams import decode_latest
from hourglass.workflow.value_codecs import BYTES_LIST, INT, INTS, TEXT, TEXTS

MAX_CHARACTERS = 2_000
"""The longest text of one value on a page. The status API has all of it."""
MAX_IN_SENTENCE = 40
"""Characters of a text: two that differ mostly do so at their ends."""
MAX_HEXADECIMAL = len("0x") + 16
"""Characters within a sentence."""
MAX_BYTES = 32
"""Longer values are cut where people read them in hexadecimal."""
SERIES, LATEST = "series", "latest value"
"""What the results of CONTINUOUS phases are read as."""
MAX_NUMBER = 10**40
"""A larger number is more likely a hash or an address."""


@dataclass(frozen=True, slots=True)
class Reading:
    """A readable value."""

    data: bytes
    form: str
    """What it was read as."""
    value: str
    number: int | None = None
    """The value, if it is a number."""
    stops: bool = False
    """Whether the series ends with this tick."""

    @property
    def whole(self) -> str:
        """All of it."""
        return self.value + (", and stop" if self.stops else "")

    @property
    def text(self) -> str:
        """The value, as much of it as fits a page."""
        return cut(self.whole, MAX_CHARACTERS)

    @property
    def brief(self) -> str:
        """The value as it stands within a sentence: all but numbers and text in hexadecimal."""
        if self.number is not None:
            value = str(self.number)
        elif self.form == "text":
            value = repr(cut(self.value, MAX_IN_SENTENCE))
        else:
            value = cut("0x" + self.data.hex(), MAX_HEXADECIMAL)
        return value + (", and stop" if self.stops else "")


def read(data: bytes, *, of_tick: bool = False) -> Reading:
    """Never fails. `of_tick`: it was observed or signed at a tick, and says as well whether the series ends there."""
    if of_tick:
        with suppress(ValueError):
            tick = certified_value(data)
            return replace(read(tick.value), stops=tick.stop)
    with suppress(ValueError):
        latest = decode_latest(data)
        value = "no value" if latest.value is None else f"the latest {_single(latest.value).text}"
        return Reading(data, LATEST, f"{latest.count} of {latest.ticks} ticks: {value}")
    try:
        series = decode_series(data)
    except ValueError:
        return _single(data)
    values = ", ".join(f"{tick}: {_item(value)}" for tick, value in series)
    return Reading(data, SERIES, f"{series.count} of {series.ticks} ticks: {values}")


def _single(data: bytes) -> Reading:
    """What is not a series."""
    with suppress(ValueError):
        text = TEXT.decode(data)
        if text and text.replace("\n", "").replace("\t", "").isprintable():
            return Reading(data, "text", text)
    with suppress(ValueError):
        number = INT.decode(data)
        if abs(number) < MAX_NUMBER:
            return Reading(data, "number", f"{number:,}", number)
    with suppress(ValueError):
        return _listed(data, "list of text", map(repr, TEXTS.decode(data)))
    with suppress(ValueError):
        return _listed(data, "list of numbers", map(str, INTS.decode(data)))
    with suppress(ValueError):
        return _listed(data, "list of bytes", ("0x" + one.hex() for one in BYTES_LIST.decode(data)))
    return Reading(data, "bytes", "0x" + data.hex() if data else "nothing")


def _item(data: bytes) -> str:
    """Format a value among others. Commas separate those, so a number has no thousands separators."""
    reading = _single(data)
    return reading.text if reading.number is None else str(reading.number)


def _listed(data: bytes, form: str, items: Iterable[str]) -> Reading:
    return Reading(data, form, f"[{', '.join(items)}]")


def hexadecimal(data: bytes) -> str:
    """Cut, with its length, if it is long."""
    if len(data) <= MAX_BYTES:
        return "0x" + data.hex()
    return f"0x{data[:MAX_BYTES].hex()}… ({len(data)} bytes)"


def cut(text: str, most: int) -> str:
    """The text, or as many of its characters."""
    return text if len(text) <= most else text[:most] + "…"


def alike(one: AnyStr, other: AnyStr) -> int:
    """How much both begin with. Found by bisection, since results may be long."""
    same, most = 0, min(len(one), len(other))
    while same < most:
        middle = (same + most + 1) // 2
        same, most = (middle, most) if one[:middle] == other[:middle] else (same, middle - 1)
    return same
