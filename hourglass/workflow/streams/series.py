"""The tick schedule, metadata and result encoding of CONTINUOUS phases.

Each tick is due at a fixed offset from the phase's start, regardless of when earlier ticks were certified, so the
schedule never drifts. `hourglass.workflow.streams.tick_clock` provides the current time.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from types import MappingProxyType
from typing import Any

from hourglass.workflow.definition import STREAM_PREFIX, PhaseDefinition, is_stream_metadata
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.abi import WORD
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import ChainTime, StakeWeight, Tick
from hourglass.workflow.limits import (
    MAX_ACTION_BYTES,
    MAX_OBSERVATION_BYTES,
    MAX_RESULT_BYTES,
    MAX_STREAM_TICKS,
    MAX_TICKS,
)
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.reducers.basic import Weighed, stake_weighted_median
from hourglass.workflow.reducers.tolerance import split_key_tolerance, split_tolerance
from hourglass.workflow.streams.alarms import (
    ALARM_LIFETIME_S,
    DEFAULT_MAX_BACKOFF_S,
    MAX_BLIND_TICKS,
    is_alarm,
)
from hourglass.workflow.streams.decimals import without_decimals
from hourglass.workflow.streams.feed_updates import UpdateRule
from hourglass.workflow.streams.latest import FINAL_MARGIN_DIVISOR, FINAL_MARGIN_S, StreamFormat, StreamValue
from hourglass.workflow.streams.tick_clock import LEAD_S, TOLERANCE_S
from hourglass.workflow.streams.tick_depth import DEPTH_PATTERN, allows_depth, split_depth
from hourglass.workflow.streams.update_rule_markers import (
    DELIVERY_RULE_PATTERN,
    keys_marker,
    rule_marker,
    split_details,
    split_keys,
    split_rule,
)

SERIES_ABI = ("uint32", "uint32", "bool", "uint256", "bytes[]")
"""The ABI types of an encoded series.

The fields are the number of ticks, the number of certified ticks, the early stop flag, a bitmap, and the certified
values. In the bitmap, bit t - 1 is set if tick t was certified.
"""


DEFAULT_REDUCER = stake_weighted_median.name
"""The name of the default reducer. A series that uses this reducer stores no reducer name in its metadata."""
FORMAT_MARKERS = {StreamFormat.WITH_DEFINITION: "sign=definition ", StreamFormat.KEYED: "values=keyed "}
"""The text that precedes the reducer's name in a stream's metadata, for each format other than PLAIN."""
MAX_KEYS_PATTERN = re.compile(r"max_keys=([0-9]{1,4}) ")
"""Matches a keyed stream's `max_keys`, which follows the format's marker."""
UNTIL_PATTERN = re.compile(r"until=alarm,([0-9]{1,6}) ")
"""Matches the marker of a stream that ends at an alarm, with its `max_backoff` in seconds.

Only a tolerance and a depth follow it before the reducer's name. Earlier releases read an unknown reducer, and sign
nothing.
"""
CALLS_REDUCER = "calls"
CALLS_PATTERN = re.compile(
    f"{STREAM_PREFIX}sign=definition tolerance=exact {DEPTH_PATTERN.pattern}"
    f"(max_backoff=(?P<backoff>[0-9]{{1,6}}) )?{CALLS_REDUCER}"
    "( release=[0-9a-f]{64})?"
)
"""Matches the whole name in the metadata of `Workflow.watch`. Without its tolerance and its depth, a phase is an
ordinary stream. Earlier releases allow no depth here, so they read an unknown reducer, and sign nothing.
"""
CALLS_FEATURE = "calls"
"""The entry in an aggregator's `features` that shows that it sends the calls of `Workflow.watch`."""
BACKOFF_FEATURE = "call_backoff"
"""The entry that shows that it knows the `max_backoff` of a `watch`, which the metadata omits if it is the default."""


@dataclass(frozen=True)  # without slots, so that authors may write Series[int](…)
class Series[T]:
    """The result of a CONTINUOUS phase: the values of its certified ticks.

    Iterating over a series yields `(tick, value)` pairs in tick order.

    Attributes:
        ticks: The number of ticks, including missed ticks.

    Raises:
        ValueError: A tick is out of range, or the series is stopped at a tick without a value.
    """

    ticks: int
    values: Mapping[Tick, T] = field(hash=False)
    """The certified values by tick number, in order. Missed ticks are absent."""
    stopped: bool = False
    """True if the operators ended the series early with `EarlyStop`."""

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
        """The numbers of the ticks that were not certified."""
        return tuple(Tick(tick) for tick in range(1, self.ticks + 1) if tick not in self.values)

    @property
    def latest(self) -> T | None:
        """The value of the last certified tick; None if every tick was missed."""
        return [*self.values.values()][-1] if self.values else None


def encode_series(series: Series[bytes]) -> bytes:
    """ABI-encode a series whose values are already encoded, using `SERIES_ABI`."""
    certified = sum(1 << (tick - 1) for tick in series.values)
    values = list(series.values.values())
    return abi.encode(SERIES_ABI, [series.ticks, series.count, series.stopped, certified, values])


def decode_series(data: bytes) -> Series[bytes]:
    """Decode a series, leaving its values encoded. Raises ValueError if the encoding is invalid."""
    ticks, count, stopped, certified, values = abi.decode(SERIES_ABI, data)
    present = [Tick(bit + 1) for bit in range(certified.bit_length()) if certified >> bit & 1]
    if not count == len(present) == len(values):
        raise ValueError("the series' count, bitmap and values disagree")
    return Series(ticks, dict(zip(present, values, strict=True)), stopped)


def series_codec[T](inner: ValueType[T]) -> ValueType[Series[T]]:
    """Return the codec for a series whose values use the codec `inner`."""

    def to_bytes(series: Series[T]) -> bytes:
        raw = {tick: inner.encode(value) for tick, value in series}
        return encode_series(Series(series.ticks, raw, series.stopped))

    def from_bytes(data: bytes) -> Series[T]:
        raw = decode_series(data)
        values = {tick: inner.decode(value) for tick, value in raw}
        return Series(raw.ticks, values, raw.stopped)

    layout = f"({','.join(SERIES_ABI)}), each value as {inner.abi}"
    return ValueType(Series, layout, to_bytes, from_bytes)


# ── Tick values ─────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class TickValue:
    """The value of one tick, with a flag that ends the series. The class represents both observations and certified
    values.
    """

    stop: bool
    """True to end the series at this tick. In an observation, the flag is one operator's vote."""
    value: bytes

    def encode(self) -> bytes:
        """Encode as the stop flag (one byte, 0 or 1) followed by the value."""
        return bytes([self.stop]) + self.value

    @classmethod
    def decode(cls, data: bytes) -> TickValue:
        """Decode a tick value. Raises ValueError if the first byte is not 0 or 1."""
        if not data or data[0] > 1:
            raise ValueError("a tick's value must begin with a stop flag byte of 0 or 1")
        return cls(data[0] == 1, data[1:])


def has_stop_majority(observations: Iterable[tuple[bytes, StakeWeight]]) -> bool:
    """Return True if more than half of a proposal's stake votes to end the series at this tick.

    A proposal may hold a bare quorum. If a stop needed the whole threshold, any operator in it would have a veto.
    """
    vote = TickValue(True, b"").encode()
    return sum(weight if raw.startswith(vote) else -weight for raw, weight in observations) > 0


def decode_observations[T](
    observations: Iterable[tuple[bytes, StakeWeight]], phase_type: PhaseType, value_type: ValueType[T]
) -> list[Weighed[T]]:
    """Decode raw observations for a reducer, dropping any that are not valid values of `value_type`.

    Reduce the result with `reduce_remaining`, which checks how much stake was dropped.
    """
    decoded = []
    for raw, weight in observations:
        try:
            value = TickValue.decode(raw).value if PLANS[phase_type].ticks else raw
            decoded.append(Weighed(value_type.decode(value), weight))
        except ValueError:
            continue
    return decoded


# ── Tick schedules ──────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class ContinuousPlan:
    """The decoded metadata of a CONTINUOUS phase."""

    interval_s: int
    updates: int
    """The number of ticks in a series. 0 means that ticks continue until the timeout. For a stream, the value is always
    1, because its result holds one value.
    """
    reducer: str
    keeps_latest: bool = False
    """True for a stream, which ticks until the timeout and keeps only the latest value."""
    deliver_when: UpdateRule | None = None
    """The rule for updating a stream's feeds, or None."""
    format: StreamFormat = StreamFormat.PLAIN
    """The format of a stream's signed values."""
    max_keys: int = 0
    """The number of keys that a keyed stream declares, or 0 if it declares none."""
    until: bool = False
    """True for a stream that ends at an alarm."""
    max_backoff_s: int = 0
    """The longest wait before an alarm that has not cleared ends another execution, or a call is repeated."""
    tolerance: str | None = None
    """The text of the phase's tolerance, or None."""
    depth: int = 0
    """The number of blocks by which a tick's reads precede its due time, or 0 if each operator reads its head."""
    sends_calls: bool = False
    """True for a stream whose values are calls for a forwarder."""


def encode_continuous_metadata(
    interval_s: int,
    updates: int,
    reducer: str,
    keeps_latest: bool = False,
    deliver_when: UpdateRule | None = None,
    *,
    format: StreamFormat = StreamFormat.PLAIN,
    max_keys: int = 0,
    until: bool = False,
    max_backoff_s: int = 0,
) -> bytes:
    """Encode a CONTINUOUS phase's metadata: the interval, the number of updates and the reducer's name.

    A series omits the default reducer's name. `reducer` starts with the markers that directly precede the name, such as
    the tolerance and the rule's `details_marker`. Raises ValueError if an argument is invalid.
    """
    if keeps_latest:
        if updates:
            raise ValueError(
                "`updates` cannot be set for a phase that keeps the latest value, because it runs until its "
                "timeout"
            )
        if DELIVERY_RULE_PATTERN.match(reducer):
            raise ValueError("a reducer's name can't begin with 'deliver='")
        if reducer.startswith(tuple(FORMAT_MARKERS.values())) or UNTIL_PATTERN.match(reducer):
            raise ValueError(f"a reducer's name can't begin with {reducer.split()[0]!r}")
        rule = rule_marker(deliver_when)
        keys = (f"max_keys={max_keys} " if max_keys else "") + keys_marker(deliver_when)
        alarm = f"until=alarm,{max_backoff_s} " if until else ""
        tolerance, reducer = split_key_tolerance(reducer) if format is StreamFormat.KEYED else ("", reducer)
        name = STREAM_PREFIX + rule + tolerance + FORMAT_MARKERS.get(format, "") + keys + alarm + reducer
        return abi.encode(["uint256", "uint256", "string"], [interval_s, 1, name])
    if reducer.startswith(STREAM_PREFIX):
        raise ValueError(f"a reducer's name can't begin with {STREAM_PREFIX!r}")
    if reducer == DEFAULT_REDUCER:
        return abi.encode(["uint256", "uint256"], [interval_s, updates])
    return abi.encode(["uint256", "uint256", "string"], [interval_s, updates, reducer])


@lru_cache(1_024)
def decode_continuous_metadata(metadata: bytes) -> ContinuousPlan:
    """Decode a CONTINUOUS phase's metadata. Raises ValueError if the encoding is invalid."""
    if len(metadata) == 2 * abi.WORD:
        interval_s, updates = abi.decode(["uint256", "uint256"], metadata)
        return ContinuousPlan(interval_s, updates, DEFAULT_REDUCER)
    plan = ContinuousPlan(*abi.decode(["uint256", "uint256", "string"], metadata))
    prefixes: list[bytes] = []
    key_marker = ""
    if is_stream_metadata(metadata):
        if calls := CALLS_PATTERN.fullmatch(plan.reducer):
            plan = replace(
                plan, sends_calls=True, max_backoff_s=int(calls["backoff"] or DEFAULT_MAX_BACKOFF_S)
            )
        rule, reducer = split_rule(plan.reducer.removeprefix(STREAM_PREFIX))
        if split_key_tolerance(reducer)[1].startswith(FORMAT_MARKERS[StreamFormat.KEYED]):
            key_marker, reducer = split_key_tolerance(reducer)
        marked = (format for format, marker in FORMAT_MARKERS.items() if reducer.startswith(marker))
        format = next(marked, StreamFormat.PLAIN)
        reducer = reducer.removeprefix(FORMAT_MARKERS.get(format, ""))
        if format is StreamFormat.KEYED and (keys_match := MAX_KEYS_PATTERN.match(reducer)):
            plan = replace(plan, max_keys=int(keys_match[1]))
            reducer = reducer[keys_match.end() :]
        if format is StreamFormat.KEYED and rule:
            prefixes, reducer = split_keys(reducer)
        if format is not StreamFormat.KEYED and (until_match := UNTIL_PATTERN.match(reducer)):
            plan = replace(plan, until=True, max_backoff_s=int(until_match[1]))
            reducer = reducer[until_match.end() :]
        plan = replace(plan, reducer=reducer, keeps_latest=True, deliver_when=rule, format=format)
    elif plan.reducer == DEFAULT_REDUCER:
        raise ValueError("the metadata names the default reducer, which must be omitted")
    tolerance, reducer = split_tolerance(plan.reducer)
    if plan.format is StreamFormat.KEYED:
        # Policies do not see a tolerance after the format's marker, so it counts as unreadable.
        tolerance = split_tolerance(key_marker)[0] if tolerance is None else ""
    # The contract accepts a forbidden marker. It stays in the name, so agents refuse the reducer as unknown.
    has_depth = plan.sends_calls or allows_depth(plan.keeps_latest, plan.until)
    depth, reducer = split_depth(reducer) if has_depth else (0, reducer)
    reducer = without_decimals(reducer)
    if plan.deliver_when is not None:
        rule, reducer = split_details(reducer, plan.deliver_when, prefixes)
        plan = replace(plan, deliver_when=rule)
    return replace(plan, reducer=reducer, tolerance=tolerance, depth=depth)


def interval_of(phase: PhaseDefinition) -> int:
    """Return a CONTINUOUS phase's interval as the contracts read it. They accept any bytes as the reducer's name."""
    return int.from_bytes(phase.metadata[:WORD])


def depth_of(phase: PhaseDefinition) -> int:
    """Return the depth of a phase's ticks, or 0 if the phase has no ticks or no depth."""
    return depth_in(phase.metadata) if PLANS[phase.phase_type].ticks else 0


def depth_in(metadata: bytes) -> int:
    """Return the depth in a CONTINUOUS phase's metadata. Metadata that cannot be decoded has none."""
    try:
        return decode_continuous_metadata(metadata).depth
    except ValueError:
        return 0


def stream_format_of(metadata: bytes) -> StreamFormat:
    """Return the format of a stream's values. Metadata that cannot be decoded gives PLAIN, as in earlier releases."""
    try:
        return decode_continuous_metadata(metadata).format
    except ValueError:
        return StreamFormat.PLAIN


def ends_at_alarm(metadata: bytes) -> bool:
    """Return True for the metadata of a stream with `until`."""
    try:
        return is_stream_metadata(metadata) and decode_continuous_metadata(metadata).until
    except ValueError:
        return False


def has_calls_metadata(metadata: bytes) -> bool:
    """Return True for the metadata of `Workflow.watch`."""
    try:
        return is_stream_metadata(metadata) and decode_continuous_metadata(metadata).sends_calls
    except ValueError:
        return False


def sends_calls(phase: PhaseDefinition) -> bool:
    """Return True for a phase of `Workflow.watch`."""
    return phase.is_stream and has_calls_metadata(phase.metadata)


def is_price_stream(phase: PhaseDefinition) -> bool:
    """Return True for a stream whose values a feed can take."""
    return phase.is_stream and not (alarm_plan_of(phase) or sends_calls(phase))


def alarm_plan_of(phase: PhaseDefinition) -> ContinuousPlan | None:
    """Return the decoded metadata of a stream with `until`, or None for any other phase."""
    has_until = phase.is_stream and ends_at_alarm(phase.metadata)
    return decode_continuous_metadata(phase.metadata) if has_until else None


def keyed_plan_of(phase: PhaseDefinition) -> ContinuousPlan | None:
    """Return the decoded metadata of a keyed stream, or None for any other phase."""
    is_keyed = phase.is_stream and stream_format_of(phase.metadata) is StreamFormat.KEYED
    return decode_continuous_metadata(phase.metadata) if is_keyed else None


@dataclass(frozen=True, slots=True)
class TickSchedule:
    """The timetable of the ticks in one attempt of a CONTINUOUS phase. Times are Unix seconds.

    Tick 1 is due when the attempt starts. Each tick is open from its due time until its closing time, at which the next
    tick is due.

    Raises ValueError if the interval is below one second or `updates` is out of range.
    """

    started_at: int
    interval_s: int
    updates: int
    """The number of ticks, or 0 for as many as fit before the deadline."""
    deadline: int
    """The attempt's deadline. If the execution ends earlier, the remaining ticks do not run."""
    keeps_latest: bool = False
    """True for a stream, which keeps only the latest value."""
    format: StreamFormat = StreamFormat.PLAIN
    """The format of a stream's signed values."""
    until: bool = False
    """True for a stream that ends at an alarm."""
    sends_calls: bool = False
    """True for a stream whose values are calls for a forwarder."""

    def __post_init__(self) -> None:
        if self.interval_s < 1:
            raise ValueError(f"an interval must be at least one second, not {self.interval_s}")
        if not 0 <= self.updates <= MAX_TICKS:
            raise ValueError(f"a series must have at most {MAX_TICKS} ticks, not {self.updates}")

    @property
    def tick_count(self) -> int:
        """The number of ticks in this attempt."""
        length_s = self.deadline - self.started_at
        if self.keeps_latest:
            length_s -= min(FINAL_MARGIN_S, length_s // FINAL_MARGIN_DIVISOR)
        fitting = -(-length_s // self.interval_s)
        max_ticks = MAX_STREAM_TICKS if self.keeps_latest else MAX_TICKS
        return max(0, min(self.updates or max_ticks, fitting))

    @property
    def max_value_bytes(self) -> int:
        """The maximum size of one tick's value, in bytes."""
        if self.keeps_latest:
            return MAX_ACTION_BYTES if self.sends_calls else self.format.max_value_bytes
        return min(max_series_value_bytes(self.tick_count), MAX_OBSERVATION_BYTES - 1)

    def decode_certified_value(self, data: bytes) -> CertifiedValue:
        """Decode a tick's signed value. Raises ValueError if it is malformed or too large for this schedule."""
        if self.keeps_latest:
            streamed = StreamValue.decode(data, self.format, self.max_value_bytes)
            return replace(streamed, stop=True) if self.until and is_alarm(streamed.value) else streamed
        value = TickValue.decode(data)
        max_bytes = self.max_value_bytes
        if len(value.value) > max_bytes:
            raise ValueError(
                f"in a series of {self.tick_count} ticks, each value may have up to {max_bytes} bytes, not "
                f"{len(value.value)}"
            )
        return value

    def due_time(self, tick: int) -> ChainTime:
        """Return the time at which operators start observing for this tick."""
        return ChainTime(self.started_at + (tick - 1) * self.interval_s)

    def close_time(self, tick: int) -> ChainTime:
        """Return the time at which this tick counts as missed unless it has been certified.

        The whole series must still be certified after the last tick. The last tick therefore closes early enough: at
        the latest, halfway between its due time and the deadline.
        """
        if tick < self.tick_count:
            return self.due_time(tick + 1)
        due = self.due_time(tick)
        return ChainTime(due + min(self.interval_s, max(self.deadline - due, 0) // 2))

    @property
    def last_window_end(self) -> ChainTime:
        """The time at which the last tick's window closes, or the start time if there are no ticks."""
        return self.close_time(self.tick_count) if self.tick_count else ChainTime(self.started_at)

    def tick_at(self, now: float) -> Tick:
        """Return the latest tick that is due at `now`, or 0 before the first tick."""
        return Tick(max(0, min(self.tick_count, int((now - self.started_at) // self.interval_s) + 1)))

    def next_transition_time(self, now: float) -> ChainTime | None:
        """Return the next time at which a tick becomes due or the last tick closes. Return None after the last tick has
        closed.
        """
        tick = self.tick_at(now)
        if tick < self.tick_count:
            return self.due_time(tick + 1)
        return self.last_window_end if now < self.last_window_end else None

    def alarm_expiry(self, tick: int) -> ChainTime:
        """Return the time from which an alarm in this tick can no longer end the stream."""
        return ChainTime(self.close_time(tick) + ALARM_LIFETIME_S)

    def earliest_signing_time(self, tick: int) -> ChainTime:
        """Return the earliest chain time at which an operator could have signed this tick."""
        return ChainTime(max(self.started_at, self.due_time(tick) - LEAD_S - TOLERANCE_S))


@lru_cache(1_024)
def tick_schedule_of(metadata: bytes, started_at: int, deadline: int) -> TickSchedule:
    """Build an attempt's tick schedule from the phase's metadata.

    Raises ValueError for malformed metadata, which the contract rejects at registration.
    """
    interval_s, updates = abi.decode(["uint256", "uint256"], metadata[: 2 * abi.WORD])
    if is_stream_metadata(metadata):
        format = stream_format_of(metadata)
        until = ends_at_alarm(metadata)
        return TickSchedule(
            started_at,
            interval_s,
            0,
            deadline,
            keeps_latest=True,
            format=format,
            until=until,
            sends_calls=has_calls_metadata(metadata),
        )
    return TickSchedule(started_at, interval_s, updates, deadline)


CertifiedValue = TickValue | StreamValue
"""The value that a quorum signs for one tick of a series or a stream."""


def decode_certified_value(data: bytes) -> CertifiedValue:
    """Decode the signed value of a tick. The first byte shows whether it belongs to a series or a stream. Raises
    ValueError if it is malformed.
    """
    try:
        return StreamValue.decode(data)
    except ValueError:
        return TickValue.decode(data)


def stopping_tick(
    schedule: TickSchedule, certified: Mapping[Tick, CertifiedValue], now: float
) -> Tick | None:
    """Return the first tick that ends the phase early at `now`, or None. An alarm counts only until it expires."""
    stops = (tick for tick, value in certified.items() if value.stop)
    return min(
        (tick for tick in stops if not schedule.until or now < schedule.alarm_expiry(tick)), default=None
    )


def shows_no_alarm(schedule: TickSchedule, certified: Mapping[Tick, CertifiedValue]) -> bool:
    """Return True if a quorum was still watching when the stream's time ran out, and saw no alarm."""
    latest = max(certified, default=None)
    return (
        latest is not None and latest >= schedule.tick_count - MAX_BLIND_TICKS and not certified[latest].stop
    )


def final_tick(schedule: TickSchedule, certified: Mapping[Tick, CertifiedValue], now: float) -> Tick | None:
    """Return the tick at which the series ended, or None if the series is still running at `now`.

    A series ends early at the first tick whose certified value has the stop flag. Otherwise it ends when the last
    scheduled tick is certified or missed. A stream with `until` never ends without evidence: it fails at its deadline.
    """
    if (stop := stopping_tick(schedule, certified, now)) is not None:
        return stop
    if schedule.until and not shows_no_alarm(schedule, certified):
        return None
    last = Tick(schedule.tick_count)
    return last if last in certified or now >= schedule.last_window_end else None


def max_series_value_bytes(ticks: int) -> int:
    """Return the size limit of each value in a series with `ticks` ticks. The whole series must fit in one result.

    The encoding adds two words per value and six words per series, and pads each value to whole words.
    """
    return (MAX_RESULT_BYTES - 6 * WORD) // max(1, ticks) // WORD * WORD - 2 * WORD


def build_series(certified: Mapping[Tick, CertifiedValue], last: Tick) -> Series[bytes]:
    """Build the series that ends at tick `last`, as it is signed and submitted."""
    values = {tick: value.value for tick, value in sorted(certified.items()) if tick <= last}
    stopped = last in certified and certified[last].stop
    return Series(ticks=last, values=values, stopped=stopped)
