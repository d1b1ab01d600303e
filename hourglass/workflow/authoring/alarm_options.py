"""The defaults and rules for a stream with `until=True`, and for the phases that wait for its alarm."""

from collections.abc import Iterator
from fractions import Fraction
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.stake_tolerance import format_percent
from hourglass.workflow.authoring.triggers import NonEmptyResult, NonZeroResult
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    AnyOf,
    Condition,
    Not,
    alarm_phase_of,
    assert_uncombined,
)
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phase_arguments import Duration, parse_seconds
from hourglass.workflow.reducers.basic import Reducer, identical, majority, stake_weighted_median
from hourglass.workflow.reducers.fields import common_items, leaf_reducers
from hourglass.workflow.streams.alarms import DEFAULT_MAX_BACKOFF_S, empty_encoding
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.series import TickSchedule
from hourglass.workflow.validation import MAX_TIMEOUT_S

WATCH_TIMEOUT = "1d"
"""The default timeout of a stream that watches for an alarm.

A longer stream saves gas, but each start counts its whole deposit against the schedule's daily limit.
"""
ACTION_TIMEOUT = "5m"
"""The default timeout of a phase that waits for a stream's alarm."""
MIN_TOLERANCE = Fraction(1, 3)
"""The share of all stake below which operators must be unable to forge or suppress an alarm."""


def default_alarm_reducer(value_type: ValueType[Any]) -> Reducer[Any]:
    """Return the reducer under which more than half of the observing stake decides whether there is an alarm."""
    shape = value_type.shape
    if shape is not None and shape.item is not None:
        return common_items("1/2")
    return stake_weighted_median if shape is not None and shape.kind is int else majority


def parse_max_backoff(given: Duration | None, where: str) -> int:
    """Return the `max_backoff` option in seconds. Raises DefinitionError if it is out of range."""
    seconds = DEFAULT_MAX_BACKOFF_S if given is None else parse_seconds(given, where, "its `max_backoff`")
    if not 0 <= seconds <= MAX_TIMEOUT_S:
        raise DefinitionError(
            f"{where}: its `max_backoff` is {seconds} s; it must be 0 to {MAX_TIMEOUT_S} s."
        )
    return seconds


def check_alarm_stream(phase: Phase[Any], reducer: Reducer[Any]) -> None:
    """Raise DefinitionError if the phase's options do not suit a stream with `until`."""
    where = f"phase {phase.name!r}"
    settings = phase.settings
    if phase.decimals is not None:
        raise DefinitionError(
            f"{where}: a stream with `until` updates no feed: remove `decimals`, and return an int."
        )
    if phase.value_type is KEYED or empty_encoding(phase.value_type) is None:
        raise DefinitionError(
            f"{where}: `until` waits for a value that is not empty, but {phase.value_type.name} has no empty value: "
            "return a bool, an int, a string, bytes or a list."
        )
    if settings.on_failure != "fail":
        # The contract evaluates `found` as "the result is not a number", which also holds without a result.
        raise DefinitionError(
            f"{where}: with `until`, a failure must fail the execution, or it would count as an alarm: remove "
            "`on_failure`."
        )
    if settings.consumer or settings.remote_consumers:
        raise DefinitionError(
            f"{where}: a stream with `until` delivers nothing: move `deliver_to` to a phase with "
            f"`when=found({phase.name})`."
        )
    if (weakness := _describe_weakness(phase, reducer)) is not None:
        raise DefinitionError(
            f"{where}: an alarm must withstand a third of the stake, but {weakness}. Use the default reducer and a "
            'threshold of at least "66.67%".'
        )


def check_alarm_interval(phase: Phase[Any], interval_s: int) -> None:
    """Raise DefinitionError if only one tick fits. A stream ends with its last tick, so it would end at once."""
    timeout_s = phase.settings.timeout_s
    if interval_s > 0 and TickSchedule(0, interval_s, 0, timeout_s, keeps_latest=True).tick_count == 1:
        raise DefinitionError(
            f"phase {phase.name!r}: with an interval of {interval_s} s and a timeout of {timeout_s} s, the stream "
            "would end after its first check, and each restart costs gas: set a `timeout` of several intervals."
        )


def _describe_weakness(phase: Phase[Any], reducer: Reducer[Any]) -> str | None:
    if identical in leaf_reducers(reducer):
        return f"with the reducer {identical.name!r}, any operator can suppress it"
    if reducer.tolerance is None:
        return f"the stake that the custom reducer {reducer.name!r} withstands is unknown"
    share = reducer.tolerance.share_of_total_stake(phase.settings.threshold)
    if share >= MIN_TOLERANCE:
        return None
    stake = format_percent(share) if share else "any stake"
    return f"with this threshold and the reducer {reducer.name!r}, {stake} can forge or suppress it"


def phases_passed_to_found(when: object) -> Iterator[PhaseIndex]:
    """Yield the phases that a `when` option names with `found`."""
    if not isinstance(when, Condition | NonEmptyResult):
        return
    match when:
        case NonZeroResult() | NonEmptyResult():
            yield when.phase_index
        case Not() if (index := alarm_phase_of(when)) is not None:
            yield index
        case Not(child):
            yield from phases_passed_to_found(child)
        case AllOf(conditions) | AnyOf(conditions):
            for child in conditions:
                yield from phases_passed_to_found(child)
        case _:
            assert_uncombined(when)
