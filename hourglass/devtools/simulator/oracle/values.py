"""The correct values of the simulated workflows, computed without their handlers."""

import re
from collections.abc import Mapping
from typing import NamedTuple

from hourglass.devtools.simulator.workflows import true_value
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi

AWAITED_DELIVERIES = {"validate": "update"}
"""Maps the name of a phase to the name of the phase whose delivery it waits for."""
SERIES_ABI = ("uint32", "uint32", "bool", "uint256", "bytes[]")
LATEST_VALUE_ABI = ("uint32", "uint32", "uint64", "bytes")
ALARM_ABI = ("uint32", "uint32", "bytes", "bytes", "bytes")


class Alarm(NamedTuple):
    """The result of a stream that ended at an alarm."""

    tick: int
    ticks: int
    time: int
    value: bytes


class TickTimetable(NamedTuple):
    """The timetable of a CONTINUOUS attempt."""

    first_at: int
    interval_s: int
    total: int

    @classmethod
    def from_metadata(cls, phase: PhaseDefinition, started_at: int, deadline: int) -> TickTimetable:
        """Derive the timetable from the phase's metadata."""
        interval_s, updates = abi.decode(("uint256", "uint256"), phase.metadata[:64])
        length_s = deadline - started_at
        if phase.is_stream:
            # The last quarter, at most a minute, is left for the result.
            updates = 0
            length_s = length_s - min(60, length_s // 4)
        fitting = len(range(0, length_s, interval_s))
        return cls(started_at, interval_s, min(updates or fitting, fitting))

    def timestamp(self, tick: int) -> int:
        """Return the Unix timestamp of a tick."""
        return self.first_at + (tick - 1) * self.interval_s

    def tick_at(self, timestamp: int) -> int:
        """Return the tick that has this timestamp."""
        return (timestamp - self.first_at) // self.interval_s + 1


def decode_trailing_int(value: bytes) -> int:
    """Return the integer at the end of a result or an observation."""
    return int.from_bytes(value[-32:], "big", signed=True)


def computed_result(name: str, payload: bytes, dependencies: Mapping[str, bytes | None]) -> bytes:
    """Return the result of a deterministic phase or a task. Raises ValueError for an unknown phase."""
    match name, dependencies:
        case (("measure" | "first" | "update" | "task"), _):
            number = true_value(payload)
        case (("second" | "validate"), _):
            number = true_value(payload) + 1
        case "act", {"agree": bytes(agreed)}:
            number = 2 * decode_trailing_int(agreed)
        case "perform", {"due": bytes(due)} if (alarm := decode_alarm(due)) is not None:
            number = 2 * decode_trailing_int(alarm.value)
        case "combine", {"act": bytes(acted), "follow": bytes(series)}:
            number = decode_trailing_int(acted) + abi.decode(SERIES_ABI, series)[1]
        case _:
            raise ValueError(f"the oracle has no result for phase {name!r}: add it to `computed_result`")
    return abi.encode(["int256"], [number])


def tick_interval_s(phase: PhaseDefinition) -> int:
    """Return the seconds between the ticks of a CONTINUOUS phase."""
    return int.from_bytes(phase.metadata[:32], "big")


def stream_value_count(value: bytes) -> int:
    """Return the count of certified values in a stream's signed value, where it follows the tag and the timestamp."""
    return int.from_bytes(value[9:13], "big")


def is_keyed(phase: PhaseDefinition) -> bool:
    """Return True if the phase is a keyed stream."""
    return b"values=keyed " in phase.metadata


def has_until(phase: PhaseDefinition) -> bool:
    """Return True if the phase is a stream that ends at an alarm."""
    return b"until=alarm," in phase.metadata


def is_watch(phase: PhaseDefinition) -> bool:
    """Return True if the phase is a stream of calls."""
    return phase.is_stream and re.search(rb"block_depth=[0-9]+ calls", phase.metadata) is not None


def decode_alarm(result: bytes) -> Alarm | None:
    """Return the alarm in a stream's result, or None for any other result."""
    try:
        tick, _, signed, _, _ = abi.decode(ALARM_ABI, result)
    except ValueError:
        return None
    return Alarm(tick, stream_value_count(signed), int.from_bytes(signed[1:9], "big"), signed[13:])


def tick_header(phase: PhaseDefinition, ticks: TickTimetable, tick: int, stop: bool) -> bytes:
    """Return the bytes with which a tick's encoded value should start.

    For a stream, these bytes hold the tick's timestamp. For a series, they hold the stop flag.
    """
    tag = b"\4" if is_keyed(phase) else b"\2"
    return tag + ticks.timestamp(tick).to_bytes(8, "big") if phase.is_stream else bytes([stop])


def claimed_ticks(
    phase: PhaseDefinition, ticks: TickTimetable, result: bytes, definition_hash: bytes
) -> dict[int, bytes]:
    """Decode the result of a CONTINUOUS phase. Return the value that operators must have signed for each included tick.

    Raises ValueError for a malformed result, or a wrong number of ticks.
    """
    if phase.is_stream:
        total, count, timestamp, value = abi.decode(LATEST_VALUE_ABI, result)
        _require_total(ticks, total)
        tag, definition = (b"\4", definition_hash) if is_keyed(phase) else (b"\2", b"")
        tag, definition = (b"\3", definition_hash) if is_watch(phase) else (tag, definition)
        signed = tag + timestamp.to_bytes(8, "big") + count.to_bytes(4, "big") + definition + value
        return {ticks.tick_at(timestamp): signed} if count else {}
    total, count, stopped, bitmap, values = abi.decode(SERIES_ABI, result)
    numbers = [bit + 1 for bit in range(bitmap.bit_length()) if bitmap >> bit & 1]
    if count != len(numbers):
        raise ValueError("its tick count does not match its bitmap")
    if not stopped:
        _require_total(ticks, total)
    elif numbers[-1:] != [total]:
        raise ValueError(f"it is marked as stopped at tick {total}, which is not its last value")
    return {
        tick: bytes([stopped and tick == total]) + value for tick, value in zip(numbers, values, strict=True)
    }


def stop_tick(result: bytes) -> int | None:
    """Return the tick at which a series stopped early. Return None if it did not, or if the result is no series."""
    try:
        total, _, stopped, *_ = abi.decode(SERIES_ABI, result)
    except ValueError:
        return None
    return int(total) if stopped else None


def _require_total(ticks: TickTimetable, total: int) -> None:
    if total != ticks.total:
        raise ValueError(f"it has {ticks.total} ticks, not {total}")
