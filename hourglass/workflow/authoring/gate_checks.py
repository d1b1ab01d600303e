"""Checks a finished workflow for phases that would not run as their author wrote them."""

from collections.abc import Iterator
from functools import cache
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring import published_gates
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.comparisons import find_misread_comparisons
from hourglass.workflow.authoring.earlier_events import find_rival_wait
from hourglass.workflow.authoring.faults import Fault
from hourglass.workflow.authoring.function_checks import find_function_faults, has_misread_function
from hourglass.workflow.authoring.function_values import describe_foreign_test
from hourglass.workflow.authoring.gates import NEVER_RUNS, follows_guarded_phase
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, with_fallbacks
from hourglass.workflow.authoring.requirements import (
    Requirements,
    can_be_skipped,
    known_condition,
    refuting_results,
)
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.forms import opposite, tested_phases, without_negated_comparisons
from hourglass.workflow.conditions.formulas import FALSE, Formula, all_hold, any_holds
from hourglass.workflow.conditions.trigger_conditions import Always, ResultCompare, ResultDelivered, leaves_of
from hourglass.workflow.conditions.trigger_rules import approvers
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.rules import Rules

DELIVERING = "deliver its result"
RESULT_TESTS = (ResultCompare, ResultDelivered, NonEmptyResult)


def check_gates(phases: Phases, rules: Rules) -> None:
    """Raise DefinitionError if a phase would not run as written, unless the workflow's rules tolerate that."""
    if rules is Rules.AS_PUBLISHED:
        published_gates.check_gates(phases)
    elif rules >= Rules.CHECKED or is_corrected(phases):
        for fault in find_faults(phases, rules):
            if rules >= Rules.CHECKED or not fault.is_new:
                raise DefinitionError(fault.text)


def check_follows_gates(phase: Phase[Any], phases: Phases, action: str, rules: Rules) -> None:
    """Raise DefinitionError if the phase has a result even after a skipped branch."""
    if rules is Rules.AS_PUBLISHED or (rules is Rules.UNSTATED and not is_corrected(phases)):
        published_gates.check_follows_gates(phase, phases, action)
        return
    for fault in _find_escapes(phase, Requirements(phases), action):
        raise DefinitionError(fault.text)


def is_corrected(phases: Phases) -> bool:
    """Return True if release 0.9.0 would refuse these phases of a project without `rules`, or run them differently."""
    if any(phase._is_corrected or has_misread_function(phase, phases) for phase in phases):
        return True
    try:
        published_gates.check_gates(phases)
    except DefinitionError:
        return True
    return False


def find_faults(phases: Phases, rules: Rules) -> Iterator[Fault]:
    """Yield the faults of a workflow whose definition is valid."""
    if not any(phase.trigger_condition for phase in phases):
        return
    requirements = Requirements(phases)
    arms = {
        arm.name
        for phase in phases
        if phase._branch and phase._branch.previous
        for arm in (phase, phase._branch.previous)
    }
    for phase in phases:
        if phase.settings.consumer or phase.settings.remote_consumers:
            yield from _find_escapes(phase, requirements, DELIVERING)
        if any(fallback.name in arms for fallback in with_fallbacks(phase, phases)[1:]):
            text = "an `otherwise` or its branch cannot be a fallback: use another phase."
            yield Fault(phase, "alternative_as_fallback", f"phase {phase.name!r}: {text}")
        for fallback in with_fallbacks(phase, phases)[1:] if phase.settings.run_if_skipped else ():
            if fallback._gate is not None:
                text = f"its fallback {fallback.name!r} would be skipped without it: add `run_if_skipped=True` there."
                yield Fault(phase, "ignores_skip", f"phase {phase.name!r}: {text}")
        yield from _find_unmet_requirements(phase, requirements, rules)
        yield from find_function_faults(phase, requirements)
        yield from _find_undecided_arms(phase, requirements)
        if phase.metadata.endswith(EARLIER_EVENTS_MARKER) and (rival := find_rival_wait(phase, phases)):
            text = f"one event could end both its wait and that of {rival.name!r}: define {rival.name!r} before it."
            yield Fault(phase, "shared_event", f"phase {phase.name!r}: {text}")
        for text in find_misread_comparisons(phase, phase._stated.written, phases):
            yield Fault(phase, "misread_comparison", f"phase {phase.name!r}: {text}", is_new=True)
        yield from _find_foreign_tests(phase)
        if requirements.outcomes.runs(phase.index) is FALSE:
            yield Fault(phase, "never_runs", f"phase {phase.name!r} {NEVER_RUNS}", is_new=True)


def _find_unmet_requirements(phase: Phase[Any], requirements: Requirements, rules: Rules) -> Iterator[Fault]:
    """Check the phase's condition again, now that every dependency and fallback is defined."""
    phases = requirements.phases
    outcomes = requirements.outcomes
    if phase._branch is None and not follows_guarded_phase(phase, phases, rules):
        return
    possible = outcomes.reaches(requirements.indices(phase.settings.after))
    needs = list(requirements.of(phase))
    wanted = possible & all_hold(need.holds for need in needs) & outcomes.may_hold(phase._stated.condition)
    actual = possible & outcomes.may_hold(known_condition(phase))
    is_enforced = phase._branch is not None and can_be_skipped(phase)
    unmet = [need.gate for need in needs if not (actual if is_enforced else possible).implies(need.holds)]
    if is_enforced and rules >= Rules.CHECKED and not PLANS[phase.phase_type].observes:
        permitted = _permits_start(phase, requirements)
        unmet += [need.gate for need in needs if not permitted.implies(need.least)]
    if not unmet and (actual is wanted or not is_enforced):
        return
    gate = phases[next((index for index in unmet if index is not None), phase.index)]
    subject = f"phase {phase.name!r} cannot be skipped with {gate.name!r}."
    if gate is phase:
        subject = f"phase {phase.name!r} would be skipped in the wrong cases."
    yield Fault(phase, "ignores_skip", f"{subject} {_advise(phase, gate)}")


def _permits_start(phase: Phase[Any], requirements: Requirements) -> Formula:
    """Return the formula of `Enforced` that the phase can start, if its own operators evaluate a long condition."""
    first = phase.index if phase._wait is None or phase._wait.waiter is None else phase._wait.waiter
    enforced = requirements.enforced
    too_long = requirements.phases[first - 1]._returns if first else None
    possible = enforced.reaches(requirements.indices(phase.settings.after))
    return possible & enforced.may_hold(known_condition(phase)) & enforced.may_hold(too_long)


def _find_foreign_tests(phase: Phase[Any]) -> Iterator[Fault]:
    for test in (phase.when, phase._stated.test, *leaves_of(phase._stated.written)):
        if isinstance(test, RESULT_TESTS) and test.workflow not in ("", phase.workflow):
            text = f"phase {phase.name!r}: {describe_foreign_test(test.workflow)}"
            yield Fault(phase, "foreign_phase", text, is_new=True)


def _find_undecided_arms(phase: Phase[Any], requirements: Requirements) -> Iterator[Fault]:
    """Yield a fault if both an `otherwise` and its branch are skipped because only some tested phases have results."""
    branch = phase._branch.previous if phase._branch else None
    if branch is None or not branch._stated.is_three_valued or branch.settings.run_if_skipped:
        return
    outcomes = requirements.outcomes
    test = branch._stated.condition or Always()
    tested = sorted(set.union(*tested_phases([test])))
    unknown = outcomes.reaches(requirements.indices(branch.settings.after))
    unknown &= all_hold(need.holds for need in requirements.shared_by_arms(branch))
    refuted = refuting_results(branch) if branch._wait else without_negated_comparisons(opposite(test))
    unknown &= ~outcomes.may_hold(test) & ~outcomes.may_hold(refuted)
    unknown &= any_holds(outcomes[index].has_value for index in tested)
    for index in (index for index in tested if unknown & ~outcomes[index].has_value is not FALSE):
        name = requirements.phases[index].name
        text = (
            f"phase {phase.name!r}: neither it nor {branch.name!r} would run if {name!r} has no result, and the other "
            f"tests do not decide. To count that test as false, give {branch.name!r} `run_if_skipped=True`. To skip "
            f"both with {name!r}, list it in that branch's `after`."
        )
        yield Fault(phase, "undecided_arms", text, is_new=True)


def _advise(phase: Phase[Any], gate: Phase[Any]) -> str:
    anyway = "To run it anyway, add `run_if_skipped=True`."
    if can_be_skipped(phase):
        return f"Define the phases that it lists, and their fallbacks, before it. {anyway}"
    if PLANS[phase.phase_type].ticks:
        return f"Move it to a workflow that starts `after` {gate.name!r}. {anyway}"
    if phase.phase_type is PhaseType.AGGREGATION:
        return f"Combine the results in the handler of an `aggregation` phase. {anyway}"
    if phase._stated.condition is not None and approvers(phase._stated.condition):
        return (
            "Record the approval in your contract, and wait for it with "
            f"`when(call_returns_true(…), after=[{gate.name}], timeout=…)`, as the guide to conditions shows."
        )
    return (
        f"Write it as `when(…, after=[{gate.name}], timeout=…)`. Or give it `skip_if_unmet=True`, and with a trigger "
        f"source, repeat the condition of {gate.name!r} instead of listing that phase. {anyway}"
    )


def _find_escapes(phase: Phase[Any], requirements: Requirements, action: str) -> Iterator[Fault]:
    """Yield a fault if the phase would act after a skipped branch."""
    later = "Do that in a later `immediate` phase"
    if phase._may_have_placeholder:
        text = (
            f"it can {action} even if it is skipped, because operators then certify a placeholder. {later}."
        )
        yield Fault(phase, "ignores_skip", f"phase {phase.name!r}: {text}")
    for gate in ignored_gates(phase, requirements):
        if any(member._branch for member in (phase, *with_fallbacks(gate, requirements.phases))):
            is_skippable = can_be_skipped(phase) and not PLANS[phase.phase_type].observes
            yield Fault(
                phase,
                "ignores_skip",
                f"phase {phase.name!r}: it can {action} even if {gate.name!r} is skipped or has no result. "
                f"{'Add' if is_skippable else f'{later}, and add'} {gate.name!r} to its `after`, and define it and its "
                "fallbacks first. If this is intended, add `run_if_skipped=True`.",
            )


def ignored_gates(phase: Phase[Any], requirements: Requirements) -> list[Phase[Any]]:
    """Return the direct and indirect dependencies whose skip nothing on the way to the phase provides for."""
    phases = requirements.phases
    outcomes = requirements.outcomes
    entered = set[Phase[Any]]()

    @cache
    def ignored_by(current: Phase[Any]) -> frozenset[tuple[PhaseIndex, Formula]]:
        if current in entered:  # `compile` rejects a cycle
            return frozenset()
        entered.add(current)
        named = resolve_phases(_list_stated_names(current), phases)
        ignored = {
            skip for other in resolve_phases(current.settings.after, phases) for skip in ignored_by(other)
        }
        if current._branch and can_be_skipped(current) and not current.settings.run_if_skipped:
            ignored = {(gate, holds) for gate, holds in ignored if phases[gate] not in named}
        else:
            ignored |= {
                (need.gate, need.holds) for need in requirements.gates_of(current) if need.gate is not None
            }
        goes_on = outcomes.runs(current.index) if current is phase else outcomes.is_taken(current.index)
        if isinstance(current.when, NonEmptyResult) and not current._stated.is_three_valued:
            # Release 0.9.0 relies on this test being false without a result, although only operators make it.
            goes_on &= all_hold(
                outcomes[index].has_value for index in requirements.indices(current._stated.required)
            )
        return frozenset((gate, holds) for gate, holds in ignored if not goes_on.implies(holds))

    gates = set() if phase.settings.run_if_skipped else {gate for gate, _ in ignored_by(phase)}
    return [phases[gate] for gate in sorted(gates)]


def _list_stated_names(phase: Phase[Any]) -> list[str]:
    previous = phase._branch.previous if phase._branch else None
    stated = phase._stated
    return [
        *stated.after,
        *stated.required,
        *stated.checked,
        *(_list_stated_names(previous) if previous else ()),
    ]
