"""Encodings for streams: CONTINUOUS phases that tick until their timeout and keep only the latest value.

Each value is signed together with its timestamp, so a recipient can verify the value and its age without trusting the
relayer.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Any

from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime, Tick
from hourglass.workflow.limits import (
    COUNT_BYTES,
    HEADER_BYTES,
    MAX_ACTION_BYTES,
    MAX_OBSERVATION_BYTES,
    TIME_BYTES,
)

LATEST_ABI = ("uint32", "uint32", "uint64", "bytes")
"""The ABI types of a stream's result: tick count, certified count, timestamp of the latest value, and that value."""

MAX_STREAM_VALUE_BYTES = MAX_OBSERVATION_BYTES - HEADER_BYTES
"""The maximum size of one stream value, in bytes."""
FINAL_MARGIN_S = 60
"""The pause at the end of a stream, in which no tick is due, so that the final result is mined before the deadline."""
FINAL_MARGIN_DIVISOR = 4
"""A short stream's pause is at most its duration divided by this number."""
MAX_VALUES_PER_S = 50
"""The maximum number of values per second that all streams of one workflow may produce together."""
MAX_STREAM_PAYLOAD_BYTES = 4_000
"""The maximum size of the payload of a stream's execution. Clients send the payload in a URL, in hexadecimal, and
servers limit request lines to 8,190 bytes.
"""
RETAINED_TICKS = 8
"""The number of recent stream ticks that an aggregator retains, and requests again after a restart."""


class StreamFormat(IntEnum):
    """The first byte of a stream's signed value. The value of a series starts with 0 or 1."""

    PLAIN = 2
    WITH_DEFINITION = 3
    """The workflow's definition hash precedes the value (`sign_definition=True`)."""
    KEYED = 4
    """The workflow's definition hash precedes the Merkle root of many values (`dict[str, int]`)."""

    @property
    def definition_bytes(self) -> int:
        """The size of the signed definition hash, or 0 if the format has none."""
        return 0 if self is StreamFormat.PLAIN else WORD_BYTES

    @property
    def max_value_bytes(self) -> int:
        """The maximum size of the signed value, except in a stream of calls."""
        return WORD_BYTES if self is StreamFormat.KEYED else MAX_STREAM_VALUE_BYTES - self.definition_bytes


@dataclass(frozen=True)  # without slots, so that authors may write Latest[int](…)
class Latest[T]:
    """The result of a stream (a CONTINUOUS phase with `keep="latest"`): its last value and tick counts.

    Raises:
        ValueError: The fields are inconsistent with each other.
    """

    ticks: int
    """The number of ticks that were due."""
    count: int
    """The number of certified ticks. The true number may be higher, because a restarted operator may not know of every
    tick.
    """
    time: ChainTime = ChainTime(0)
    """The Unix timestamp of the last value, or 0 if there is no value."""
    value: T | None = None
    """The last certified value, or None if every tick was missed."""

    def __post_init__(self) -> None:
        if not 0 <= self.count <= self.ticks:
            raise ValueError(
                f"the certified count {self.count} must be between 0 and the number of ticks, {self.ticks}"
            )
        if not bool(self.count) == bool(self.time) == (self.value is not None):
            raise ValueError("the stream result's count, time and value disagree")


@dataclass(frozen=True, slots=True)
class StreamValue:
    """One value of a stream, with its timestamp and count, in the form that operators sign.

    The observations of a single value have the PLAIN form, whichever form is signed.
    """

    time: ChainTime
    """The Unix time at which the value's tick was due."""
    count: int
    """A lower bound on the number of values that the stream has produced, including this value."""
    value: bytes
    definition_hash: bytes = b""
    """The hash of the workflow definition that produced the value. Empty in the PLAIN format."""
    format: StreamFormat = StreamFormat.PLAIN
    stop: bool = False
    """True for an alarm of a stream with `until`. The flag follows from the value, and is not encoded."""

    def encode(self) -> bytes:
        """Encode as the format byte, the time (uint64), the count (uint32), any definition hash, and the value."""
        time = self.time.to_bytes(TIME_BYTES, "big")
        count = self.count.to_bytes(COUNT_BYTES, "big")
        return bytes([self.format]) + time + count + self.definition_hash + self.value

    @classmethod
    def decode(cls, data: bytes, expected: StreamFormat | None = None, max_bytes: int = 0) -> StreamValue:
        """Decode a stream value. Raises ValueError if it is malformed, too large or not in the expected format.

        `max_bytes` is the limit of the value's phase. By default, the limit is the highest that the format can have.
        """
        allowed = tuple(StreamFormat) if expected is None else (expected,)
        if len(data) < HEADER_BYTES or data[0] not in allowed:
            tags = " or ".join(map(str, allowed))
            raise ValueError(
                f"a stream's value must begin with a header: the byte {tags}, a timestamp and a count"
            )
        format = StreamFormat(data[0])
        start = HEADER_BYTES + format.definition_bytes
        highest = MAX_ACTION_BYTES if format is StreamFormat.WITH_DEFINITION else format.max_value_bytes
        if len(data) > start + (limit := max_bytes or highest):
            raise ValueError(f"a stream's value exceeds the limit of {limit} bytes")
        if len(data) < start + (WORD_BYTES if format is StreamFormat.KEYED else 0):
            raise ValueError(f"a stream's value of {len(data)} bytes is too short for format {format}")
        time = ChainTime(int.from_bytes(data[1 : 1 + TIME_BYTES], "big"))
        count = int.from_bytes(data[1 + TIME_BYTES : HEADER_BYTES], "big")
        return cls(time, count, data[start:], data[HEADER_BYTES:start], format)


def encode_stream_result(latest: Latest[bytes]) -> bytes:
    """ABI-encode a stream's result, using `LATEST_ABI`."""
    return abi.encode(LATEST_ABI, [latest.ticks, latest.count, latest.time, latest.value or b""])


def decode_stream_result(data: bytes) -> Latest[bytes]:
    """Decode a stream's result, leaving its value encoded. Raises ValueError if the encoding is invalid."""
    ticks, count, time, value = abi.decode(LATEST_ABI, data)
    if not count and value:
        raise ValueError("the result has a value but no certified tick")
    return Latest(ticks, count, ChainTime(time), value if count else None)


def stream_result_codec[T](inner: ValueType[T]) -> ValueType[Latest[T]]:
    """Return the codec for the result of a stream whose values use the codec `inner`."""

    def to_bytes(latest: Latest[T]) -> bytes:
        raw = None if latest.value is None else inner.encode(latest.value)
        return encode_stream_result(Latest(latest.ticks, latest.count, latest.time, raw))

    def from_bytes(data: bytes) -> Latest[T]:
        raw = decode_stream_result(data)
        value = None if raw.value is None else inner.decode(raw.value)
        return Latest(raw.ticks, raw.count, raw.time, value)

    layout = f"({','.join(LATEST_ABI)}), the value as {inner.abi}"
    return ValueType(Latest, layout, to_bytes, from_bytes)


def encode_final_stream_result(certified: Mapping[Tick, Any], last: Tick) -> bytes:
    """Encode the final result of a stream that ended at tick `last`. `certified` must contain the stream's latest
    certified value.
    """
    if not certified:
        return encode_stream_result(Latest(last, 0))
    latest: StreamValue = certified[max(certified)]
    return encode_stream_result(Latest(last, latest.count, latest.time, latest.value))
