"""Release 0.9.0's compiler of branches, which must not change, because published releases keep their definitions.

`gates` also uses its output for a project without `rules`, wherever that output is right.
"""

from collections.abc import Sequence, Set
from dataclasses import replace
from functools import cache
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import Branch, FixedCondition, Phase
from hourglass.workflow.authoring.named_phases import results_used_by
from hourglass.workflow.authoring.phase_lists import (
    Phases,
    resolve_phases,
    stored_condition,
    with_dependencies,
    with_fallbacks,
)
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.forms import conjuncts, tested_phases
from hourglass.workflow.conditions.published_exclusion import (
    are_contradictory,
    exclude_each_other,
    implied_by,
)
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    Condition,
    HasResult,
    ResultCompare,
    ResultDelivered,
    TriggerError,
)
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.limits import MAX_PHASES
from hourglass.workflow.phases import PLANS, PhaseType

TESTS = ResultCompare | ResultDelivered | HasResult
"""The conditions that hold only if their phase has a result."""


def add_gates(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Return a branch, or a phase that lists one, with the condition that its gates are taken."""
    listed = resolve_phases(phase.settings.after, earlier)
    follows_branch = any(other._branch for other in listed) and not phase.settings.run_if_skipped
    if len(earlier) >= MAX_PHASES or not (phase._branch or (follows_branch and _can_be_skipped(phase))):
        return phase
    branch = phase._branch or Branch()
    conditions = [_condition_for_exclusion(other) for other in earlier]
    whole = [*branch.path, *conjuncts(stored_condition(phase))]
    tested, negated = tested_phases(whole)
    read, compared = results_used_by(phase, earlier)
    # A negated test holds without a value, and the state machine cannot see what only code tests.
    valued = negated | {other.index for other in compared} | _required_by_code(phase, conditions)
    needed = [other for other in earlier if other in listed or other.index in valued]
    gates = _list_gates(phase, needed, tested, valued, earlier)
    terms = _list_gate_terms(gates, valued, earlier, conditions)
    if are_contradictory([*terms, *whole], conditions):
        raise DefinitionError(
            f"phase {phase.name!r} could never run, because its condition contradicts itself or the branches that it "
            "follows. An alternative must not list its own branch in `after`."
        )
    # A handler may read a result on only some of its paths. If it reads a missing one, it fails visibly.
    inherited = resolve_phases(branch.previous.settings.after, earlier) if branch.previous else []
    awaited = tuple(other for other in earlier if other in (*read, *inherited) and other not in needed)
    in_terms = [other for other in earlier if other.index in set.union(*tested_phases(terms))]
    return replace(
        with_dependencies(phase, [*needed, *awaited, *in_terms]),
        phase_type=PhaseType.CONDITIONAL,
        trigger_condition=_encode_terms(phase, [*terms, *whole]),
        skip_if_unmet=True,
        _branch=replace(branch, path=(*branch.path, *terms), awaited=tuple(other.name for other in awaited)),
    )


def _list_gates(
    phase: Phase[Any], needed: Phases, tested: Set[PhaseIndex], valued: Set[PhaseIndex], earlier: Phases
) -> list[Phase[Any]]:
    """Return the needed phases whose skip or failure must skip this phase.

    Its stored condition tests the phases in `tested`, and it needs a value from those in `valued`.
    """
    if phase.settings.run_if_skipped:
        return []
    alternatives = tested_phases(_terms_in_code(phase))[0] | tested
    return [
        other
        for other in needed
        if (other.index in valued and _may_fail(other, earlier))
        or (_may_be_skipped(other, earlier) and other.index not in alternatives - valued)
    ]


def _list_gate_terms(
    gates: Phases, valued: Set[PhaseIndex], earlier: Phases, conditions: Sequence[Condition | None]
) -> list[Condition]:
    """Return the terms that all hold if each gate, or one of its alternatives, is taken."""
    terms: list[Condition] = []
    for gate in gates:
        # After `when` and `otherwise`, one of the alternatives is enough.
        either = [
            HasResult(other.index) if other.index in valued else _taken(other, earlier)
            for other in gates
            if other is gate
            or (
                not {gate.index, other.index} & valued
                and exclude_each_other(gate.index, other.index, conditions)
            )
        ]
        terms += [AnyOf(tuple(either))] if len(either) > 1 else conjuncts(either[0])
    return terms


def are_alternatives(first: PhaseIndex, second: PhaseIndex, phases: Phases) -> bool:
    """Return True if release 0.9.0 lets the second phase stand in for the first in a join."""
    conditions = [_condition_for_exclusion(other) for other in phases]
    return _may_be_skipped(phases[second], phases) and exclude_each_other(first, second, conditions)


def _required_by_code(phase: Phase[Any], conditions: Sequence[Condition | None]) -> set[PhaseIndex]:
    """Return the phases without whose result a condition that only code can check is false or meaningless."""
    tested, negated = tested_phases(terms := _terms_in_code(phase))
    return negated | {index for index in tested if HasResult(index) in implied_by(terms, conditions)}


def _taken(gate: Phase[Any], phases: Phases) -> Condition:
    """Return the condition that a gate is not skipped. With `on_failure="continue"`, it may still have no result."""
    condition = stored_condition(gate) if gate.trigger_condition and _can_be_skipped(gate) else None
    if condition is not None and _may_fail(gate, phases) and not is_left_to_operators(condition):
        return condition
    return HasResult(gate.index)


def _encode_terms(phase: Phase[Any], terms: Sequence[Condition]) -> bytes:
    """Encode the condition that all the terms hold. Raises DefinitionError if it exceeds a limit."""
    distinct = tuple(dict.fromkeys(terms)) or (Always(),)
    try:
        return encode(AllOf(distinct) if len(distinct) > 1 else distinct[0])
    except TriggerError as error:
        raise DefinitionError(
            f"phase {phase.name!r}: its condition is too complex, with the tests of the branches before it: "
            "decide in a phase with `run_if_skipped=True` that returns a bool, and make that the condition.",
            error.rule,
        ) from error


def _ignored_gates(phase: Phase[Any], phases: Phases) -> list[Phase[Any]]:
    """Return the direct and indirect dependencies whose skip the phase's condition does not provide for.

    A dependency with `on_failure="continue"` counts if a condition negates a test of its result, which then holds.
    """
    conditions = [_condition_for_exclusion(other) for other in phases]
    entered: set[Phase[Any]] = set()

    @cache
    def ignored_by(current: Phase[Any]) -> frozenset[Phase[Any]]:
        if current in entered:  # `compile` rejects a cycle
            return frozenset()
        entered.add(current)
        terms = [*conjuncts(stored_condition(current)), *_terms_in_code(current)]
        negated = tested_phases(terms)[1]
        awaited = current._branch.awaited if current._branch else ()
        # A false condition stops the later phases only by a skip, or by failing the execution.
        is_barrier = current is phase or current.skip_if_unmet or current.settings.on_failure == "fail"
        handled = _handled_phases(terms, phases, conditions) if is_barrier else set()
        gates: set[Phase[Any]] = set()
        for other in resolve_phases(current.settings.after, phases):
            inherited = ignored_by(other)
            # A dependency that follows several alternatives needs only one of them.
            chosen = [each.index for each in inherited if each.index in handled]
            gates |= {
                each
                for each in inherited
                if not any(exclude_each_other(each.index, one, conditions) for one in chosen)
            }
            may_lack_result = _may_be_skipped(other, phases) or (
                other.index in negated and _may_fail(other, phases)
            )
            gates |= {other} if may_lack_result and other.name not in awaited else set()
        return frozenset(gate for gate in gates if gate.index not in handled)

    return [] if phase.settings.run_if_skipped else sorted(ignored_by(phase), key=lambda gate: gate.index)


def _handled_phases(
    terms: Sequence[Condition], phases: Phases, conditions: Sequence[Condition | None]
) -> set[PhaseIndex]:
    """Return the phases that the terms require, or name as alternatives, also through those phases' conditions."""
    parts = list(terms)
    for part in parts:  # the list grows
        below = (
            [conditions[part.phase_index]]
            if isinstance(part, TESTS) and part.phase_index < len(phases)
            else []
        )
        below += part.conditions if isinstance(part, AllOf | AnyOf) else ()
        parts += [each for each in below if each is not None and each not in parts]
    named = {part.phase_index for part in parts if isinstance(part, TESTS)}
    return named | {each.index for each in phases if set(conjuncts(_taken(each, phases))) <= set(parts)}


def check_gates(phases: Phases) -> None:
    """Raise DefinitionError if a phase would deliver after a skipped branch, or wait or fail because of one."""
    for phase in phases if any(phase._branch for phase in phases) else ():
        settings = phase.settings
        listed = resolve_phases(phase.settings.after, phases)
        if settings.consumer or settings.remote_consumers:
            check_follows_gates(phase, phases, "deliver its result")
        branch = next((other for other in listed if other._branch), None)
        fallbacks = with_fallbacks(phase, phases)[1:]
        arms = [
            arm
            for each in phases
            if each._branch and each._branch.previous
            for arm in (each, each._branch.previous)
        ]
        if {other.name for other in fallbacks} & {arm.name for arm in arms}:
            raise DefinitionError(
                f"phase {phase.name!r}: an `otherwise` or its branch cannot be a fallback: use another phase."
            )
        if (
            branch is not None
            and not PLANS[phase.phase_type].observes
            and not (phase._branch or settings.run_if_skipped)
        ):
            raise DefinitionError(
                f"phase {phase.name!r} cannot be skipped with {branch.name!r}. Make it a `when` phase that is defined "
                "after that branch, repeat the branch's condition instead of listing it, or add `run_if_skipped=True`."
            )


def check_follows_gates(phase: Phase[Any], phases: Phases, action: str) -> None:
    """Raise DefinitionError if the phase has a result even after a skipped branch."""
    for gate in _ignored_gates(phase, phases):
        if not any(each._branch for each in (phase, *with_fallbacks(gate, phases))):
            continue
        remedy = "Add" if _can_be_skipped(phase) else "Do that in a later `immediate` phase, and add"
        raise DefinitionError(
            f"phase {phase.name!r}: it can {action} even if {gate.name!r} is skipped or has no result. {remedy} "
            f"{gate.name!r} to its `after`, and define it and its fallbacks first. If this is intended, add "
            "`run_if_skipped=True`."
        )


def _can_be_skipped(phase: Phase[Any]) -> bool:
    """Return True if the phase can take a further condition. Only operators can check `HasResult`."""
    if PLANS[phase.phase_type].gated:
        return phase.skip_if_unmet and phase.trigger_mode is TriggerMode.OPERATORS
    return phase.reducer is None and not PLANS[phase.phase_type].observes


def _may_be_skipped(phase: Phase[Any], phases: Phases) -> bool:
    return any(other.skip_if_unmet for other in with_fallbacks(phase, phases))


def _may_fail(phase: Phase[Any], phases: Phases) -> bool:
    return with_fallbacks(phase, phases)[-1].settings.on_failure == "continue"


def _condition_for_exclusion(phase: Phase[Any]) -> Condition | None:
    """Return the phase's condition, or None if a fallback can give it a result without that condition."""
    has_fallback = phase.settings.on_failure not in ("fail", "continue")
    # A false condition skips a phase with `skip_if_unmet`, and starts the fallback of any other.
    return None if has_fallback and not phase.skip_if_unmet else stored_condition(phase)


def _terms_in_code(phase: Phase[Any]) -> list[Condition]:
    """Return the terms of the phase's condition that are known, although the definition cannot store them."""
    if isinstance(phase.when, FixedCondition):
        return list(conjuncts(phase.when.condition))
    return [HasResult(phase.when.phase_index)] if isinstance(phase.when, NonEmptyResult) else []
