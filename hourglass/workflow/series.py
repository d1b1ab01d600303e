"""The result of a CONTINUOUS phase: a series of ticks, with their schedule, encoding and end.

A tick is due at a fixed distance from the phase's start, whenever earlier ticks were certified, so a schedule never
drifts. `hourglass.workflow.tick_clock` tells what time it is.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from types import MappingProxyType
from typing import Any, Generic, TypeVar

from hourglass.workflow import abi
from hourglass.workflow.abi import WORD
from hourglass.workflow.definition import KEEPS_LATEST, MAX_OBSERVATION_BYTES, MAX_RESULT_BYTES, marks_stream
from hourglass.workflow.feed_updates import UpdateRule
from hourglass.workflow.identifiers import BasisPoints, ChainTime, StakeWeight, Tick
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.reducers import Weighed, stake_weighted_median
from hourglass.workflow.streams import END_S, END_SHARE, LARGEST_VALUE, StreamValue, latest_result
from hourglass.workflow.tick_clock import LEAD_S, TOLERANCE_S
from hourglass.workflow.value_codecs import ValueType

T = TypeVar("T")
MAX_TICKS = 168
"""A week of hours; 168 integers just fit into a result."""
SERIES_ABI = ("uint32", "uint32", "bool", "uint256", "bytes[]")
"""Ticks, count, stopped, the bitmap of certified ticks (tick t is bit t - 1), and their values in order."""

MAX_STREAM_TICKS = 7 * 24 * 3_600
"""A week of seconds, for phases that keep the latest value only."""

DEFAULT_REDUCER = stake_weighted_median.name
"""Omitted from the metadata, so that interval and updates alone are complete."""
DELIVERS = re.compile(r"deliver=([0-9]{1,5}),([0-9]{1,6}) ")
"""Follows `KEEPS_LATEST` if the stream has a `deliver_when`: basis points, and seconds."""


@dataclass(frozen=True)  # without slots, so that authors may write Series[int](…)
class Series(Generic[T]):
    """The result of a CONTINUOUS phase: the number of ticks, and the values of certified ones.

    Iterating gives (tick, value) in order. Raises ValueError for ticks out of range, or a stop at a tick without value.
    """

    ticks: int
    values: Mapping[Tick, T] = field(hash=False)
    """Values by tick, in order. A tick up to `ticks` that is missing here was missed."""
    stopped: bool = False
    """Whether the operators ended it early, at its last tick."""

    def __post_init__(self) -> None:
        if type(self.ticks) is not int or not 0 <= self.ticks <= MAX_TICKS:
            raise ValueError(f"a series must have at most {MAX_TICKS} ticks, not {self.ticks!r}")
        if any(type(tick) is not int or not 1 <= tick <= self.ticks for tick in self.values):
            raise ValueError(f"a series of {self.ticks} ticks has a value for a tick out of range")
        if self.stopped and Tick(self.ticks) not in self.values:
            raise ValueError("a stopped series must end with a certified tick")
        ordered = {tick: self.values[tick] for tick in sorted(self.values)}
        object.__setattr__(self, "values", MappingProxyType(ordered))

    def __iter__(self) -> Iterator[tuple[Tick, T]]:
        return iter(self.values.items())

    def __reduce__(self) -> tuple[Any, ...]:
        # A handler may send a series to another process, and read-only views can't be pickled.
        return Series, (self.ticks, dict(self.values), self.stopped)

    @property
    def count(self) -> int:
        """The number of certified ticks."""
        return len(self.values)

    @property
    def missed(self) -> tuple[Tick, ...]:
        """The ticks without a value."""
        return tuple(Tick(tick) for tick in range(1, self.ticks + 1) if tick not in self.values)

    @property
    def latest(self) -> T | None:
        """The value of the last certified tick; None if every tick was missed."""
        return [*self.values.values()][-1] if self.values else None


def encode_series(series: Series[bytes]) -> bytes:
    """`abi.encode` of a series of encoded values, as `SERIES_ABI` says."""
    certified = sum(1 << (tick - 1) for tick in series.values)
    values = list(series.values.values())
    return abi.encode(SERIES_ABI, [series.ticks, series.count, series.stopped, certified, values])


def decode_series(data: bytes) -> Series[bytes]:
    """The series in these bytes. Raises ValueError for bytes that `encode_series` never gives."""
    ticks, count, stopped, certified, values = abi.decode(SERIES_ABI, data)
    present = [Tick(bit + 1) for bit in range(certified.bit_length()) if certified >> bit & 1]
    if not count == len(present) == len(values):
        raise ValueError("its count, its bitmap and its values disagree")
    return Series(ticks, dict(zip(present, values, strict=True)), stopped)


def series_of(inner: ValueType[T]) -> ValueType[Series[T]]:
    """The codec for series of this type of value, on `encode_series`."""

    def to_bytes(series: Series[T]) -> bytes:
        raw = {tick: inner.encode(value) for tick, value in series}
        return encode_series(Series(series.ticks, raw, series.stopped))

    def from_bytes(data: bytes) -> Series[T]:
        raw = decode_series(data)
        values = {tick: inner.decode(value) for tick, value in raw}
        return Series(raw.ticks, values, raw.stopped)

    layout = f"({','.join(SERIES_ABI)}), each value as {inner.abi}"
    return ValueType(Series, layout, to_bytes, from_bytes)


# ── One tick ──────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class TickValue:
    """An operator's observation at a tick, and a tick's certified value."""

    stop: bool
    """Whether the operator wants, or the quorum decided, to end the series here."""
    value: bytes

    def encode(self) -> bytes:
        """One byte, 0 or 1, then the value."""
        return bytes([self.stop]) + self.value

    @classmethod
    def decode(cls, data: bytes) -> "TickValue":
        """Raises ValueError for bytes that `encode` never gives."""
        if not data or data[0] > 1:
            raise ValueError("a tick's value must begin with 0 or 1")
        return cls(data[0] == 1, data[1:])


def decode_observations(
    observations: Iterable[tuple[bytes, StakeWeight]], phase_type: PhaseType, value_type: ValueType[T]
) -> list[Weighed[T]]:
    """Observations as a reducer takes them. One that is not a value of this type can't be counted, and is left out."""
    found = []
    for raw, weight in observations:
        try:
            value = TickValue.decode(raw).value if PLANS[phase_type].ticks else raw
            found.append(Weighed(value_type.decode(value), weight))
        except ValueError:
            continue
    return found


# ── When ──────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class ContinuousPlan:
    """A CONTINUOUS phase's metadata."""

    interval_s: int
    updates: int
    """0: until the timeout. 1 if it keeps the latest value: so many are in its result."""
    reducer: str
    keeps_latest: bool = False
    """Whether it has ticks until the timeout, and only the latest value stays."""
    deliver_when: UpdateRule | None = None
    """When a stream's feeds get a value."""


def encode_continuous(
    interval_s: int,
    updates: int,
    reducer: str,
    keeps_latest: bool = False,
    deliver_when: UpdateRule | None = None,
) -> bytes:
    """abi.encode(interval, updates), and the reducer's name unless it is the default. Raises ValueError."""
    if keeps_latest:
        if updates:
            raise ValueError("a phase that keeps the latest value has updates until its timeout")
        if DELIVERS.match(reducer):
            raise ValueError("a reducer's name can't begin with 'deliver='")
        rule = "" if deliver_when is None else f"deliver={deliver_when.deviation},{deliver_when.heartbeat_s} "
        return abi.encode(["uint256", "uint256", "string"], [interval_s, 1, KEEPS_LATEST + rule + reducer])
    if reducer.startswith(KEEPS_LATEST):
        raise ValueError(f"a reducer's name can't begin with {KEEPS_LATEST!r}")
    if reducer == DEFAULT_REDUCER:
        return abi.encode(["uint256", "uint256"], [interval_s, updates])
    return abi.encode(["uint256", "uint256", "string"], [interval_s, updates, reducer])


def decode_continuous(metadata: bytes) -> ContinuousPlan:
    """The plan in a CONTINUOUS phase's metadata. Raises ValueError for bytes that `encode_continuous` never gives."""
    if len(metadata) == 2 * abi.WORD:
        interval_s, updates = abi.decode(["uint256", "uint256"], metadata)
        return ContinuousPlan(interval_s, updates, DEFAULT_REDUCER)
    plan = ContinuousPlan(*abi.decode(["uint256", "uint256", "string"], metadata))
    if marks_stream(metadata):
        reducer, rule = plan.reducer.removeprefix(KEEPS_LATEST), None
        if written := DELIVERS.match(reducer):
            reducer = reducer[written.end() :]
            rule = UpdateRule(BasisPoints(int(written[1])), int(written[2]))
        return replace(plan, reducer=reducer, keeps_latest=True, deliver_when=rule)
    if plan.reducer == DEFAULT_REDUCER:
        raise ValueError("it names the default reducer, which must be omitted")
    return plan


@dataclass(frozen=True, slots=True)
class TickSchedule:
    """When the ticks of a phase attempt are due, by the chain's clock. Ticks count from 1; the first is due at once.

    A tick's window goes from its due second to its closing second, exclusive. Windows follow each other without a gap.
    Raises ValueError for an empty interval, or more updates than a series can hold.
    """

    started_at: int
    interval_s: int
    updates: int
    """0: as many as fit before the deadline."""
    deadline: int
    """The attempt's deadline. If the execution ends earlier, the remaining ticks are lost."""
    keeps_latest: bool = False
    """Whether only the latest value stays."""

    def __post_init__(self) -> None:
        if self.interval_s < 1:
            raise ValueError(f"an interval must be at least one second, not {self.interval_s}")
        if not 0 <= self.updates <= MAX_TICKS:
            raise ValueError(f"a series must have at most {MAX_TICKS} ticks, not {self.updates}")

    @property
    def ticks(self) -> int:
        """The number of ticks."""
        length_s = self.deadline - self.started_at
        if self.keeps_latest:
            length_s -= min(END_S, length_s // END_SHARE)
        fitting = -(-length_s // self.interval_s)
        most = MAX_STREAM_TICKS if self.keeps_latest else MAX_TICKS
        return max(0, min(self.updates or most, fitting))

    @property
    def largest_value(self) -> int:
        """The most bytes of one tick's value."""
        if self.keeps_latest:
            return LARGEST_VALUE
        return min(largest_value(self.ticks), MAX_OBSERVATION_BYTES - 1)

    def certified_value(self, data: bytes) -> "CertifiedValue":
        """A tick's signed value in these bytes. Raises ValueError if no phase with this schedule has such a one."""
        if self.keeps_latest:
            return StreamValue.decode(data)
        value, most = TickValue.decode(data), self.largest_value
        if len(value.value) > most:
            raise ValueError(
                f"a value of {self.ticks} ticks may have up to {most} bytes, not {len(value.value)}"
            )
        return value

    def result(self, certified: Mapping[Tick, "CertifiedValue"], last: Tick) -> bytes:
        """What operators sign at the end, from the certified values up to the last tick."""
        if self.keeps_latest:
            return latest_result(certified, last)
        return encode_series(series_of_ticks(certified, last))

    def due(self, tick: int) -> ChainTime:
        """The first second in which operators observe for this tick."""
        return ChainTime(self.started_at + (tick - 1) * self.interval_s)

    def closes(self, tick: int) -> ChainTime:
        """The first second in which it counts as missed, unless it is certified.

        The last tick leaves half of the remaining time to certify the series.
        """
        if tick < self.ticks:
            return self.due(tick + 1)
        due = self.due(tick)
        return ChainTime(due + min(self.interval_s, max(self.deadline - due, 0) // 2))

    @property
    def over_at(self) -> ChainTime:
        """The end of the last tick's window; without ticks, the start."""
        return self.closes(self.ticks) if self.ticks else ChainTime(self.started_at)

    def tick_at(self, now: float) -> Tick:
        """The latest tick that is due; 0 before the first."""
        return Tick(max(0, min(self.ticks, int((now - self.started_at) // self.interval_s) + 1)))

    def next_change(self, now: float) -> ChainTime | None:
        """When the next tick is due, or the last one over; None after that."""
        tick = self.tick_at(now)
        if tick < self.ticks:
            return self.due(tick + 1)
        return self.over_at if now < self.over_at else None

    def signable_since(self, tick: int) -> ChainTime:
        """The newest block's earliest time at which any operator may have signed this tick."""
        return ChainTime(max(self.started_at, self.due(tick) - LEAD_S - TOLERANCE_S))


@lru_cache(1_024)
def tick_schedule_of(metadata: bytes, started_at: int, deadline: int) -> TickSchedule:
    """The tick schedule of an attempt, from its metadata, which the contract has checked.

    Raises ValueError for metadata that the contract would refuse.
    """
    interval_s, updates = abi.decode(["uint256", "uint256"], metadata[: 2 * abi.WORD])
    if marks_stream(metadata):
        return TickSchedule(started_at, interval_s, 0, deadline, keeps_latest=True)
    return TickSchedule(started_at, interval_s, updates, deadline)


CertifiedValue = TickValue | StreamValue
"""What a quorum signs at a tick."""


def certified_value(data: bytes) -> CertifiedValue:
    """The same, for whoever only reads it: its first byte tells which it is. Raises ValueError."""
    try:
        return StreamValue.decode(data)
    except ValueError:
        return TickValue.decode(data)


def ended_at(schedule: TickSchedule, certified: Mapping[Tick, CertifiedValue], now: float) -> Tick | None:
    """The last tick of the series, if it is over at `now`; None while it continues.

    It ends with the first tick whose quorum decided to stop, otherwise with the schedule's last tick, as soon as that
    is certified or missed. Proposers and signers use this same rule.
    """
    stops = [tick for tick, value in certified.items() if value.stop]
    if stops:
        return min(stops)
    last = Tick(schedule.ticks)
    return last if last in certified or now >= schedule.over_at else None


def largest_value(ticks: int) -> int:
    """The most bytes per value, so that a series of this many ticks fits into a result.

    Each value needs two words besides its own, padded; the series six.
    """
    return (MAX_RESULT_BYTES - 6 * WORD) // max(1, ticks) // WORD * WORD - 2 * WORD


def series_of_ticks(certified: Mapping[Tick, CertifiedValue], last: Tick) -> Series[bytes]:
    """The series that ends with this tick, as it is signed and submitted."""
    values = {tick: value.value for tick, value in sorted(certified.items()) if tick <= last}
    stopped = last in certified and certified[last].stop
    return Series(ticks=last, values=values, stopped=stopped)
