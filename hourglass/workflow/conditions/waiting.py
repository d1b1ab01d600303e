"""Recognizes the conditions for which a phase may have to wait, because earlier results do not decide them."""

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.forms import NEVER, join_all, join_any, opposite
from hourglass.workflow.conditions.leaf_kinds import is_awaited
from hourglass.workflow.conditions.stored_waits import ended_wait_of, wait_of
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    Condition,
    HasResult,
    Leaf,
    Not,
    ResultDelivered,
    assert_uncombined,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.limits import MAX_PHASES


def is_left_to_operators(condition: Condition | None) -> bool:
    """Return True if earlier phases' results do not decide every part of the condition."""
    return condition is not None and any(map(is_awaited, leaves_of(condition)))


def assuming_waits(condition: Condition, outcome: bool) -> Condition:
    """Return the tests of results that remain if every wait ends in favor of this outcome."""
    match condition:
        case _ if not is_left_to_operators(condition):
            return condition
        case Not(part):
            return opposite(assuming_waits(part, not outcome))
        case AllOf(parts):
            required = [assuming_waits(part, outcome) for part in parts]
            return NEVER if NEVER in required else join_all(required)
        case AnyOf(parts):
            offered = [assuming_waits(part, outcome) for part in parts]
            return Always() if Always() in offered else join_any(part for part in offered if part != NEVER)
        case ResultDelivered(index) if outcome:
            return HasResult(index)
        case _:
            assert_uncombined(condition)
            return Always() if outcome else NEVER


def awaited_conditions(condition: bytes) -> list[Leaf]:
    """Return the leaves of an encoded condition for which a phase may have to wait."""
    try:
        leaves = leaves_of(decode(condition, map(PhaseIndex, range(MAX_PHASES)))) if condition else ()
        return [leaf for leaf in leaves if is_awaited(leaf)]
    except DefinitionError:
        return []


def waits_for_condition(phase: PhaseDefinition) -> bool:
    """Return True if the phase can be certified on another state than that of its start, because of a wait."""
    return (
        phase.options.trigger_mode is TriggerMode.SOURCE
        or wait_of(phase) is not None
        or ended_wait_of(phase) is not None
        or bool(awaited_conditions(phase.trigger_condition))
    )
