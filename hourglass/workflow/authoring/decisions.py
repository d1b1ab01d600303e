"""Builds the `bool` phase that the compiler puts before a branch whose test the state machine cannot make."""

from dataclasses import replace
from itertools import chain, count
from typing import Any

from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.authoring.authored_phase import (
    Handler,
    Phase,
    PhaseSettings,
    Stated,
    When,
    checkable,
)
from hourglass.workflow.authoring.comparisons import read_condition
from hourglass.workflow.authoring.function_values import DEFAULT_TIMEOUT_S, run_function
from hourglass.workflow.authoring.phase_lists import Phases, list_names
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.trigger_conditions import Always, Comparison, Condition, ResultCompare
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.handler.context import Context
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.rules import Rules
from hourglass.workflow.validation import MAX_NAME_BYTES

SUFFIX = "_condition"
PATH_SUFFIX = "_path_condition"
"""For the decision of a branch whose function has taken the usual name."""


def build_decision(branch: Phase[Any], condition: Condition, earlier: Phases) -> Phase[bool]:
    """Return a phase that evaluates a condition on results, which is too long for the state machine."""

    async def decide(ctx: Context) -> bool:
        return evaluate_from_results(condition, ctx.results.items()) is True

    # A long name is cut to make room for the suffix, so several decisions can have the same stem.
    taken = {other.name for other in (*earlier, branch)}
    suffixes = chain((SUFFIX, PATH_SUFFIX), (f"_{number}{SUFFIX}" for number in count(2)))
    candidates = (build_bool_phase(branch, decide, suffix) for suffix in suffixes)
    decision = next(candidate for candidate in candidates if candidate.name not in taken)
    return replace(decision, settings=replace(decision.settings, run_if_skipped=True), _returns=condition)


def build_test(branch: Phase[Any], function: When, earlier: Phases, rules: Rules) -> Phase[bool]:
    """Return a phase that runs the author's function, which must return a bool."""

    async def test(ctx: Context) -> bool:
        if isinstance(function, NonEmptyResult):
            return function(ctx) == Always()
        stated = await run_function(function, branch, earlier, ctx, rules)
        condition = read_condition(stated, branch, True, earlier)
        if (holds := evaluate_from_results(condition, ctx.results.items())) is None:
            raise HandlerError(
                Reason.HANDLER_WRONG_TYPE,
                f"The function of {branch.name!r} returned a condition to wait for. Give the branch a `timeout`, and "
                "call a constructor such as `at_time` in the function or in a helper of it.",
            )
        return holds

    if isinstance(function, NonEmptyResult):
        required = list_names(earlier[function.phase_index :][:1])
        checked = tuple[str, ...]()
    else:
        test.__wrapped__ = function  # type: ignore[attr-defined]  # Reviews and errors then show the author's code.
        required, checked = map(list_names, Reach.of(function).split_phases(earlier))
    phase = build_bool_phase(branch, test)
    # A fallback replaces the result of the branch, so it cannot stand in for the test.
    on_failure = "continue" if branch.settings.on_failure == "continue" else "fail"
    # The function must not run where `after` skips its branch.
    insisted = branch._stated.insisted if rules >= Rules.CHECKED else list_names(branch.settings.after)
    return replace(
        phase,
        settings=replace(phase.settings, on_failure=on_failure),
        _stated=Stated(insisted=insisted, required=required, checked=checked, test=function),
    )


def returned_true(decision: Phase[bool]) -> Condition:
    """Return the condition that such a phase has returned True."""
    return ResultCompare(decision.index, Comparison.EQUAL, 1, workflow=decision.workflow)


def build_bool_phase(branch: Phase[Any], handler: Handler[bool], suffix: str = SUFFIX) -> Phase[bool]:
    """Return a phase with the branch's dependencies and operators, which takes its place in the order."""
    own = branch.settings
    stem = branch.name.encode()[: MAX_NAME_BYTES - len(suffix)].decode(errors="ignore")
    settings = PhaseSettings(
        own.operator_set,
        own.threshold,
        max(own.timeout_s, DEFAULT_TIMEOUT_S),
        own.after,
        own.avs,
        own.required_stake,
        own.attempts,
        run_if_skipped=own.run_if_skipped,
    )
    return Phase(
        name=stem + suffix,
        index=branch.index,
        workflow=branch.workflow,
        # Only a CONDITIONAL phase can have the threshold "none".
        phase_type=PhaseType.CONDITIONAL,
        trigger_condition=encode(Always()),
        skip_if_unmet=True,
        handler=checkable(handler),
        value_type=BOOL,
        result_type=BOOL,
        settings=settings,
        permissions=branch.permissions,
        _has_default_attempts=branch._has_default_attempts,
    )
