"""Gives a guarded phase the condition that skips it with the phases before it.

The state machine starts the dependents of a skipped phase, so each phase must test for itself what it requires. Every
condition is compared with the formula that it stands for before it is used, and `Enforced` alone justifies leaving out
a test.
"""

import inspect
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from operator import itemgetter
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring import published_gates
from hourglass.workflow.authoring.authored_phase import Branch, FixedCondition, Phase
from hourglass.workflow.authoring.comparisons import (
    has_new_comparison,
    read_condition,
    refuse_misread_comparisons,
)
from hourglass.workflow.authoring.decisions import build_decision, returned_true
from hourglass.workflow.authoring.named_phases import READING_METHODS, results_used_by, split_named_phases
from hourglass.workflow.authoring.phase_lists import (
    Phases,
    list_names,
    resolve_phases,
    with_dependencies,
    with_fallbacks,
)
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.requirements import (
    Requirement,
    Requirements,
    can_be_skipped,
    decided_terms,
    is_waiting_branch,
    known_condition,
    tests_before_wait,
)
from hourglass.workflow.authoring.triggers import NonEmptyResult
from hourglass.workflow.conditions.enforced import as_decided
from hourglass.workflow.conditions.forms import conjuncts, join_all, tested_phases
from hourglass.workflow.conditions.formulas import FALSE, Formula, all_hold
from hourglass.workflow.conditions.shortening import find_test, shorten
from hourglass.workflow.conditions.stored_waits import WaitForm
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    Condition,
    DynamicCondition,
    HasResult,
    TriggerError,
    alarm_phases_in,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.limits import MAX_PHASES
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.rules import Rules

NEVER_RUNS = (
    "could never run, because its condition contradicts itself, the types of the results that it compares, or the "
    "branches that it follows. Correct the condition or `after`. An alternative must not list its own branch."
)
LONG_CONDITION_BYTES = 1_024
"""The size above which a shorter spelling is preferred. Registration pays about 700 gas for each byte, and the last
arms of a chain of `otherwise` would each repeat all earlier tests, until it no longer fits into a transaction.
"""


def add_gates(phase: Phase[Any], earlier: Phases, rules: Rules) -> list[Phase[Any]]:
    """Return the phase with its whole condition, after any phase that is needed to evaluate that condition."""
    if rules is Rules.AS_PUBLISHED or len(earlier) >= MAX_PHASES:
        return [published_gates.add_gates(phase, earlier)]
    is_guarded = phase._branch is not None or follows_guarded_phase(phase, earlier, rules)
    stated = _with_stated_needs(phase, earlier, is_guarded, rules)
    is_new = has_new_comparison(phase._stated.written)
    is_rewritten = stated._stated.condition != phase._stated.condition or is_new
    if not is_guarded and not is_rewritten:
        return [stated]
    if rules is not Rules.UNSTATED:
        reading = _with_helpers_reads(stated, earlier) if is_guarded else stated
        return _place(reading, earlier, is_guarded, rules)
    kept = None
    if not stated._is_corrected and not is_new:
        with suppress(DefinitionError):
            kept = replace(published_gates.add_gates(phase, earlier), _stated=stated._stated)
    if kept is not None and any(other._is_corrected for other in earlier):
        # A phase that can never run has loaded before, and a correction of another phase must not change that.
        *decisions, corrected = _place(stated, earlier, is_guarded, rules, must_run=False)
        return [*decisions, replace(corrected, _is_corrected=True)]
    try:
        placed = _place(stated, earlier, is_guarded, rules)
    except DefinitionError:
        if kept is None:
            raise
        return [kept]  # It has loaded before, so `validate` reports its fault.
    if kept is not None and _means_the_same(kept, placed, earlier):
        return [kept]
    *decisions, corrected = placed
    return [*decisions, replace(corrected, _is_corrected=True)]


def follows_guarded_phase(phase: Phase[Any], phases: Phases, rules: Rules) -> bool:
    """Return True if the phase must be skipped with the phases that it lists."""
    is_exempt = phase.settings.run_if_skipped or (PLANS[phase.phase_type].observes and rules < Rules.CHECKED)
    return not is_exempt and any(other._branch for other in resolve_phases(phase._stated.after, phases))


def _with_stated_needs(phase: Phase[Any], earlier: Phases, is_guarded: bool, rules: Rules) -> Phase[Any]:
    stated = phase._stated
    if stated.condition is not None:
        stated = replace(stated, condition=read_condition(stated.condition, phase, is_guarded, earlier))
    if isinstance(phase.when, NonEmptyResult):
        stated = replace(stated, required=list_names(earlier[phase.when.phase_index :][:1]))
    elif phase.when is not None and is_guarded:
        is_searched = rules >= Rules.CHECKED and not isinstance(phase.when, FixedCondition)
        named = (
            Reach.of(phase.when).split_phases(earlier)
            if is_searched
            else split_named_phases(phase.when, earlier)
        )
        required, checked = map(list_names, named)
        stated = replace(stated, required=required, checked=checked)
    return replace(phase, _stated=stated)


def _with_helpers_reads(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Make a phase wait for the results that its handler's helpers read by name, as it does for the handler's own."""
    if not can_be_skipped(phase):
        return phase
    reach = Reach.of(inspect.unwrap(phase.handler))
    read = [use.value for use in reach.uses if use.method in READING_METHODS and isinstance(use.value, Phase)]
    named, _ = results_used_by(phase, earlier)
    return with_dependencies(phase, [other for other in earlier if other in read and other not in named])


def _means_the_same(kept: Phase[Any], placed: Phases, earlier: Phases) -> bool:
    """Return True if the phase that release 0.9.0 compiles runs in the same executions as the right one."""
    *decisions, right = placed
    if bool(kept._branch) != bool(right._branch):
        return False
    # The stated condition has been rewritten, but release 0.9.0 evaluates the author's own.
    published = known_condition(replace(kept, _stated=replace(kept._stated, condition=kept._stated.written)))
    requirements = Requirements([*earlier, *decisions])
    outcomes = requirements.outcomes
    possible = outcomes.reaches(requirements.indices(right.settings.after))
    # A wait that is taken to hold would hide a misread comparison beside it in `any_of`.
    before, now = map(outcomes.holds_with_waits, (published, known_condition(right)))
    return before & possible is now & possible


def _place(
    phase: Phase[Any], earlier: Phases, is_guarded: bool, rules: Rules, must_run: bool = True
) -> list[Phase[Any]]:
    requirements = Requirements(earlier)
    needs = list[Requirement]()
    if is_guarded:
        phase = replace(phase, _branch=phase._branch or Branch())
    if is_guarded and can_be_skipped(phase):
        as_written = phase
        phase = _with_implied_dependencies(as_written, earlier)
        needs = list(requirements.of(as_written))  # An implied dependency is awaited, but is not required.
    elif phase._stated.condition is None:
        return [phase]  # `check_gates` refuses it, unless nothing before it can be skipped.
    outcomes = requirements.outcomes
    dependencies = requirements.indices(phase.settings.after)
    possible = outcomes.reaches(dependencies)
    known = phase._stated.condition or Always()
    if phase.when is not None and is_guarded and can_be_skipped(phase):
        # With these terms, the state machine need not wait for the deadline to skip the phase.
        needs += map(requirements.of_test, decided_terms(known))
    if must_run:
        runs = possible & all_hold(need.holds for need in needs) & outcomes.may_hold(known)
        _require_can_run(phase, runs, earlier)
    if PLANS[phase.phase_type].observes:
        # The state machine does not enforce an observation's gate, and a phase that has one cannot deliver.
        needs = [need for need in needs if not possible.implies(need.holds)]
        return [
            _with_gate(phase, [_spell(need, dependencies, requirements, phase) for need in needs], earlier)
        ]
    terms = [_spell(need, dependencies, requirements, phase) for need in needs]
    own = known if phase.when is None else DynamicCondition()
    if (spelled := _with_best_spelling(phase, terms, own, requirements, rules)) is not None:
        return [spelled]
    # A decision costs a certificate, rules out a fallback, and ends the execution if it fails.
    indirect = _spell_by_ancestors(phase, needs, terms, requirements)
    spelled = None if indirect == terms else _with_best_spelling(phase, indirect, own, requirements, rules)
    if spelled is not None:
        return [spelled]
    return _place_after_decision(phase, terms, own, earlier)


def _require_can_run(phase: Phase[Any], runs: Formula, earlier: Phases) -> None:
    """Raise DefinitionError if the formula under which the phase runs cannot hold."""
    if runs is FALSE:
        # The contradiction may exist only in how the chain reads a test, in this phase or one before it.
        for other in (*earlier, phase):
            refuse_misread_comparisons(other, earlier)
        hint = " A function needs every phase that it names, unless it checks `ctx.has_result`."
        raise DefinitionError(f"phase {phase.name!r} {NEVER_RUNS}{hint if phase._stated.required else ''}")


def _with_gate(phase: Phase[Any], terms: list[Condition], earlier: Phases) -> Phase[Any]:
    """Return a phase whose operators observe only if these terms hold."""
    gate = join_all(terms)
    if gate == Always():
        return phase
    return replace(_reading(phase, gate, earlier), _gate=gate)


def _place_after_decision(
    phase: Phase[Any], terms: list[Condition], own: Condition, earlier: Phases
) -> list[Phase[Any]]:
    """Return a new phase that makes the tests which are too long to store, and the phase, which tests its result."""
    waits = [term for term in conjuncts(own) if is_left_to_operators(term)]
    too_long = join_all([*terms, *(term for term in conjuncts(own) if term not in waits)])
    decision = build_decision(_reading(phase, too_long, earlier), too_long, earlier)
    following = replace(phase, index=PhaseIndex(phase.index + 1))
    condition = join_all([returned_true(decision), *waits])
    try:
        return [decision, _with_condition(following, condition, [*earlier, decision])]
    except TriggerError as error:
        raise DefinitionError(f"phase {phase.name!r}: {error.detail}", error.rule) from error


def _with_implied_dependencies(phase: Phase[Any], earlier: Phases) -> Phase[Any]:
    """Make the phase wait for the phases that its code names, and for those of the alternative before it."""
    previous = phase._branch.previous if phase._branch else None
    inherited = resolve_phases(previous.settings.after, earlier) if previous else []
    if previous and previous._wait and previous._wait.form is not WaitForm.OPEN_ENDED:
        inherited.append(earlier[previous.index if previous._wait.waiter is None else previous._wait.waiter])
    read, _ = results_used_by(phase, earlier)
    named = resolve_phases((*phase._stated.required, *phase._stated.checked), earlier)
    implied = [other for other in earlier if other in (*named, *read, *inherited) and not other._returns]
    return with_dependencies(phase, implied)


def _spell(
    need: Requirement, dependencies: list[PhaseIndex], requirements: Requirements, phase: Phase[Any]
) -> Condition:
    """Return a condition for the requirement. Raises DefinitionError if no results show whether it holds."""
    outcomes = requirements.outcomes
    enforced = requirements.enforced
    possible = outcomes.reaches(dependencies)
    if possible.implies(need.holds) and enforced.reaches(dependencies).implies(need.least):
        return Always()
    if outcomes.must_hold(need.plain) & possible is need.holds & possible:
        return need.plain
    if (condition := find_test(need.holds, need.least, dependencies, outcomes, enforced)) is None:
        raise DefinitionError(
            f"phase {phase.name!r}: the chain cannot tell whether a phase before it was skipped, or has failed with "
            '`on_failure="continue"`. Remove that option from the phase and its fallbacks, or add '
            "`run_if_skipped=True` here. If no phase has that option, give each fallback the `after` of its phase."
        )
    return condition


def _spell_by_ancestors(
    phase: Phase[Any], needs: list[Requirement], terms: list[Condition], requirements: Requirements
) -> list[Condition]:
    """Return the terms, with fewer tests for a needed phase if the results of the phases before it allow that.

    For example, some arm of a complete chain of comparisons has run if the compared result is a number.
    """
    dependencies = requirements.indices(phase.settings.after)
    for index in requirements.outcomes.ancestors(dependencies):
        last = with_fallbacks(requirements.phases[index], requirements.phases)[-1]
        if last.settings.on_failure not in ("fail", "continue"):
            return terms  # A fallback that is not defined yet may be skipped, which no earlier result shows.

    @cache  # All arms of a join have the same need.
    def list_tests(holds: Formula, least: Formula) -> list[Condition]:
        test = find_test(holds, least, dependencies, requirements.outcomes, requirements.enforced)
        return [test] if test is not None and _is_interchangeable(phase, test) else []

    spelled = []
    for need, term in zip(needs, terms, strict=True):
        is_replaceable = need.gate is not None and _count_tests(term) > 1 and _is_interchangeable(phase, term)
        others = list_tests(need.holds, need.least) if is_replaceable else []
        spelled.append(min([term, *others], key=_count_tests))
    return spelled


def _count_tests(condition: Condition) -> int:
    return len(list(leaves_of(condition)))


def _with_best_spelling(
    phase: Phase[Any], terms: list[Condition], own: Condition, requirements: Requirements, rules: Rules
) -> Phase[Any] | None:
    """Return the phase with the first spelling that is not long, or else the shortest. Returns None if none fits."""
    fitting: list[tuple[int, Phase[Any]]] = []
    # Every spelling has the same dependencies, because a fallback must repeat them and they date a phase's calls.
    reading = _reading(phase, join_all([*terms, own]), requirements.phases)
    for condition in _list_spellings(reading, terms, own, requirements):
        with suppress(TriggerError):
            spelled = _with_condition(reading, condition, requirements.phases)
            size = _measure_stored_condition(spelled, rules)
            if size <= LONG_CONDITION_BYTES:
                return spelled
            fitting.append((size, spelled))
    return min(fitting, key=itemgetter(0))[1] if fitting else None


def _measure_stored_condition(phase: Phase[Any], rules: Rules) -> int:
    """Return the size in bytes of what the definition will store. Raises TriggerError if that is too long."""
    if rules >= Rules.CHECKED and is_waiting_branch(phase):
        # Beside a view call, these include the author's own tests, even if the spelling has replaced them.
        return len(encode(tests_before_wait(phase)))
    return len(phase.trigger_condition)


def _list_spellings(
    phase: Phase[Any], terms: list[Condition], own: Condition, requirements: Requirements
) -> Iterator[Condition]:
    """Yield equivalent conditions on the phase's dependencies, beginning with the closest to the author's words.

    They are equivalent whatever operators sign.
    """
    yield (plain := join_all([*terms, own]))
    dependencies = requirements.indices(phase.settings.after)
    outcomes = requirements.outcomes
    enforced = requirements.enforced
    is_interchangeable = partial(_is_interchangeable, phase)
    for rewritten in (join_all(terms), plain):
        shortened = list(filter(is_interchangeable, conjuncts(rewritten)))
        kept = [term for term in conjuncts(plain) if term not in shortened]
        decided = [as_decided(term, can_be_skipped(phase)) for term in kept]
        condition = shorten(shortened, decided, dependencies, outcomes, enforced, is_interchangeable)
        if condition is not None:
            yield join_all([condition, *kept])


def _is_interchangeable(phase: Phase[Any], term: Condition) -> bool:
    """Return True if only the term's truth matters, so that a shorter spelling may drop or add it.

    Agents and slashing recognize `found` of a stream by its form. The state machine evaluates `HasResult` only for a
    phase that it can skip.
    """
    if is_left_to_operators(term) or list(alarm_phases_in(term)):
        return False
    return can_be_skipped(phase) or not any(isinstance(leaf, HasResult) for leaf in leaves_of(term))


def _with_condition(phase: Phase[Any], condition: Condition, earlier: Phases) -> Phase[Any]:
    """Return the phase with this stored condition. Raises TriggerError if the state machine would not take it."""
    is_gated = PLANS[phase.phase_type].gated
    if not is_gated and condition == Always():
        return phase
    return replace(
        _reading(phase, condition, earlier),
        phase_type=PhaseType.CONDITIONAL,
        trigger_condition=encode(condition),
        skip_if_unmet=phase.skip_if_unmet or not is_gated,
    )


def _reading(phase: Phase[Any], condition: Condition, earlier: Phases) -> Phase[Any]:
    """Return the phase with the dependencies that the condition tests."""
    tested = set.union(*tested_phases([condition]))
    return with_dependencies(phase, [other for other in earlier if other.index in tested])
