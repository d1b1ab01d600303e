"""Makes the state machine, which reads every result as an int256, compare a result as Python would."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases
from hourglass.workflow.authoring.triggers import declared_type, describe_function_remedy, number_range
from hourglass.workflow.conditions.forms import without_negated_comparisons
from hourglass.workflow.conditions.outcomes import MIN_VALUE, NO_WORD
from hourglass.workflow.conditions.trigger_conditions import (
    MAX_VALUE,
    AllOf,
    AnyOf,
    Comparison,
    Condition,
    ResultCompare,
    alarm_phases_in,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves
from hourglass.workflow.conditions.trigger_rules import compares_watched_value
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.streams.alarms import Found

UPPER_BOUNDS = (Comparison.LESS, Comparison.AT_MOST)
LOWER_BOUNDS = (Comparison.GREATER, Comparison.AT_LEAST)


def is_uint256(phase: Phase[Any]) -> bool:
    """Return True if the state machine reads the upper half of the phase's results as negative."""
    return phase.result_type.abi == "uint256"


def stored_range(phase: Phase[Any]) -> tuple[int, int]:
    """Return the range of the phase's results, as the state machine reads them."""
    if is_uint256(phase):
        return MIN_VALUE, MAX_VALUE
    return number_range(phase.result_type) or (MIN_VALUE, NO_WORD)


def read_condition(condition: Condition, phase: Phase[Any], is_guarded: bool, phases: Phases) -> Condition:
    """Return the condition that the state machine must evaluate for the one that the author gave this phase."""
    if is_guarded and phase._stated.is_three_valued and not phase.settings.run_if_skipped:
        condition = without_negated_comparisons(condition)
    return with_unsigned_order(condition, phases)


def with_unsigned_order(condition: Condition, phases: Phases) -> Condition:
    """Return the condition with signed comparisons that order the results of each uint256 phase as unsigned."""

    def rewrite(leaf: Condition) -> Condition:
        if not isinstance(leaf, ResultCompare) or leaf.phase_index >= len(phases):
            return leaf
        is_ordering = leaf.comparison in (*UPPER_BOUNDS, *LOWER_BOUNDS)
        if not is_ordering or not is_uint256(phases[leaf.phase_index]) or _is_signed_on_purpose(leaf):
            return leaf
        # The results from 2**255 on are the negative ones, and follow all others.
        is_upper_bound = leaf.comparison in UPPER_BOUNDS
        half = ResultCompare(leaf.phase_index, Comparison.AT_LEAST if is_upper_bound else Comparison.LESS, 0)
        if leaf.value == MIN_VALUE and leaf.comparison in (Comparison.LESS, Comparison.AT_LEAST):
            return half  # A second test would add nothing, and would look like `found` of a stream.
        parts = half, replace(leaf, is_unsigned=False)
        return AllOf(parts) if is_upper_bound != leaf.is_unsigned else AnyOf(parts)

    return map_leaves(condition, rewrite)


def has_new_comparison(condition: Condition) -> bool:
    """Return True for a comparison that release 0.9.0 refuses: with a value from 2**255 on, or `<` on a sized type."""
    tests = (leaf for leaf in leaves_of(condition) if isinstance(leaf, ResultCompare))
    return any(test.is_unsigned or test.is_sized_operator for test in tests)


def _is_signed_on_purpose(test: ResultCompare) -> bool:
    """Return True if code without `rules` may rely on this test's sign. Release 0.9.0 had no operators for it."""
    return _tests_sign(test) and not test.is_sized_operator


def _tests_sign(test: ResultCompare) -> bool:
    """Return True for a test that makes sense only on signed numbers."""
    is_at_zero = test.value == 0 and test.comparison in (Comparison.LESS, Comparison.AT_LEAST)
    return is_at_zero or (test.value < 0 and not test.is_unsigned)


def refuse_misread_comparisons(phase: Phase[Any], phases: Phases) -> None:
    """Raise DefinitionError if the chain would misread a test in the condition that the author gave this phase."""
    for text in find_misread_comparisons(phase, phase._stated.written, phases):
        raise DefinitionError(f"phase {phase.name!r}: {text}")


def find_misread_comparisons(phase: Phase[Any], condition: Condition, phases: Phases) -> Iterator[str]:
    """Yield a sentence for each test that no rewriting makes the chain read as Python would."""
    for leaf in leaves_of(condition):
        if not isinstance(leaf, ResultCompare) or leaf.phase_index >= len(phases):
            continue
        compared = phases[leaf.phase_index]
        if compared.result_type.python_type is Found and list(alarm_phases_in(leaf)):
            continue
        if number_range(compared.result_type) is None:
            yield (
                f"it compares a number with {compared.name!r}, which returns {declared_type(compared)}: use `found`, "
                f"or {describe_function_remedy(compared.name)}."
            )
        elif is_uint256(compared) and _tests_sign(leaf):
            yield (
                f"it compares {compared.name!r}, which returns uint256 and is never negative, with {leaf.value}: "
                "compare it with an unsigned number, such as 2**256 - 1."
            )
        elif compared.decimals and leaf.value and not leaf.workflow:
            yield _describe_raw_comparison(compared)
    if phase.watch is not None or phase.trigger_mode is TriggerMode.SOURCE:
        return
    listed = [other for name in phase._stated.after for other in resolve_phases([name], phases)]
    for watched in _list_watched(listed) if compares_watched_value(condition) else ():
        if number_range(watched.result_type) is None or is_uint256(watched):
            remedy = (
                f"compare the phase itself, as in `{watched.name} > 5`"
                if is_uint256(watched)
                else "add a `watch`"
            )
            yield (
                f"it reads its watched value as an int256 from {watched.name!r}, which returns "
                f"{declared_type(watched)}: {remedy}."
            )
        elif watched.decimals:
            yield _describe_raw_comparison(watched)


def _list_watched(listed: Phases) -> Iterator[Phase[Any]]:
    """Yield the phases whose result may be the watched value, which is that of the first one that has a result."""
    for other in listed:
        yield other
        if other.settings.on_failure == "fail" and other._branch is None and not other.skip_if_unmet:
            return


def _describe_raw_comparison(compared: Phase[Any]) -> str:
    return (
        f"it compares the integer of {compared.name!r}, which has {compared.decimals} decimals: compare the phase "
        f'itself, as in `{compared.name} > Decimal("0.97")`.'
    )
