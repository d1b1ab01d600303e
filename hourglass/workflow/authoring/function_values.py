"""Runs a condition's function, and turns its value into a condition that means what the author wrote.

The compiler can only guess what a function reads and returns. This module checks the value itself, so that a wrong
guess raises an error and never decides a branch.
"""

from typing import Any

from hourglass.workflow.authoring.alarm_options import ACTION_TIMEOUT
from hourglass.workflow.authoring.authored_phase import Phase, When
from hourglass.workflow.authoring.comparisons import find_misread_comparisons
from hourglass.workflow.authoring.computed_conditions import call_when_function
from hourglass.workflow.authoring.phase_lists import Phases
from hourglass.workflow.authoring.triggers import NonEmptyResult, to_condition
from hourglass.workflow.conditions.forms import NEVER
from hourglass.workflow.conditions.leaf_kinds import list_authored_tests
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    Condition,
    ResultCompare,
    ResultDelivered,
    TriggerError,
)
from hourglass.workflow.encoding.value_codecs import type_name
from hourglass.workflow.handler.context import Context
from hourglass.workflow.phase_arguments import parse_seconds
from hourglass.workflow.rules import Rules

DEFAULT_TIMEOUT_S = parse_seconds(ACTION_TIMEOUT, "a branch", "its timeout")


async def run_function(
    function: When, phase: Phase[Any], phases: Phases, context: Context, rules: Rules
) -> Condition:
    """Return the function's condition, before any rewriting. Raises TriggerError, or the function's own exception."""
    given = await call_when_function(function, context, is_strict=rules >= Rules.CHECKED)
    return interpret_value(given, phase, phases, context, rules)


def interpret_value(
    given: object, phase: Phase[Any], phases: Phases, context: Context, rules: Rules
) -> Condition:
    """Return the condition that a function's value stands for. Raises TriggerError."""
    if isinstance(given, NonEmptyResult):
        _check_test(given, phases, context)
        return given(context)
    if isinstance(given, list | set) and any(isinstance(member, Condition | Phase) for member in given):
        raise TriggerError(
            "the condition's function returned a list of conditions, which is true whatever they say: join them with "
            "`all_of(*…)` or `any_of(*…)`."
        )
    if is_stray_number(given, phase):
        raise TriggerError(
            f"{given} is not a condition, and the phase would not wait for it: return a comparison, or `at_time(…)` "
            "for a time."
        )
    if isinstance(given, int | list | dict | set) or type(given) is str:
        return Always() if given else NEVER
    if not isinstance(given, Condition | Phase):  # A tuple or a zero word would be true, and None is a slip.
        raise TriggerError(
            f"the condition's function returned {type_name(given)}, not a bool or a condition: return a comparison."
        )
    condition = to_condition(given)
    for test in list_authored_tests(condition):
        _check_test(test, phases, context)
    for text in find_misread_comparisons(phase, condition, phases) if rules >= Rules.CHECKED else ():
        raise TriggerError(text)
    return condition


def is_stray_number(given: object, phase: Phase[Any]) -> bool:
    """Return True for a number that may be meant as a time: the phase is not a branch, or it has a long timeout."""
    is_count = phase.skip_if_unmet and phase.settings.timeout_s <= DEFAULT_TIMEOUT_S
    return isinstance(given, int) and not isinstance(given, bool) and not is_count


def describe_foreign_test(workflow: str) -> str:
    """Return the cause and the remedy for a condition on a phase of this other workflow."""
    return (
        f"the condition names a phase of workflow {workflow!r}, and would test this workflow's phase with the same "
        "number: give `when` a function that tests `ctx.result(…)`."
    )


def _check_test(
    test: ResultCompare | ResultDelivered | NonEmptyResult, phases: Phases, context: Context
) -> None:
    if test.workflow not in ("", *(other.workflow for other in phases)):
        raise TriggerError(describe_foreign_test(test.workflow))
    if (index := test.phase_index) not in context.results:
        name = repr(phases[index].name) if index < len(phases) else f"number {index}"
        raise TriggerError(
            f"the condition tests phase {name}, which it does not wait for: list it in `after`."
        )
