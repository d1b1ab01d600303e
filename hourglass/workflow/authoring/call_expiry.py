"""The option `calls_expire`, by which a phase states whether its calls are a decision or are owed."""

from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase
from hourglass.workflow.conditions.trigger_conditions import (
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DynamicCondition,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)
from hourglass.workflow.conditions.waiting import awaited_conditions, is_awaited
from hourglass.workflow.definition import UNTIL_FINALIZED, TriggerMode
from hourglass.workflow.handler.context import Context
from hourglass.workflow.phase_arguments import Duration, parse_seconds
from hourglass.workflow.streams.actions import CALL, CALLS, MAX_LIFETIME_S, MIN_LIFETIME_S, OWED, CallTerms

FINALITY_S = 1_800
"""The time to allow for Ethereum's finality, for which a delivery to a destination chain waits."""


def parse_calls_expire(given: Duration | None, where: str) -> int | None:
    """Return the calls' lifetime in seconds, OWED for "never", or None. Raises DefinitionError."""
    if given is None or given == "never":
        return None if given is None else OWED
    lifetime_s = parse_seconds(given, where, "its `calls_expire`")
    if not MIN_LIFETIME_S <= lifetime_s <= MAX_LIFETIME_S:
        raise DefinitionError(
            f'{where}: its `calls_expire` is {lifetime_s} s; it must be "1m" to "1h", or "never" for work that must '
            "not be lost."
        )
    return lifetime_s


def check_calls_expire(phase: Phase[Any]) -> None:
    """Raise DefinitionError if the phase has no calls to expire, or if they would often be certified too late."""
    if (lifetime_s := phase.settings.calls_expire_s) is None:
        return
    where = f"phase {phase.name!r}"
    if phase.value_type not in (CALL, CALLS):
        raise DefinitionError(
            f"{where}: `calls_expire` is for a phase whose result is a Call or a list of calls: remove it."
        )
    if lifetime_s == OWED:
        return
    remote = phase.settings.remote_consumers
    if lifetime_s < FINALITY_S and any(each.confirmations in (None, UNTIL_FINALIZED) for each in remote):
        raise DefinitionError(
            f"{where}: its `calls_expire` is {lifetime_s} s, but a delivery to another chain waits for Ethereum's "
            'finality: write at least "30m", or give the `Consumer` fewer `confirmations`.'
        )
    is_undated = phase.trigger_mode is not TriggerMode.SOURCE and not all(map(_is_dated, _awaited(phase)))
    if is_undated and phase.settings.timeout_s > lifetime_s:
        raise DefinitionError(
            f"{where}: it can wait {phase.settings.timeout_s} s for its condition, but its handler reads the block in "
            f"which that wait began, so its calls would expire after {lifetime_s} s of it. Return them from a later "
            "phase."
        )


def add_call_terms(phase: Phase[Any], context: Context, calls: bytes) -> bytes:
    """Put the phase's terms, if it states any, before its encoded calls."""
    if not calls or (lifetime_s := phase.settings.calls_expire_s) is None:
        return calls
    # Any other phase reads the block in which it starts, which a speculative signature cannot name.
    waits = lifetime_s != OWED and (phase.trigger_mode is TriggerMode.SOURCE or _awaited(phase))
    return CallTerms(lifetime_s, context.reader.time if waits and context.reader else 0).encode() + calls


def _awaited(phase: Phase[Any]) -> list[Condition]:
    if isinstance(phase.when, FixedCondition):
        return [leaf for leaf in leaves_of(phase.when.condition) if is_awaited(leaf)]
    return awaited_conditions(phase.trigger_condition)


def _is_dated(condition: Condition) -> bool:
    """Return True if the handler may read the block in which the condition came to hold."""
    if isinstance(condition, ResultDelivered):
        return condition.chain_id is None
    return isinstance(
        condition, TimeThreshold | BlockThreshold | ChainEvent | CallReturnsTrue | DynamicCondition
    )
