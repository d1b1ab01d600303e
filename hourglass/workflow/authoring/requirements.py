"""States what a phase needs from the phases before it, as docs/reference/meaning.md defines it."""

from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import Any, NamedTuple

from hourglass.workflow.authoring import published_gates
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.comparisons import stored_range
from hourglass.workflow.authoring.phase_lists import Phases, resolve_phases, stored_condition
from hourglass.workflow.conditions.enforced import Enforced, StoredStep
from hourglass.workflow.conditions.forms import (
    NEVER,
    conjuncts,
    is_number,
    join_any,
    opposite,
    tested_phases,
    without_negated_comparisons,
)
from hourglass.workflow.conditions.formulas import FALSE, Formula, all_hold, any_holds
from hourglass.workflow.conditions.outcomes import Outcomes, Step
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    Comparison,
    Condition,
    DynamicCondition,
    HasResult,
    Not,
    ResultCompare,
    ResultDelivered,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves, with_computed
from hourglass.workflow.conditions.waiting import assuming_waits, is_left_to_operators
from hourglass.workflow.definition import FailurePolicy, TriggerMode
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PLANS

POLICIES = {"fail": FailurePolicy.FAIL_EXECUTION, "continue": FailurePolicy.CONTINUE}


class Requirement(NamedTuple):
    """One thing that must hold, or the phase is skipped."""

    holds: Formula
    least: Formula
    """The part that the state machine must enforce even if operators sign falsely, as a formula of `Enforced`."""
    plain: Condition
    """The usual way to test it. It is wrong if, for example, a phase can fail without being skipped."""
    gate: PhaseIndex | None = None
    """The phase that it is about, or None for the test of an earlier alternative."""


def can_be_skipped(phase: Phase[Any]) -> bool:
    """Return True if the phase can take a further condition. Only operators can check `HasResult`."""
    plan = PLANS[phase.phase_type]
    if plan.gated:
        return phase.skip_if_unmet and phase.trigger_mode is TriggerMode.OPERATORS
    return not plan.ticks and (plan.observes or phase.reducer is None)


def is_waiting_branch(phase: Phase[Any]) -> bool:
    """Return True for a branch whose own condition results alone do not decide."""
    return phase._branch is not None and is_left_to_operators(phase._branch.own)


def known_condition(phase: Phase[Any]) -> Condition | None:
    """Return the phase's whole condition, including a part that the definition cannot store."""
    stored = phase._gate or stored_condition(phase)
    own = phase._stated.condition
    return stored if stored is None or own is None or phase.when is None else with_computed(stored, own)


def condition_on_chain(phase: Phase[Any]) -> Condition | None:
    """Return the condition in the phase's definition, which lacks a branch's wait."""
    if phase._wait is None:
        return stored_condition(phase)
    if phase._wait.waiter is None:
        return tests_before_wait(phase)
    return ResultCompare(phase._wait.waiter, Comparison.EQUAL, 1)


def tests_before_wait(branch: Phase[Any]) -> Condition:
    """Return the tests of results without which the branch's wait cannot end."""
    return assuming_waits(known_condition(branch) or Always(), True)


def decided_terms(condition: Condition | None) -> list[Condition]:
    """Return the parts of a condition that must all hold, and that results decide."""
    return [term for term in conjuncts(condition) if not is_left_to_operators(term)]


def refuting_results(branch: Phase[Any]) -> Condition:
    """Return the tests of results under which a waiting branch's condition is false, whatever happens."""
    refuted = opposite(branch._stated.condition or Always())
    if not branch.settings.run_if_skipped:
        # The delivery of a missing result is unknown, like any other test of it.
        refuted = map_leaves(
            without_negated_comparisons(refuted),
            lambda leaf: DynamicCondition() if isinstance(leaf, ResultDelivered) else leaf,
        )
    return assuming_waits(refuted, False)


def _list_refutations(branch: Phase[Any]) -> Iterator[Condition]:
    """Yield the ways in which the results can show that a waiting branch's condition is false."""
    yield refuting_results(branch)
    if branch._wait is not None and branch._wait.waiter is not None:
        yield ResultCompare(branch._wait.waiter, Comparison.EQUAL, 0)
    elif branch._may_have_placeholder:
        yield AllOf((HasResult(branch.index), Not(is_number(branch.index))))


class Requirements:
    """The requirements of the phases that follow these."""

    def __init__(self, phases: Phases) -> None:
        self.phases = phases
        self.outcomes = Outcomes([self._describe(phase) for phase in phases])

    @cached_property
    def enforced(self) -> Enforced:
        """The outcomes that the state machine permits."""
        return Enforced([self._describe_stored(phase) for phase in self.phases])

    def of_test(self, test: Condition) -> Requirement:
        """Return the requirement that the results make this condition true."""
        return Requirement(self.outcomes.must_hold(test), self.enforced.must_hold(test), test)

    def indices(self, listed: Iterable[Phase[Any] | str]) -> list[PhaseIndex]:
        """Return the indices of the listed phases that are defined."""
        return [phase.index for phase in resolve_phases(listed, self.phases)]

    def of(self, phase: Phase[Any]) -> Iterator[Requirement]:
        """Yield everything that a guarded phase needs, apart from its own condition."""
        yield from self.inherited_by(phase)
        if not phase.settings.run_if_skipped:
            yield from self.gates_of(phase)

    def shared_by_arms(self, branch: Phase[Any]) -> Iterator[Requirement]:
        """Yield what a branch and its `otherwise` both need, even if the branch's own condition implies it."""
        yield from self.of(branch)
        if not branch.settings.run_if_skipped:
            insisted = self.indices(branch._stated.insisted)
            is_met = self.outcomes.may_hold(branch._stated.condition)
            tested, _ = tested_phases([branch._stated.condition])
            needs = (self._is_not_skipped(gate, branch) for gate in insisted if gate in tested)
            yield from (need for need in needs if is_met.implies(need.holds))

    def inherited_by(self, phase: Phase[Any]) -> Iterator[Requirement]:
        """Yield what an `otherwise` needs: all that the branch before it does, and that its condition is false."""
        if phase._branch and (previous := phase._branch.previous) and (test := previous._stated.condition):
            yield from self.shared_by_arms(previous)
            if previous._wait is not None:
                ends_unmet = join_any(part for part in _list_refutations(previous) if part != NEVER)
                yield self.of_test(ends_unmet)
                return
            refuted = opposite(test)
            needed = set.union(*tested_phases([test]))
            # A function that has failed decides nothing, with any rules and options.
            is_function = any(
                other._stated.test is not None for other in self.phases if other.index in needed
            )
            if previous._stated.is_three_valued and previous.settings.run_if_skipped and not is_function:
                needed = set()  # Its tests of phases without a result are false.
            elif previous._stated.is_three_valued or is_function:
                refuted = without_negated_comparisons(refuted)
                _, needed = tested_phases([refuted])
            yield from map(self._has_value, sorted(needed))
            yield from map(self.of_test, conjuncts(refuted))

    def gates_of(self, phase: Phase[Any]) -> Iterator[Requirement]:
        """Yield what the phase needs from the phases that it names, whether or not it is skipped without that."""
        yield from self.needs_of_listed(phase)
        yield from self.needs_of_function(phase)

    def needs_of_listed(self, phase: Phase[Any]) -> Iterator[Requirement]:
        """Yield what the phase needs from the phases in its `after` and in its condition."""
        stated = phase._stated
        outcomes = self.outcomes
        tested, negated = tested_phases([stated.condition])
        # A false test stops a phase that cannot be skipped only by failing it.
        left_to_condition = tested if can_be_skipped(phase) else set()
        insisted = self.indices(stated.insisted)
        is_met = outcomes.may_hold(stated.condition)
        is_met_on_chain = all_hold(map(self.enforced.must_hold, decided_terms(stated.condition)))
        for gate in self.indices(stated.after):
            need = self._is_not_skipped(gate, phase)
            is_implied = is_met.implies(need.holds) and is_met_on_chain.implies(need.least)
            if gate not in left_to_condition or (gate in insisted and not is_implied):
                yield need
        # A negated test would hold without a value.
        yield from (self._has_value(index) for index in sorted(negated) if index < len(self.phases))

    def needs_of_function(self, phase: Phase[Any]) -> Iterator[Requirement]:
        """Yield the results without which the condition's function does not run."""
        checked = self.indices(phase._stated.checked)
        for index in self.indices(phase._stated.required):
            others = self._excluding(index, checked)
            holds, least = (
                view[index].has_value | any_holds(~view[other].is_skipped for other in others)
                for view in (self.outcomes, self.enforced)
            )
            yield Requirement(holds, least, join_any(map(HasResult, (index, *others))), index)

    def _is_not_skipped(self, gate: PhaseIndex, phase: Phase[Any]) -> Requirement:
        """Return the need for a phase that this one lists, or for an alternative to it that this one names.

        Only `after` itself can excuse a phase on which it insists.
        """
        stated = phase._stated
        named = self.indices(stated.insisted)
        if gate not in named:
            named = self.indices((*stated.after, *stated.required, *stated.checked))
        either = sorted({gate, *self._excluding(gate, named)})
        holds, least = (
            any_holds(~view[index].is_skipped for index in either) for view in (self.outcomes, self.enforced)
        )
        return Requirement(holds, least, join_any(map(HasResult, either)), gate)

    def _excluding(self, index: PhaseIndex, others: Iterable[PhaseIndex]) -> list[PhaseIndex]:
        if self.outcomes.is_taken(index) is FALSE:
            # A phase that can never run excludes every other. It loads only for projects of release 0.9.0.
            others = [
                other for other in others if published_gates.are_alternatives(index, other, self.phases)
            ]
        return [
            other for other in others if other != index and self.outcomes.exclude_each_other(index, other)
        ]

    def _has_value(self, index: PhaseIndex) -> Requirement:
        return Requirement(
            self.outcomes[index].has_value, self.enforced[index].has_value, HasResult(index), index
        )

    def _describe_stored(self, phase: Phase[Any]) -> StoredStep:
        on_failure = phase.settings.on_failure
        policy = POLICIES.get(on_failure) if isinstance(on_failure, str) else None
        fallbacks = self.indices([on_failure]) if policy is None else []
        waiter = phase._wait.waiter if phase._wait else None
        return StoredStep(
            (*self.indices(phase.settings.after), *([] if waiter is None else [waiter])),
            condition_on_chain(phase),
            phase.skip_if_unmet,
            phase.trigger_mode is TriggerMode.SOURCE,
            FailurePolicy.FALLBACK if policy is None else policy,
            fallbacks[0] if fallbacks else None,
        )

    def _describe(self, phase: Phase[Any]) -> Step:
        return Step(
            *self._describe_stored(phase)._replace(condition=known_condition(phase)),
            stored_range(phase),
            is_placeholder_if_unmet=phase._gate is not None,
            returns=phase._returns,
            is_computed=phase.when is not None,
            wait=phase._wait.form if phase._wait else None,
            waiter=phase._wait.waiter if phase._wait else None,
            awaits=phase._awaits,
            must_come=any(
                following._wait and following._wait.waiter == phase.index and following._wait.must_come
                for following in self.phases[phase.index + 1 :][:1]
            ),
        )
