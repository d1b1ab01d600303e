"""Decides whether two phases can both run in one execution, by searching for results that satisfy their conditions.

Only comparisons of results and their presence can contradict each other. Any other condition may hold for one phase
and not for another, because the phases evaluate it at different times.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import assert_never

from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex

MAX_STEPS = 20_000
"""The steps after which the search gives up. Its time can grow exponentially with the number of joins."""

Goal = tuple[Condition, bool]
"""A condition, and the outcome that it must have."""


@dataclass(frozen=True, slots=True)
class _Scenario:
    """A partial choice of results, and the goals that it has yet to meet."""

    goals: tuple[Goal, ...]
    has_result: Mapping[PhaseIndex, bool] = field(default_factory=dict)
    comparisons: tuple[tuple[ResultCompare, bool], ...] = ()


def may_run_beside(definition: WorkflowDefinition, running: PhaseIndex, completed: PhaseIndex) -> bool:
    """Return False if one phase's handler provably never runs in an execution in which another has a result."""
    goals = (*_start_goals(definition, running), *_start_goals(definition, completed))
    scenarios = [_Scenario(goals, {primary_of(definition, completed): True})]
    for _ in range(MAX_STEPS):
        if not scenarios:
            return False
        if not (scenario := scenarios.pop()).goals:
            return True
        scenarios += _meet_first_goal(definition, scenario)
    return True


def primary_of(definition: WorkflowDefinition, index: PhaseIndex) -> PhaseIndex:
    """Return the phase whose result this phase supplies: the first of its chain of fallbacks, or itself."""
    for position, phase in enumerate(definition.phases):
        if phase.fallback == index:
            return primary_of(definition, PhaseIndex(position))
    return index


def _start_goals(definition: WorkflowDefinition, index: PhaseIndex) -> tuple[Goal, ...]:
    primary = primary_of(definition, index)
    inherited = () if primary == index else _result_goals(definition, primary)
    return (_condition_of(definition, index), True), *inherited


def _result_goals(definition: WorkflowDefinition, index: PhaseIndex) -> tuple[Goal, ...]:
    """Return what a result of the phase or its fallback needs. An unmet condition that skips starts no fallback."""
    phase = definition.phases[index]
    is_needed = phase.fallback is None or phase.options.skip_if_unmet
    return ((_condition_of(definition, index), True),) if is_needed else ()


def _condition_of(definition: WorkflowDefinition, index: PhaseIndex) -> Condition:
    phase = definition.phases[index]
    return decode(phase.trigger_condition, phase.dependencies) if phase.trigger_condition else Always()


def _meet_first_goal(definition: WorkflowDefinition, scenario: _Scenario) -> Iterator[_Scenario]:
    """Yield each way to meet the first goal that contradicts no earlier choice."""
    (condition, holds) = scenario.goals[0]
    rest = scenario.goals[1:]
    match condition:
        case Not(child):
            yield replace(scenario, goals=((child, not holds), *rest))
        case AllOf(children) | AnyOf(children) if isinstance(condition, AllOf) == holds:
            yield replace(scenario, goals=(*((child, holds) for child in children), *rest))
        case AllOf(children) | AnyOf(children):
            # Goals without alternatives go first, because their contradiction ends the search at once.
            if not all(map(_has_alternatives, rest)):
                yield replace(scenario, goals=tuple(sorted(scenario.goals, key=_has_alternatives)))
            else:
                yield from (replace(scenario, goals=((child, holds), *rest)) for child in children)
        case HasResult(index) if index not in scenario.has_result:
            needed = _result_goals(definition, index) if holds else ()
            yield replace(scenario, goals=(*needed, *rest), has_result={**scenario.has_result, index: holds})
        case HasResult(index):
            if scenario.has_result[index] == holds:
                yield replace(scenario, goals=rest)
        case ResultDelivered(index) if holds:
            yield replace(scenario, goals=((HasResult(index), True), *rest))
        case ResultCompare(index):
            comparisons = (*scenario.comparisons, (condition, holds))
            if _has_solution(
                [comparison for comparison in comparisons if comparison[0].phase_index == index]
            ):
                needed = ((HasResult(index), True),) if holds else ()
                yield replace(scenario, goals=(*needed, *rest), comparisons=comparisons)
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | TimeThreshold()
            | BlockThreshold()
            | ChainEvent()
            | ResultDelivered()
            | CallReturnsTrue()
            | DynamicCondition()
        ):
            yield replace(scenario, goals=rest)
        case _:
            assert_never(condition)


def _has_alternatives(goal: Goal) -> bool:
    condition, holds = goal
    return isinstance(condition, AnyOf if holds else AllOf)


def _has_solution(comparisons: list[tuple[ResultCompare, bool]]) -> bool:
    """Return True if one result gives each comparison its outcome. All are false for a result that is no number."""
    candidates = {compare.value + step for compare, _ in comparisons for step in (-1, 0, 1)}
    return not any(holds for _, holds in comparisons) or any(
        all(compare.comparison.evaluate(value, compare.value) == holds for compare, holds in comparisons)
        for value in candidates
    )
