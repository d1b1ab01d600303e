"""Finds the phases of an author's source that release 0.9.0 builds wrongly, where no definition shows the fault."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from typing import Any, NamedTuple

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring import triggers
from hourglass.workflow.authoring.authored_phase import FixedCondition, Phase, When
from hourglass.workflow.authoring.comparisons import LOWER_BOUNDS, UPPER_BOUNDS, is_uint256
from hourglass.workflow.authoring.named_phases import list_uses
from hourglass.workflow.authoring.phase_lists import Phases, stored_condition
from hourglass.workflow.authoring.reachable_code import Reach
from hourglass.workflow.authoring.requirements import Requirements, can_be_skipped
from hourglass.workflow.conditions.formulas import all_hold
from hourglass.workflow.conditions.trigger_conditions import (
    Comparison,
    Condition,
    DynamicCondition,
    HasResult,
    ResultCompare,
    is_dynamic,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.review.published_faults import FaultKind, ReleaseFault

ORDERINGS = triggers.result_below, triggers.result_at_most, triggers.result_above, triggers.result_at_least


class Suspect(NamedTuple):
    """A fault that a release has if 0.9.0 or earlier built it from this source."""

    fault: ReleaseFault
    condition: Condition | None
    """The condition that today's build stores, or a dynamic one if a function has the fault."""
    tests: frozenset[tuple[Comparison, int]] = frozenset()
    """The comparisons that a faulty definition stores, unless code computes its condition."""
    code: frozenset[bytes] = frozenset()
    """The hashes of the source files that decide whether the phase has the fault."""

    def fits(self, published: WorkflowDefinition) -> bool:
        """Return True if the published phase has the condition that such a build would have given it."""
        phase = next((phase for phase in published.phases if phase.name == self.fault.phase), None)
        if phase is None or not phase.trigger_condition or self.condition is None:
            return False
        stored = decode(phase.trigger_condition, phase.dependencies)
        if self.fault.kind is FaultKind.WRONG_SKIPS:
            return stored != self.condition and any(isinstance(leaf, HasResult) for leaf in leaves_of(stored))
        if is_dynamic(self.condition):
            return is_dynamic(stored)  # The correction is in the bundle's format, not in the definition.
        compared = {
            (leaf.comparison, leaf.value) for leaf in leaves_of(stored) if isinstance(leaf, ResultCompare)
        }
        return stored != self.condition and self.tests <= compared


def find_suspects(phases: Phases) -> list[Suspect]:
    """Return the suspects, without the hashes of their code."""
    suspects: list[Suspect] = []
    with suppress(DefinitionError):  # The conditions are too entangled to check.
        suspects.extend(_find_suspects(phases))
    # Every branch after a corrected phase counts as corrected, so only the first one proves a fault.
    first = next((phase for phase in phases if phase._is_corrected), None)
    is_explained = first is None or any(suspect.fault.phase == first.name for suspect in suspects)
    if first is not None and not is_explained and first._branch is not None:
        suspects.append(Suspect(ReleaseFault(FaultKind.WRONG_SKIPS, first.name), stored_condition(first)))
    return suspects


def _find_suspects(phases: Phases) -> Iterator[Suspect]:
    requirements = Requirements(phases)
    for before, phase in zip((None, *phases), phases, strict=False):
        # The latest rules run a branch's function in the phase before it.
        stored = stored_condition(phase)
        function = phase.when or (before._stated.test if before else None)
        if function is not None and not isinstance(function, FixedCondition):
            if _returns_no_condition(function):
                yield Suspect(ReleaseFault(FaultKind.BOOL_FUNCTION, phase.name), DynamicCondition())
            elif names := _list_ordered_by_function(function):
                yield Suspect(
                    ReleaseFault(FaultKind.SIGNED_COMPARISON, phase.name, names), DynamicCondition()
                )
        elif _depends_on_sign(phase, requirements):
            tests = [
                leaf
                for leaf in leaves_of(phase._stated.written)
                if isinstance(leaf, ResultCompare)
                and leaf.comparison in (*UPPER_BOUNDS, *LOWER_BOUNDS)
                and is_uint256(phases[leaf.phase_index])
            ]
            names = tuple(dict.fromkeys(phases[test.phase_index].name for test in tests))
            fault = ReleaseFault(FaultKind.SIGNED_COMPARISON, phase.name, names)
            yield Suspect(fault, stored, frozenset((test.comparison, test.value) for test in tests))


def _returns_no_condition(function: When) -> bool:
    """Return True only if that is certain, because `status` must raise no false alarm."""
    reach = Reach.of(function)
    return reach.is_known and not reach.builds_condition and not reach.tested_phases


def _list_ordered_by_function(condition: When) -> tuple[str, ...]:
    """Return the uint256 phases that the condition's function passes to `result_below` or its like."""
    names = (
        argument.value.name
        for function in Reach.of(condition).functions
        for callee, argument in pairwise(list_uses(function))
        if any(callee.value is ordering or callee.attribute == ordering.__name__ for ordering in ORDERINGS)
        and isinstance(argument.value, Phase)
        and is_uint256(argument.value)
    )
    return tuple(dict.fromkeys(names))


def _depends_on_sign(phase: Phase[Any], requirements: Requirements) -> bool:
    """Return True if a signed comparison changes the outcome. It does not if the author has excluded such values."""
    stated = phase._stated
    outcomes = requirements.outcomes
    if stated.condition is None or stated.condition == stated.written:
        return False
    needs = requirements.of(phase) if phase._branch and can_be_skipped(phase) else ()
    possible = outcomes.reaches(requirements.indices(phase.settings.after))
    possible &= all_hold(need.holds for need in needs)
    unsigned, signed = map(outcomes.holds_with_waits, (stated.condition, stated.written))
    return unsigned & possible is not signed & possible
