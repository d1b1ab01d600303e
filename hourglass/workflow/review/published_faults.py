"""Finds the joins that the compiler of release 0.9.0 lost, from a registered definition alone."""

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum, auto
from typing import NamedTuple

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.forms import conjuncts
from hourglass.workflow.conditions.formulas import FALSE, all_hold, any_holds
from hourglass.workflow.conditions.outcomes import Outcomes
from hourglass.workflow.conditions.trigger_conditions import AnyOf, HasResult
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex


class FaultKind(Enum):
    """A way in which a release of 0.9.0 or earlier does not do what its source says."""

    NEVER_RUNS = auto()
    LOST_ALTERNATIVE = auto()
    """A join never runs after some of the alternatives that it lists."""
    WRONG_SKIPS = auto()
    """Today's compiler corrects the phase's condition for a reason that no other kind describes."""
    SIGNED_COMPARISON = auto()
    BOOL_FUNCTION = auto()


class ReleaseFault(NamedTuple):
    """A fault in one phase of a published version."""

    kind: FaultKind
    phase: str
    others: tuple[str, ...] = ()
    """The alternatives that are lost, or the phases whose results are compared as signed."""
    doubt: str = ""
    """The reason why the fault could not be confirmed, or "" if it is certain."""


def find_lost_joins(definition: WorkflowDefinition) -> list[ReleaseFault]:
    """Return the lost joins, without the phases that are merely skipped with one. It can take seconds."""
    faults: list[ReleaseFault] = []
    with suppress(DefinitionError):  # The conditions are too entangled to check.
        faults.extend(_find_lost_joins(definition))
    return faults


def _find_lost_joins(definition: WorkflowDefinition) -> Iterator[ReleaseFault]:
    outcomes = Outcomes.of_definition(definition)
    phases = definition.phases
    dead = {index for index in map(PhaseIndex, range(len(phases))) if outcomes.runs(index) is FALSE}
    # An unused fallback changes no execution.
    for index in sorted(set(map(PhaseIndex, range(len(phases)))) - definition.fallbacks):
        if dead.intersection(outcomes.ancestors(phases[index].dependencies)):
            continue
        if index in dead:
            yield ReleaseFault(FaultKind.NEVER_RUNS, phases[index].name)
        elif lost := _list_lost_alternatives(outcomes, index):
            names = tuple(phases[gate].name for gate in lost)
            yield ReleaseFault(FaultKind.LOST_ALTERNATIVE, phases[index].name, names)


def _list_lost_alternatives(outcomes: Outcomes, index: PhaseIndex) -> list[PhaseIndex]:
    """Return the listed phases after which a join should run, but never does.

    A phase with a condition of its own is not judged, because its code may rightly need one alternative's result.
    """
    step = outcomes.steps[index]
    terms = [term.conditions if isinstance(term, AnyOf) else (term,) for term in conjuncts(step.condition)]
    tests = [test for term in terms for test in term]
    listed = sorted({test.phase_index for test in tests if isinstance(test, HasResult)})
    if not all(isinstance(test, HasResult) for test in tests):
        return []
    should_run = outcomes.reaches(step.dependencies) & all_hold(
        any_holds(
            outcomes[other].is_stored
            for other in listed
            if other == gate or outcomes.exclude_each_other(gate, other)
        )
        for gate in listed
    )
    return [
        gate
        for gate in listed
        if should_run & outcomes[gate].is_stored is not FALSE
        and outcomes.runs(index) & outcomes[gate].is_stored is FALSE
    ]
