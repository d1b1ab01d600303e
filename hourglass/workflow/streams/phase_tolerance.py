"""Reads the tolerance from a phase's definition, and applies it to observations and results as operators sign them."""

from collections.abc import Iterable
from contextlib import suppress

from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding.abi import WORD
from hourglass.workflow.limits import MAX_ACTION_BYTES, SKIPPED_RESULT
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.tolerance import (
    TOLERANCE_PREFIX,
    Distance,
    ValueTolerance,
    parse_tolerance,
    split_tolerance,
)
from hourglass.workflow.streams.alarms import is_alarm
from hourglass.workflow.streams.keyed.observations import KeyedObservation
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.observation_limits import LARGE_PREFIX
from hourglass.workflow.streams.series import (
    TickValue,
    alarm_plan_of,
    decode_continuous_metadata,
    keyed_plan_of,
    sends_calls,
)


def has_tolerance(phase: PhaseDefinition) -> bool:
    """Return True if the phase's definition has a tolerance's marker, even one that this release cannot read."""
    return _tolerance_text(phase) is not None


def tolerance_of(phase: PhaseDefinition) -> ValueTolerance | None:
    """Return the phase's tolerance, or None if it has none that this release can read."""
    text = _tolerance_text(phase)
    try:
        tolerance = None if text is None else parse_tolerance(text)
    except ValueError:
        return None
    return tolerance if tolerance and (tolerance.per_key is None) == (keyed_plan_of(phase) is None) else None


def key_tolerance_of(phase: PhaseDefinition) -> Distance | None:
    """Return the tolerance for each key, or None unless the phase is a keyed stream with a readable tolerance."""
    tolerance = tolerance_of(phase)
    return None if tolerance is None else tolerance.per_key


def compares_own_observation(phase: PhaseDefinition) -> bool:
    """Return True if an operator compares a result with its observation. A keyed reduction applies the tolerance."""
    return has_tolerance(phase) and key_tolerance_of(phase) is None


def forgery_takes_threshold(phase: PhaseDefinition) -> bool:
    """Return True if less stake than the threshold cannot certify a value that no honest operator is near."""
    return not PLANS[phase.phase_type].observes or tolerance_of(phase) is not None


def signers_vouch_for_value(phase: PhaseDefinition) -> bool:
    """Return True if an honest operator signs only a value that it computed itself, or that is near its observation.

    In a CONTINUOUS phase this holds for the ticks. The phase's result only repeats their certified values. It does
    not hold for the fields that a tolerance ignores (`ValueTolerance.ignores_fields`). It never holds in a keyed
    stream, where an honest operator signs the keys on which a quorum agrees, even against its own observation.
    """
    return forgery_takes_threshold(phase) and keyed_plan_of(phase) is None


def find_deviation(phase: PhaseDefinition, observation: bytes, result: bytes) -> str | None:
    """Return why an operator with this observation must not sign the result, or None if it may.

    Both are encoded as operators sign them. An unreadable tolerance or value is a deviation.
    """
    if not compares_own_observation(phase) or observation == result == SKIPPED_RESULT:
        return None
    if (tolerance := tolerance_of(phase)) is None:
        return "this release cannot read the phase's tolerance"
    try:
        observed = _unwrap(phase, observation)
        proposed = _unwrap(phase, result)
        if observed.stop != proposed.stop:
            ending = "is an alarm" if phase.is_stream else "stops the series"
            return f"only {'the value' if proposed.stop else 'its observation'} {ending}"
        return tolerance.find_deviation(observed.value, proposed.value)
    except ValueError:
        return "the value or its observation does not have the phase's type"


def describe_spread(phase: PhaseDefinition, observations: Iterable[bytes]) -> str:
    """Return a sentence about how far the observations are apart, or "" if fewer than two valid ones differ."""
    if (tolerance := tolerance_of(phase)) is None:
        return ""
    values: set[TickValue] = set()
    columns: dict[tuple[str, Distance], list[int]] = {}
    for observation in observations:
        with suppress(ValueError):
            if tolerance.per_key is not None:
                _, keys, reported = KeyedObservation.decode(observation)
                for name, number in zip(keys.names, reported, strict=True):
                    columns.setdefault((f"key {name!r}", tolerance.per_key), []).append(number)
                continue
            observed = _unwrap(phase, observation)
            for place, distance, number in tolerance.numbers_in(observed.value):
                columns.setdefault((place, distance), []).append(number)
            values.add(observed)
    for (place, distance), numbers in columns.items():
        low = min(numbers)
        high = max(numbers)
        if high - low > distance.allowed_from(min(abs(low), abs(high))):
            share = f" ({(high - low) * 100 / max(abs(low), abs(high)):.2f} %)" if distance.bps else ""
            return (
                f"The observations of {place} range from {low:,} to {high:,}, a spread of {high - low:,}{share}; "
                f"the tolerance is {distance.describe()}."
            )
    return f"The operators observed {len(values)} different values." if len(values) > 1 else ""


def _unwrap(phase: PhaseDefinition, signed: bytes) -> TickValue:
    """Return the handler's value, and whether it ends the phase early. Raises ValueError."""
    if phase.is_stream:
        value = StreamValue.decode(signed, max_bytes=MAX_ACTION_BYTES if sends_calls(phase) else 0).value
        return TickValue(alarm_plan_of(phase) is not None and is_alarm(value), value)
    return TickValue.decode(signed) if PLANS[phase.phase_type].ticks else TickValue(False, signed)


def _tolerance_text(phase: PhaseDefinition) -> str | None:
    plan = PLANS[phase.phase_type]
    if not plan.observes or TOLERANCE_PREFIX.encode() not in phase.metadata:
        return None
    if not plan.ticks:
        name = phase.metadata[2 * WORD :].decode(errors="replace")
        return split_tolerance(name.removeprefix(LARGE_PREFIX))[0]
    try:
        return decode_continuous_metadata(phase.metadata).tolerance
    except ValueError:
        return ""
