"""Runs a phase's `when` function, and caches the condition that it computes for each attempt.

An on-chain workflow definition cannot contain a function. It therefore stores a placeholder instead of the computed
condition.
"""

import inspect
from dataclasses import dataclass, field
from typing import Any

from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.authoring.authored_phase import Phase, When, phases_used_as_values
from hourglass.workflow.conditions.trigger_conditions import (
    Condition,
    TriggerError,
)
from hourglass.workflow.handler.context import Context

CONDITION_CACHE_SIZE = 1_024


@dataclass(slots=True)
class ConditionCache:
    """A cache of the trigger conditions that `when` functions have returned.

    An awaited event may arrive weeks after the phase started. By then, the RPC endpoint may have pruned the state that
    `when` reads. Calling `when` again would fail, so the cached condition is used.
    """

    _conditions: BoundedCache[tuple[object, ...], Condition] = field(
        default_factory=lambda: BoundedCache(CONDITION_CACHE_SIZE)
    )

    def store(
        self, phase: Phase[Any], context: Context, given: Condition, state_block: int | None = None
    ) -> Condition:
        """Cache the condition for this phase attempt, and return it."""
        self._conditions[_attempt_cache_key(phase, context, state_block)] = given
        return given

    def get_cached(
        self, phase: Phase[Any], context: Context, state_block: int | None = None
    ) -> Condition | None:
        """Return the cached condition for this phase attempt, or None if it is not cached."""
        return self._conditions.get(_attempt_cache_key(phase, context, state_block))


def _attempt_cache_key(phase: Phase[Any], context: Context, state_block: int | None) -> tuple[object, ...]:
    # After a reorg the same attempt may start in another block or with other inputs.
    start_block = None if context.reader is None else (context.reader.block, context.reader.time)
    inputs = hash((context.payload, *context.results.items()))
    return phase, context.execution_id, context.attempt, context.operator, start_block, state_block, inputs


async def call_when_function(function: When, context: Context, is_strict: bool) -> object:
    """Call a condition's function and return its result, awaiting it if necessary. Exceptions propagate.

    Without `is_strict`, a phase may be tested itself on the way to a condition, as in release 0.9.0.
    """
    uses = list[tuple[str, bool]]()
    recording = phases_used_as_values.set(uses)
    try:
        given: object = function(context)
        given = await given if inspect.isawaitable(given) else given
    finally:
        phases_used_as_values.reset(recording)
    for name, is_constant in uses:
        if isinstance(given, bool):
            raise TriggerError(
                f"the condition is {given} for every result, because it tests the phase {name!r} itself: test "
                f"`ctx.result({name})`, or use result_equals or result_differs."
            )
        if is_constant and is_strict:
            raise TriggerError(
                f"the function tests the phase {name!r} itself, which gives the same answer for every result: test "
                f"`ctx.result({name})`, or join conditions with all_of and any_of."
            )
    return given
