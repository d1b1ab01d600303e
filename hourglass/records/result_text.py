"""Formats phase results as human-readable text.

The contract stores results as untyped bytes, so this module tries the codecs in `workflow.value_codecs`, most specific
first.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import AnyStr

from hourglass.workflow.encoding.value_codecs import BYTES_LIST, INT, INTS, TEXT, TEXTS
from hourglass.workflow.streams.alarms import decode_found
from hourglass.workflow.streams.latest import decode_stream_result
from hourglass.workflow.streams.series import decode_certified_value, decode_series

MAX_CHARACTERS = 2_000
"""Maximum number of characters of a value on a console page. The status API returns the full value."""
MAX_INLINE_TEXT_CHARS = 40
"""The maximum number of characters shown when a sentence quotes a text value."""
MAX_INLINE_HEX_CHARS = len("0x") + 16
"""Maximum number of characters of a hex value quoted in a sentence."""
MAX_BYTES = 32
"""Values longer than this are truncated when displayed in hexadecimal."""
SERIES = "series"
"""The `DecodedResult.form` of a CONTINUOUS phase's result that holds the values of many ticks."""
LATEST = "latest value"
"""The `DecodedResult.form` of a CONTINUOUS phase's result that holds only the latest value of a stream."""
MAX_NUMBER = 10**40
"""The upper limit for displaying a result as a number. Larger values are more likely to be hashes or addresses."""


@dataclass(frozen=True, slots=True)
class DecodedResult:
    """A result's bytes, together with their most likely human-readable interpretation."""

    data: bytes
    form: str
    """The type that the bytes were decoded as, such as "text" or "number"."""
    value: str
    number: int | None = None
    """The value, if it is a number."""
    stops: bool = False
    """True if this tick's value ends the series."""
    items: tuple[str, ...] | None = None
    """The items as text, if the value is a list."""

    @property
    def full_text(self) -> str:
        """The full text, without truncation."""
        return self.value + (", and stop" if self.stops else "")

    @property
    def text(self) -> str:
        """The text, truncated to fit a console page."""
        return truncate(self.full_text, MAX_CHARACTERS)

    @property
    def short_text(self) -> str:
        """A short form for use in a sentence. Values other than numbers and text are shown in hexadecimal."""
        if self.number is not None:
            value = str(self.number)
        elif self.form == "text":
            value = repr(truncate(self.value, MAX_INLINE_TEXT_CHARS))
        else:
            value = truncate("0x" + self.data.hex(), MAX_INLINE_HEX_CHARS)
        return value + (", and stop" if self.stops else "")


def decode_for_display(
    data: bytes, *, of_tick: bool = False, decode_value: Callable[[bytes], DecodedResult] | None = None
) -> DecodedResult:
    """Decode a result for display. Data of an unrecognized type is shown in hexadecimal.

    Set `of_tick` if the data is the value of a single tick. Such data includes a flag that says whether this is the
    last tick. `decode_value` replaces `decode_single_value`, for a caller that knows more about the values' type.
    """
    decode_value = decode_value or decode_single_value
    if of_tick:
        with suppress(ValueError):
            tick = decode_certified_value(data)
            return replace(decode_for_display(tick.value, decode_value=decode_value), stops=tick.stop)
    with suppress(ValueError):
        latest = decode_stream_result(data)
        value = "no value" if latest.value is None else f"the latest {decode_value(latest.value).text}"
        return DecodedResult(data, LATEST, f"{latest.count} of {latest.ticks} ticks: {value}")
    with suppress(ValueError):
        # An idle result is one word, which only its phase's definition distinguishes from a number.
        if alarm := decode_found(data):
            return DecodedResult(data, LATEST, f"alarm: {decode_value(alarm.value).text}")
    try:
        series = decode_series(data)
    except ValueError:
        return decode_value(data)
    values = ", ".join(f"{tick}: {_format_item(decode_value(value))}" for tick, value in series)
    return DecodedResult(data, SERIES, f"{series.count} of {series.ticks} ticks: {values}")


def decode_single_value(data: bytes) -> DecodedResult:
    """Decode a value that is not a series."""
    with suppress(ValueError):
        text = TEXT.decode(data)
        if text and text.replace("\n", "").replace("\t", "").isprintable():
            return DecodedResult(data, "text", text)
    with suppress(ValueError):
        number = INT.decode(data)
        if abs(number) < MAX_NUMBER:
            return DecodedResult(data, "number", f"{number:,}", number)
    with suppress(ValueError):
        return _decode_list_result(data, "list of text", TEXTS.decode(data), repr)
    with suppress(ValueError):
        return _decode_list_result(data, "list of numbers", map(str, INTS.decode(data)))
    with suppress(ValueError):
        return _decode_list_result(
            data, "list of bytes", ("0x" + item.hex() for item in BYTES_LIST.decode(data))
        )
    return DecodedResult(data, "bytes", "0x" + data.hex() if data else "nothing")


def _format_item(reading: DecodedResult) -> str:
    """Format one value of a series. Numbers get no thousands separators, because commas separate the values."""
    return reading.text if reading.number is None else reading.value.replace(",", "")


def _decode_list_result(
    data: bytes, form: str, items: Iterable[str], quote: Callable[[str], str] = str
) -> DecodedResult:
    listed = tuple(items)
    return DecodedResult(data, form, f"[{', '.join(map(quote, listed))}]", items=listed)


def format_hex(data: bytes) -> str:
    """Format bytes as hex. Long values are truncated and followed by their length."""
    if len(data) <= MAX_BYTES:
        return "0x" + data.hex()
    return f"0x{data[:MAX_BYTES].hex()}… ({len(data)} bytes)"


def truncate(text: str, max_chars: int) -> str:
    """Truncate text to `max_chars` characters, appending an ellipsis if it was shortened."""
    return text if len(text) <= max_chars else text[:max_chars] + "…"


def common_prefix_length[AnyStr: (bytes, str)](first: AnyStr, second: AnyStr) -> int:
    """Return the length of the common prefix. Uses binary search, because results may be long."""
    low = 0
    high = min(len(first), len(second))
    while low < high:
        middle = (low + high + 1) // 2
        if first[:middle] == second[:middle]:
            low = middle
        else:
            high = middle - 1
    return low
