"""Skips a phase with its gates, which are the earlier phases that may be skipped.

The state machine starts the dependents of a skipped phase. A phase that follows a branch therefore gets the condition
that its gates have results. A workflow without `when` keeps its definition, and gets a warning instead.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import Branch, FixedCondition, Phase
from hourglass.workflow.authoring.result_uses import results_used_by
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.exclusion import (
    are_contradictory,
    conjuncts,
    exclude_each_other,
    implied_by,
)
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    Condition,
    HasResult,
    Not,
    ResultCompare,
    ResultDelivered,
    TriggerError,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import decode, encode
from hourglass.workflow.conditions.waiting import is_awaited
from hourglass.workflow.definition import MAX_PHASES, TriggerMode
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS, PhaseType

Phases = Sequence[Phase[Any]]


def add_gates(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Return a branch, or a phase that follows one, with the condition that its gates are taken."""
    if len(earlier) >= MAX_PHASES or not (
        phase._branch or (_can_be_skipped(phase) and _branch_before(phase, earlier))
    ):
        return phase
    branch, conditions = phase._branch or Branch(), [_condition_for_exclusion(other) for other in earlier]
    whole = [*branch.path, *conjuncts(stored_condition(phase))]
    negated = _tested_phases(phase, whole)[1]
    phase, optional = _with_derived_dependencies(phase, negated, earlier)
    ungated = replace(phase, trigger_condition=_encode_terms(phase, whole), _branch=None)
    # A dependency that is only awaited can add its own gates, and never removes one.
    ignored = {gate for each in (ungated, *optional) for gate in ignored_gates(each, earlier)}
    gates = [each for each in earlier if each in ignored]
    # The state machine cannot see what only code tests, so it would wait for the deadline.
    in_code = implied_by(_terms_in_code(phase), conditions)
    terms: list[Condition] = [
        HasResult(other.index)
        for other in resolve_phases(phase.settings.after, earlier)
        if HasResult(other.index) in in_code and _may_be_skipped(other, earlier)
    ]
    for gate in gates:
        # After `when` and `otherwise`, one of the alternatives is enough.
        either = [
            HasResult(other.index) if other.index in negated else _taken(other, earlier)
            for other in gates
            if other is gate or exclude_each_other(gate.index, other.index, conditions)
        ]
        terms += [AnyOf(tuple(either))] if len(either) > 1 else conjuncts(either[0])
    if are_contradictory([*terms, *whole], conditions):
        raise DefinitionError(
            f"phase {phase.name!r} could never run, because its condition contradicts itself or the branches that it "
            "follows. An alternative must not list its own branch in `after`."
        )
    tested = set.union(*_tested_phases(phase, terms))
    return replace(
        with_dependencies(
            phase, [each for each in earlier if each in (*optional, *gates) or each.index in tested]
        ),
        phase_type=PhaseType.CONDITIONAL,
        trigger_condition=_encode_terms(phase, [*terms, *whole]),
        skip_if_unmet=True,
        _branch=replace(branch, path=(*branch.path, *terms)),
    )


def _with_derived_dependencies(
    phase: Phase[Any], negated: set[PhaseIndex], earlier: Phases
) -> tuple[Phase[Any], Phases]:
    """Return the phase with the dependencies that it needs, and those that it only waits for.

    Raises DefinitionError unless all phases before it are defined, so that no gate can appear later.
    """
    listed = resolve_phases(phase.settings.after, earlier)
    needed = [each for each in earlier if each in listed or each.index in negated]
    previous = phase._branch.previous if phase._branch else None
    inherited = resolve_phases(previous.settings.after, earlier) if previous else []
    # A handler may read a result on only some of its paths. If it reads a missing one, it fails visibly.
    awaited = (*results_used_by(phase, earlier), *inherited)
    optional = [each for each in earlier if each in awaited and each not in needed]
    phase = with_dependencies(phase, needed)
    names = {"fail", "continue", *(other.name for other in earlier)}
    for other in _predecessors(with_dependencies(phase, optional), earlier):
        for name in (
            *other.settings.after,
            *(() if other.index == phase.index else [other.settings.on_failure]),
        ):
            if isinstance(name, str) and name not in names:
                raise DefinitionError(
                    f"phase {phase.name!r} is a branch or follows one, and depends on {name!r}, which is not an "
                    "earlier phase: define that phase first."
                )
    return phase, optional


def _predecessors(phase: Phase[Any], phases: Phases) -> Phases:
    """Return the phase, and the phases and fallbacks that it follows through phases without `run_if_skipped`."""
    reached = [phase]
    for current in reached:  # the list grows
        listed = [] if current.settings.run_if_skipped else list(current.settings.after)
        listed += [] if current is phase else [current.settings.on_failure]
        reached += [other for other in resolve_phases(listed, phases) if other not in reached]
    return reached


def _branch_before(phase: Phase[Any], phases: Phases) -> Phase[Any] | None:
    candidates = _predecessors(phase, phases)[1:] if any(other._branch for other in phases) else ()
    return next((other for other in candidates if other._branch), None)


def _taken(gate: Phase[Any], phases: Phases) -> Condition:
    """Return the condition that a gate is not skipped. With `on_failure="continue"`, it may still have no result."""
    condition = (
        stored_condition(gate) if gate._branch else None
    )  # any other gate may wait for a trigger source
    if condition is not None and _may_fail(gate, phases) and not any(map(is_awaited, leaves_of(condition))):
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


def with_dependencies(phase: Phase[Any], others: Phases) -> Phase[Any]:
    """Return the phase with these phases at the end of `after`, unless it lists them already."""
    after = phase.settings.after
    after += tuple(other for other in dict.fromkeys(others) if other not in after and other.name not in after)
    return replace(phase, settings=replace(phase.settings, after=after))


def ignored_gates(phase: Phase[Any], phases: Phases) -> list[Phase[Any]]:
    """Return the direct and indirect dependencies whose skip would not stop the phase, although nobody said so.

    A dependency with `on_failure="continue"` counts if the condition negates a test of its result, which then holds.
    """
    conditions = [_condition_for_exclusion(other) for other in phases]
    entered: set[Phase[Any]] = set()

    @cache
    def ignored_by(current: Phase[Any]) -> frozenset[Phase[Any]]:
        # `add_gates` has dealt with the gates of a branch, and `compile` rejects a cycle.
        if current._branch or current.settings.run_if_skipped or current in entered:
            return frozenset()
        entered.add(current)
        terms = list(conjuncts(stored_condition(current)))
        tested, negated = _tested_phases(current, terms)
        gates: set[Phase[Any]] = set()
        for other in resolve_phases(current.settings.after, phases):
            gates |= ignored_by(other)
            if _may_be_skipped(other, phases) or (other.index in negated and _may_fail(other, phases)):
                gates.add(other)
        # A false condition stops the later phases only by failing the execution.
        is_barrier = current is phase or current.settings.on_failure == "fail"
        implied = implied_by(terms, conditions)
        return frozenset(
            gate
            for gate in gates
            if (not is_barrier if HasResult(gate.index) in implied else gate.index not in tested - negated)
        )

    return sorted(ignored_by(phase), key=lambda gate: gate.index)


def check_gates(phases: Phases) -> None:
    """Raise DefinitionError if a phase that cannot be skipped with its branch would deliver, or wait in vain."""
    for phase in phases:
        if phase._branch or (branch := _branch_before(phase, phases)) is None:
            continue
        settings, ignores_gate = phase.settings, bool(ignored_gates(phase, phases))
        is_strict = bool(phase.trigger_condition) and not phase.skip_if_unmet
        combines_nothing = ignores_gate and phase.phase_type is PhaseType.AGGREGATION
        if (is_strict or combines_nothing) and settings.on_failure == "fail":
            outcome = "fail the execution"
        elif ignores_gate and (settings.consumer or settings.remote_consumers):
            outcome = "deliver its result"
        elif ignores_gate and phase.trigger_condition:
            outcome = "wait for its condition"
        else:
            continue
        raise DefinitionError(
            f"phase {phase.name!r}: it can {outcome} even if {branch.name!r} is skipped. Make it an `immediate` or "
            f"`when` phase that is defined after {branch.name!r}, repeat that branch's condition instead of following "
            "it, or add `run_if_skipped=True`, with which the later phases run too."
        )


def check_starts_no_workflow(name: str, phases: Phases) -> None:
    """Raise DefinitionError if the named phase has a result even after a skipped branch."""
    for phase in resolve_phases([name], phases):
        if (branch := _branch_before(phase, phases)) is not None and ignored_gates(phase, phases):
            raise DefinitionError(
                f"phase {name!r} has a result even if {branch.name!r} is skipped, and would then start this workflow "
                "too. Start after a `when` or `immediate` phase that follows it."
            )


def stored_condition(phase: Phase[Any]) -> Condition | None:
    """Return the phase's condition as the definition stores it, or None if it has none."""
    every_index = map(PhaseIndex, range(MAX_PHASES))
    try:
        return decode(phase.trigger_condition, every_index) if phase.trigger_condition else None
    except TriggerError:
        return None  # `compile` reports it


def _can_be_skipped(phase: Phase[Any]) -> bool:
    """Return True if the phase can take a further condition. Only operators can check `HasResult`."""
    if PLANS[phase.phase_type].gated:
        return phase.skip_if_unmet and phase.trigger_mode is TriggerMode.OPERATORS
    return phase.reducer is None and not PLANS[phase.phase_type].observes


def resolve_phases(listed: Sequence[Phase[Any] | str], phases: Phases) -> list[Phase[Any]]:
    """Return the phases that an option lists as objects or by name."""
    return [phase for phase in phases if phase in listed or phase.name in listed]


def _with_fallbacks(phase: Phase[Any], phases: Phases) -> list[Phase[Any]]:
    chain = [phase]
    while (last := chain[-1].settings.on_failure) not in ("fail", "continue"):
        if not (fallback := [other for other in resolve_phases([last], phases) if other not in chain]):
            break
        chain += fallback
    return chain


def _may_be_skipped(phase: Phase[Any], phases: Phases) -> bool:
    return any(other.skip_if_unmet for other in _with_fallbacks(phase, phases))


def _may_fail(phase: Phase[Any], phases: Phases) -> bool:
    return _with_fallbacks(phase, phases)[-1].settings.on_failure == "continue"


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


def _tested_phases(phase: Phase[Any], terms: Sequence[Condition]) -> tuple[set[PhaseIndex], set[PhaseIndex]]:
    """Return the phases for whose missing result the terms provide, and those whose test they negate."""

    def tests(condition: Condition | None, is_negated: bool) -> Iterator[tuple[PhaseIndex, bool]]:
        match condition:
            case AllOf(parts) | AnyOf(parts):
                for part in parts:
                    yield from tests(part, is_negated)
            case Not(part):
                yield from tests(part, not is_negated)
            case ResultCompare(index) | ResultDelivered(index):
                yield index, is_negated
            case HasResult(index):
                yield index, False

    found = {test for term in (*terms, *_terms_in_code(phase)) for test in tests(term, False)}
    return {index for index, is_negated in found if not is_negated}, {
        index for index, is_negated in found if is_negated
    }
