"""Release 0.9.0's proof that two phases never both have a result. It misses some cases, and must not change.

The definitions of published releases depend on what it finds. `outcomes` has the exact test.
"""

from collections.abc import Sequence

from hourglass.workflow.conditions.forms import conjuncts, opposite
from hourglass.workflow.conditions.trigger_conditions import (
    Condition,
    HasResult,
    Not,
    ResultCompare,
    ResultDelivered,
    leaves_of,
)
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.identifiers import PhaseIndex


def exclude_each_other(first: PhaseIndex, second: PhaseIndex, conditions: Sequence[Condition | None]) -> bool:
    """Return True if at most one of the phases is certified. False also means that no proof was found.

    `conditions` has each phase's decoded condition, or None. Give None for a phase whose false condition starts a
    fallback.
    """
    return are_contradictory([HasResult(first), HasResult(second)], conditions)


def are_contradictory(terms: Sequence[Condition], conditions: Sequence[Condition | None]) -> bool:
    """Return True if the terms cannot all hold in one execution of phases with these conditions."""
    implied = implied_by(terms, conditions)
    if any(set(conjuncts(opposite(term))) <= implied for term in implied):
        return True
    compared = {term.phase_index for term in implied if isinstance(term, ResultCompare)}
    values = {leaf.value for term in implied for leaf in leaves_of(term) if isinstance(leaf, ResultCompare)}
    # If any integer satisfies all comparisons of a phase, one beside a compared value does.
    candidates = [value + step for value in values for step in (-1, 0, 1)]
    return any(
        not any(all(_allows(term, index, result) for term in implied) for result in candidates)
        for index in compared
    )


def _allows(term: Condition, index: PhaseIndex, result: int) -> bool:
    test = term.condition if isinstance(term, Not) else term
    if not isinstance(test, ResultCompare) or test.phase_index != index:
        return True
    return test.comparison.evaluate(result, test.value) == (test is term)


def implied_by(terms: Sequence[Condition], conditions: Sequence[Condition | None]) -> set[Condition]:
    """Return the conditions on results that follow from these terms. Other conditions change with time."""
    implied: set[Condition] = set()
    pending = list(terms)
    while pending:
        term = pending.pop()
        if isinstance(term, ResultCompare | ResultDelivered):
            pending.append(HasResult(term.phase_index))
        if term in implied or is_left_to_operators(term):
            continue
        implied.add(term)
        if isinstance(term, HasResult) and term.phase_index < len(conditions):
            pending.extend(conjuncts(conditions[term.phase_index]))
    return implied
