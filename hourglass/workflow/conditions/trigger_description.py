"""Formats trigger conditions as English sentences."""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import assert_never

from hourglass.workflow.conditions.trigger_conditions import (
    ANY_TOPIC,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Comparison,
    Condition,
    DataHash,
    DynamicCondition,
    FilteredEvent,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    alarm_phase_of,
)

COMPARISON_PHRASES = {
    Comparison.EQUAL: "is",
    Comparison.NOT_EQUAL: "is not",
    Comparison.LESS: "is below",
    Comparison.AT_MOST: "is at most",
    Comparison.GREATER: "is above",
    Comparison.AT_LEAST: "is at least",
}


def describe_condition(condition: Condition) -> str:
    """Describe a condition as a sentence without a final period, for docs and logs."""
    phrase = _condition_phrase(condition)
    return phrase[:1].upper() + phrase[1:]


def _condition_phrase(condition: Condition) -> str:
    match condition:
        case Always():
            return "it holds at once"
        case PriceThreshold(threshold, is_greater):
            return f"the value is {'above' if is_greater else 'below'} {threshold}"
        case TimeThreshold(timestamp):
            return f"the chain's time has reached {timestamp}{_format_date_suffix(timestamp)}"
        case BlockThreshold(number):
            return f"the chain has reached block {number}"
        case DataHash(digest):
            return f"the data's keccak256 is 0x{digest.hex()}"
        case MultiSig(signers, required):
            return f"{required} of {_join_with_commas(signers)} {'has' if required == 1 else 'have'} approved"
        case OracleValue(expected, tolerance):
            return f"the value is within {tolerance} of {expected}"
        case ResultCompare(phase_index, comparison, value):
            return f"the result of phase {phase_index} {COMPARISON_PHRASES[comparison]} {value}"
        case ChainEvent(emitter, topics):
            filtered = (
                " and arguments that the workflow's code accepts"
                if isinstance(condition, FilteredEvent)
                else ""
            )
            return f"{emitter} has logged an event with topics {_join_with_commas(map(_topic_text, topics))}{filtered}"
        case ResultDelivered(phase_index, chain_id):
            where = "" if chain_id is None else f" on chain {chain_id}"
            return f"the result of phase {phase_index} has been delivered{where}"
        case HasResult(phase_index):
            return f"phase {phase_index} has a result"
        case CallReturnsTrue(contract, calldata):
            return f"the call to function 0x{calldata[:4].hex()} of {contract} returns true"
        case DynamicCondition():
            return "the condition that the workflow's code gives holds"
        case AllOf(conditions):
            return f"all of ({'; '.join(map(_condition_phrase, conditions))}) hold"
        case AnyOf(conditions):
            return f"any of ({'; '.join(map(_condition_phrase, conditions))}) holds"
        case Not() if (index := alarm_phase_of(condition)) is not None:
            return f"phase {index} has found an alarm"
        case Not(Always()):
            return "the workflow's code returns True"
        case Not(child):
            return f"it is not true that {_condition_phrase(child)}"
        case _:
            assert_never(condition)


def _format_date_suffix(timestamp: int) -> str:
    try:
        return f" ({datetime.fromtimestamp(timestamp, UTC):%Y-%m-%d %H:%M:%S} UTC)"
    except ValueError, OverflowError, OSError:
        return ""  # The timestamp is outside datetime's range, so omit the date.


def _join_with_commas(items: Iterable[object]) -> str:
    return ", ".join(map(str, items))


def _topic_text(topic: bytes) -> str:
    return "any" if topic == ANY_TOPIC else f"0x{topic.hex()}"
