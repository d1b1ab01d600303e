"""Streams that end at an alarm (`until=True`): which values are alarms, and how the result is encoded.

The stop follows from a certified value. Operators never vote on it, so it is exactly as hard to forge or suppress as
the value.
"""

from contextlib import suppress
from dataclasses import dataclass

from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime
from hourglass.workflow.limits import ALARM_ABI, IDLE_ABI
from hourglass.workflow.streams.latest import StreamValue

EMPTY_LIST = abi.encode(["uint256[]"], [[]])

ALARM_LIFETIME_S = 120
"""Seconds after its tick's window for which an alarm can end the stream, so that nobody can save it for later."""
MAX_BLIND_TICKS = 2
"""The number of final ticks that an idle result may lack. With more, nobody was watching, and the phase fails."""
FIRST_BACKOFF_S = 60
"""The first wait before an alarm that has not cleared ends another execution."""
DEFAULT_MAX_BACKOFF_S = 3_600
"""The longest such wait, unless the author sets `max_backoff`."""
MAX_BACKLOG_ACTIONS = 7
"""The actions in a row before the wait grows, if batches of a backlog look like an action without effect.

The next execution raises the alert, and schedules of release 0.7.0 may start only eight a day.
"""
UNTIL_FEATURE = "until"
"""The entry in an aggregator's `features` that shows that it ends streams at alarms."""


@dataclass(frozen=True)  # without slots, so that authors may write Found[int](…)
class Found[T]:
    """The result of a stream with `until=True`. It is true if the stream ended at an alarm.

    Example:
        ```python
        alarm = Found([7, 9], time=1_790_000_000)
        assert alarm and not Found([])
        ```
    """

    value: T
    """The value that ended the stream. If there was no alarm, this is the empty value, such as False or `[]`."""
    time: ChainTime = ChainTime(0)
    """The Unix timestamp of the alarm, or 0 if there was none."""
    count: int = 1
    """A lower bound on the number of certified ticks."""

    def __bool__(self) -> bool:
        return bool(self.time) or bool(self.value)


def is_alarm(value: bytes) -> bool:
    """Return False for the encodings of False, 0, an empty list, and a string or bytes with only zero bytes."""
    return any(value) and value != EMPTY_LIST


def fast_actions(depth: int) -> int:
    """Return how often a `bool` or a number acts before its wait grows. Definitions up to 0.7.0 have no depth."""
    return MAX_BACKLOG_ACTIONS if depth else 2


def most_actions(duration_s: int, depth: int) -> int:
    """Return how often an alarm that never clears can act within this time, with the default `max_backoff`."""
    actions = 0
    time = 0
    wait_s = FIRST_BACKOFF_S
    while time < duration_s:
        actions += 1
        if actions >= fast_actions(depth):
            wait_s = min(2 * wait_s, DEFAULT_MAX_BACKOFF_S)
        time += wait_s
    return actions


def encode_last_tick(tick: int, round: int, signed_value: bytes, signers: bytes, signature: bytes) -> bytes:
    """Encode the result of a stream that ends with this certified tick. Raises ValueError for a malformed value."""
    signed = StreamValue.decode(signed_value)
    if is_alarm(signed.value):
        return abi.encode(ALARM_ABI, [tick, round, signed_value, signers, signature])
    return abi.encode(IDLE_ABI, [signed.count])


def encode_found(alarm: Found[bytes]) -> bytes:
    """Encode a result without a tick's certificate, as a test passes it to a handler. The value is already encoded."""
    return encode_last_tick(
        alarm.count, 0, StreamValue(alarm.time, alarm.count, alarm.value).encode(), b"", b""
    )


def decode_found(data: bytes) -> Found[bytes]:
    """Decode a result, leaving its value encoded. An idle result has no bytes. Raises ValueError if it is invalid."""
    if len(data) == WORD_BYTES:
        return Found(b"", count=abi.decode(IDLE_ABI, data)[0])
    _, _, signed_value, _, _ = abi.decode(ALARM_ABI, data)
    signed = StreamValue.decode(signed_value)
    if not is_alarm(signed.value):
        raise ValueError("the result has the layout of an alarm, but its value is empty")
    return Found(signed.value, signed.time, signed.count)


def empty_encoding[T](codec: ValueType[T]) -> bytes | None:
    """Return the encoding of a type's empty value, or None if it has none, like a dataclass."""
    if codec.layout is not None and codec.layout.fields:
        return None
    for candidate in (b"", bytes(WORD_BYTES), EMPTY_LIST):
        with suppress(ValueError):
            codec.decode(candidate)
            return candidate
    return None


def found_codec[T](inner: ValueType[T]) -> ValueType[Found[T]]:
    """Return the codec for the result of a stream with `until` whose values use the codec `inner`."""

    def to_bytes(alarm: Found[T]) -> bytes:
        return encode_found(Found(inner.encode(alarm.value), alarm.time, alarm.count))

    def from_bytes(data: bytes) -> Found[T]:
        raw = decode_found(data)
        return Found(inner.decode(raw.value or empty_encoding(inner) or b""), raw.time, raw.count)

    layout = f"{IDLE_ABI[0]}, or after an alarm ({','.join(ALARM_ABI)}), the tick's value as {inner.abi}"
    return ValueType(Found, layout, to_bytes, from_bytes)
