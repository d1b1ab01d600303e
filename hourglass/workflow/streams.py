"""A CONTINUOUS phase that keeps the latest value: as many ticks as its time holds, and a result that stays small.

Each of its values is signed together with the second that it is of. So a value can travel alone, and whoever gets it
knows how old it is, whoever brings it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Generic, TypeVar

from hourglass.workflow import abi
from hourglass.workflow.definition import MAX_OBSERVATION_BYTES
from hourglass.workflow.identifiers import ChainTime, Tick
from hourglass.workflow.value_codecs import ValueType

T = TypeVar("T")
LATEST_ABI = ("uint32", "uint32", "uint64", "bytes")
"""Ticks, count, the time of the latest value, and that value."""

MARK = 2
"""The first byte of a stream's signed value. Those of other ticks begin with 0 or 1."""
TIME_BYTES, COUNT_BYTES = 8, 4
HEADER_BYTES = 1 + TIME_BYTES + COUNT_BYTES
LARGEST_VALUE = MAX_OBSERVATION_BYTES - HEADER_BYTES
"""Bytes of one value."""
END_S, END_SHARE = 60, 4
"""No tick is due so shortly before the deadline, or in the last of so many parts of a short phase: the result has to be
mined in time."""
MAX_VALUES_PER_S = 50
"""The most that all streams of one workflow may have together: as many as `hourglass bench stream` serves."""
MAX_STREAM_PAYLOAD_BYTES = 4_000
"""Readers name the payload in a URL, in hexadecimal, and servers take request lines of 8,190 bytes."""
KEPT_TICKS = 8
"""Ticks of a stream that an aggregator remembers and, after a restart, asks for."""


@dataclass(frozen=True)  # without slots, so that authors may write Latest[int](…)
class Latest(Generic[T]):
    """The result of a CONTINUOUS phase with `keep="latest"`: how many values there were, and the latest.

    Raises ValueError for numbers that contradict each other.
    """

    ticks: int
    """How many were due."""
    count: int
    """How many got a value, at least: operators that were restarted may have missed some."""
    time: ChainTime = ChainTime(0)
    """The second that the value is of; 0 without one."""
    value: T | None = None
    """None if every tick was missed."""

    def __post_init__(self) -> None:
        if not 0 <= self.count <= self.ticks:
            raise ValueError(f"of {self.ticks} ticks {self.count} can't have a value")
        if not bool(self.count) == bool(self.time) == (self.value is not None):
            raise ValueError("its count, its time and its value disagree")


@dataclass(frozen=True, slots=True)
class StreamValue:
    """One value of a stream as operators sign it; also an operator's observation, with the count that it knows of."""

    time: ChainTime
    """When its tick was due."""
    count: int
    """How many values the stream has had with this one, at least."""
    value: bytes
    stop: ClassVar[bool] = False
    """A stream lasts until its phase's deadline."""

    def encode(self) -> bytes:
        """The byte 2, the time as uint64, the count as uint32, then the value."""
        time, count = self.time.to_bytes(TIME_BYTES, "big"), self.count.to_bytes(COUNT_BYTES, "big")
        return bytes([MARK]) + time + count + self.value

    @classmethod
    def decode(cls, data: bytes) -> "StreamValue":
        """Raises ValueError for bytes that `encode` never gives, or that are too many."""
        if len(data) < HEADER_BYTES or data[0] != MARK:
            raise ValueError("a stream's value must begin with 2, its time and its count")
        if len(data) > HEADER_BYTES + LARGEST_VALUE:
            raise ValueError(f"a stream's value may have up to {LARGEST_VALUE} bytes")
        time, count = data[1 : 1 + TIME_BYTES], data[1 + TIME_BYTES : HEADER_BYTES]
        return cls(ChainTime(int.from_bytes(time, "big")), int.from_bytes(count, "big"), data[HEADER_BYTES:])


def encode_latest(latest: Latest[bytes]) -> bytes:
    """`abi.encode` of the result, as `LATEST_ABI` says."""
    return abi.encode(LATEST_ABI, [latest.ticks, latest.count, latest.time, latest.value or b""])


def decode_latest(data: bytes) -> Latest[bytes]:
    """The result in these bytes. Raises ValueError for bytes that `encode_latest` never gives."""
    ticks, count, time, value = abi.decode(LATEST_ABI, data)
    if not count and value:
        raise ValueError("it has a value of no tick")
    return Latest(ticks, count, ChainTime(time), value if count else None)


def latest_of(inner: ValueType[T]) -> ValueType[Latest[T]]:
    """The codec for the result of a phase that keeps the latest of this type of value."""

    def to_bytes(latest: Latest[T]) -> bytes:
        raw = None if latest.value is None else inner.encode(latest.value)
        return encode_latest(Latest(latest.ticks, latest.count, latest.time, raw))

    def from_bytes(data: bytes) -> Latest[T]:
        raw = decode_latest(data)
        value = None if raw.value is None else inner.decode(raw.value)
        return Latest(raw.ticks, raw.count, raw.time, value)

    layout = f"({','.join(LATEST_ABI)}), the value as {inner.abi}"
    return ValueType(Latest, layout, to_bytes, from_bytes)


def latest_result(certified: Mapping[Tick, Any], last: Tick) -> bytes:
    """What operators sign at the end of a stream whose last tick this is. `certified`: at least its latest value."""
    if not certified:
        return encode_latest(Latest(last, 0))
    latest: StreamValue = certified[max(certified)]
    return encode_latest(Latest(last, latest.count, latest.time, latest.value))
