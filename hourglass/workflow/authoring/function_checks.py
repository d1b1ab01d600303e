"""Checks the functions that serve as conditions, whose outcome the compiler cannot work out."""

from collections.abc import Iterator
from itertools import combinations
from typing import Any

from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase, When
from hourglass.workflow.authoring.comparisons import is_uint256
from hourglass.workflow.authoring.faults import Fault
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.requirements import Requirements
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.forms import tested_phases
from hourglass.workflow.conditions.formulas import FALSE, all_hold, any_holds
from hourglass.workflow.encoding.value_codecs import BOOL, INT
from hourglass.workflow.identifiers import PhaseIndex

INPUTS = "the execution's inputs"


def find_function_faults(phase: Phase[Any], requirements: Requirements) -> Iterator[Fault]:
    """Yield the faults of the phase's function and of its join, now that the module has defined all helpers."""
    checks = {
        "not_in_after": _find_late_helpers,
        "evaluated_once": _find_polling,
        "short_circuit": _find_short_circuits,
        "ambiguous_join": _find_ambiguous_joins,
    }
    for rule, check in checks.items():
        for text in check(phase, requirements):
            yield Fault(phase, rule, f"phase {phase.name!r}: {text}", is_new=check is not _find_late_helpers)


def has_misread_function(phase: Phase[Any], phases: Phases) -> bool:
    """Return True if release 0.9.0 would refuse what the condition's function returns, or misread a test."""
    if (function := _find_function(phase)) is None:
        return False
    reach = Reach.of(function)
    tested = [*reach.tested_phases, *reach.list_compared(phases)]
    is_sized = any(other.result_type not in (INT, BOOL) for other in reach.tested_phases)
    uses_operator = is_sized and not reach.names_constructor
    return not reach.builds_condition or uses_operator or any(map(is_uint256, tested))


def _find_function(phase: Phase[Any]) -> When | None:
    return None if isinstance(phase.when, FixedCondition | NonEmptyResult) else phase.when


def _find_late_helpers(phase: Phase[Any], requirements: Requirements) -> Iterator[str]:
    if phase._stated.test is not None:
        required, checked = Reach.of(phase._stated.test).split_phases(requirements.phases[: phase.index])
        listed = resolve_phases(phase.settings.after, requirements.phases)
        for other in (named for named in (*required, *checked) if named not in listed):
            yield f"it reads {other.name!r} through a helper that is defined later: move that helper above the branch."


def _find_polling(phase: Phase[Any], _requirements: Requirements) -> Iterator[str]:
    if (function := _find_function(phase)) is not None and Reach.of(function).polls:
        yield (
            "its function returns a bool, which is computed once, so it would not wait for a change: return a "
            "condition, such as `call_returns_true(…)` or `at_time(…)`. To wait for an API, use `watch` or a monitor."
        )


def _find_short_circuits(phase: Phase[Any], requirements: Requirements) -> Iterator[str]:
    """Find a phase whose skip stops the function, although Python might not have needed its result."""
    stated = phase._stated
    outcomes = requirements.outcomes
    named = requirements.indices((*stated.required, *stated.checked))
    function = phase._stated.test or _find_function(phase)
    if function is None or phase.settings.run_if_skipped:
        return
    reach = Reach.of(function)
    has_other_reason = (
        reach.reads_inputs(phase.workflow)
        or reach.catches_errors
        or not reach.begins_with_result
        or (reach.may_wait and reach.uses_name("any_of"))
    )
    if not reach.may_short_circuit or (len(named) < 2 and not has_other_reason):
        return
    read = list(requirements.needs_of_function(phase))
    others = (
        need.holds for need in (*requirements.inherited_by(phase), *requirements.needs_of_listed(phase))
    )
    possible = outcomes.reaches(requirements.indices(phase.settings.after)) & all_hold(others)
    if not has_other_reason:
        possible &= any_holds(outcomes[index].has_value for index in named)
    for need in read:
        if need.gate is not None and possible & ~need.holds is not FALSE:
            name = requirements.phases[need.gate].name
            yield (
                f"its function would not run at all while {name!r} has no result, even where Python does not "
                f"need that: check `ctx.has_result({name})` in it. To need that phase, list it in `after`."
            )


def _find_ambiguous_joins(phase: Phase[Any], requirements: Requirements) -> Iterator[str]:
    """Find two branches that the phase needs together, although a function may never let both run."""
    if phase._branch is None or phase.settings.run_if_skipped:
        return
    outcomes = requirements.outcomes
    phases = requirements.phases
    needed = dict.fromkeys(need.gate for need in requirements.gates_of(phase) if need.gate is not None)
    for first, second in combinations(needed, 2):
        if outcomes.exclude_each_other(first, second):
            continue
        if _may_stand_in(min(first, second), max(first, second), requirements):
            yield (
                f"it would run only after both {phases[first].name!r} and {phases[second].name!r}, but a function "
                "starts one of them by whether the other has a result, so they may exclude each other. To run after "
                "either, add `run_if_skipped=True`, or write the later branch as `otherwise(…)`."
            )
        own = set(outcomes.ancestors([first]))
        theirs = set(outcomes.ancestors([second]))
        left = _list_tests(first, own - theirs, requirements)
        right = _list_tests(second, theirs - own, requirements)
        for subject in sorted(left.keys() & right.keys()):
            if left[subject] or right[subject]:
                yield (
                    f"it would run only after both {phases[first].name!r} and {phases[second].name!r}, but their "
                    f"conditions test {subject} in code, and may exclude each other. To run after either, write the "
                    "later branch as `otherwise(…, when=…)`, and the earlier one without a wait or a `timeout`. "
                    "To run after both, list the earlier branch in the `after` of the later one."
                )


def _may_stand_in(earlier: PhaseIndex, later: PhaseIndex, requirements: Requirements) -> bool:
    """Return True if a function on the way to the later phase asks whether the earlier one's branch was taken."""
    outcomes = requirements.outcomes
    is_taken = outcomes.is_taken(later)
    for phase in (requirements.phases[index] for index in outcomes.ancestors([later])):
        is_decisive = phase._branch is not None and is_taken.implies(outcomes.is_taken(phase.index))
        for asked in requirements.indices(phase._stated.checked) if is_decisive else ():
            has_value = outcomes[asked].has_value
            if outcomes.is_taken(earlier).implies(has_value) and not is_taken.implies(has_value):
                return True
    return False


def _list_tests(index: PhaseIndex, among: set[PhaseIndex], requirements: Requirements) -> dict[str, bool]:
    """Return the results and inputs that decide whether this phase runs, each with whether code tests it."""
    outcomes = requirements.outcomes
    phases = requirements.phases
    tests = dict[str, bool]()
    for phase in (phases[other] for other in among):
        if phase._branch is None or not outcomes.is_taken(index).implies(outcomes.is_taken(phase.index)):
            continue
        tests |= dict.fromkeys(_list_tested_in_code(phase, phases), True)
        compared = set.union(*tested_phases([phase._stated.condition]))
        tests = {repr(phases[other].name): False for other in compared} | tests
    return tests


def _list_tested_in_code(phase: Phase[Any], phases: Phases) -> Iterator[str]:
    """Yield the results and inputs by which a phase's function may decide against it, whether or not it also waits."""
    named = map(repr, (*phase._stated.required, *phase._stated.checked))
    if isinstance(phase._stated.test or phase.when, NonEmptyResult):
        yield from named
        return
    if (function := phase._stated.test or _find_function(phase)) is None:
        return
    reach = Reach.of(function)
    if phase._stated.test is None and reach.may_wait and not (reach.has_jump or reach.has_choice):
        # It passes the other results to its wait, as it would a request's ID.
        compared = (*reach.tested_phases, *reach.list_compared(phases))
        yield from (repr(other.name) for other in compared)
        return
    yield from named
    if reach.reads_inputs(phase.workflow):
        yield INPUTS
    if not reach.is_known:
        yield from (repr(other.name) for other in resolve_phases(phase._stated.after, phases))
