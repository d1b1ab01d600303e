"""Finds a short condition for a formula, because the state machine stores only about seven tests for a phase."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from hourglass.workflow.conditions.enforced import Enforced
from hourglass.workflow.conditions.forms import is_number, join_all, join_any
from hourglass.workflow.conditions.formulas import FALSE, Formula, Variable, all_hold, any_holds, within
from hourglass.workflow.conditions.outcomes import MIN_VALUE, NO_WORD, VALUE, Outcomes
from hourglass.workflow.conditions.stored_waits import WaitForm
from hourglass.workflow.conditions.trigger_conditions import (
    Comparison,
    Condition,
    HasResult,
    Not,
    ResultCompare,
)
from hourglass.workflow.identifiers import PhaseIndex

Tests = dict[Formula, Condition]
Clauses = list[list[Formula]]
IS_HONEST = within(Variable(-1, "operators follow the code"), 1, 1)


def shorten(
    terms: Iterable[Condition],
    kept: Iterable[Condition],
    dependencies: Sequence[PhaseIndex],
    outcomes: Outcomes,
    enforced: Enforced,
    is_allowed: Callable[[Condition], bool],
) -> Condition | None:
    """Return a condition that the state machine finds true exactly with all the terms, unless a kept one is false.

    `outcomes` only suggests tests.
    `is_allowed` selects the tests that the condition may have, and must accept a test together with its negation.
    """
    wanted = all_hold(map(enforced.must_hold, terms))
    possible = enforced.reaches(dependencies) & all_hold(map(enforced.may_hold, kept))
    tests = filter(is_allowed, _list_tests(wanted, dependencies, outcomes, enforced))
    return _search(wanted, possible, ((enforced.must_hold(test), test) for test in tests))


def find_test(
    meant: Formula, least: Formula, dependencies: Sequence[PhaseIndex], outcomes: Outcomes, enforced: Enforced
) -> Condition | None:
    """Return a condition that equals `meant` in `outcomes`, and implies `least` whatever operators sign."""

    def by_honesty(if_honest: Formula, otherwise: Formula) -> Formula:
        return IS_HONEST & if_honest | ~IS_HONEST & otherwise

    tests = _list_tests(by_honesty(meant, least), outcomes.ancestors(dependencies), outcomes, enforced)
    return _search(
        IS_HONEST & meant,
        by_honesty(outcomes.reaches(dependencies), enforced.reaches(dependencies) & ~least),
        ((by_honesty(outcomes.must_hold(test), enforced.must_hold(test)), test) for test in tests),
    )


def _search(
    wanted: Formula, possible: Formula, offered: Iterable[tuple[Formula, Condition]]
) -> Condition | None:
    """Return a condition of the offered tests that equals `wanted` wherever `possible` holds.

    The search is greedy, so a shorter condition may exist. Returns None if the tests cannot tell.
    """
    tests: Tests = {}
    for holds, test in offered:
        tests.setdefault(holds & possible, test)
    conjunction = _find_clauses(wanted & possible, possible, tests)
    negation = _find_clauses(~wanted & possible, possible, tests)
    if conjunction is None or negation is None:
        return None
    if sum(map(len, conjunction)) <= sum(map(len, negation)):
        return join_all(join_any(tests[test] for test in clause) for clause in conjunction)
    return join_any(join_all(tests[~test & possible] for test in clause) for clause in negation)


def _list_tests(
    wanted: Formula, phases: Sequence[PhaseIndex], outcomes: Outcomes, enforced: Enforced
) -> Iterator[Condition]:
    """Yield the tests to choose from, with the opposite of each. Of equivalent tests, the first is used."""
    steps = outcomes.steps
    plain: list[Condition] = [HasResult(index) for index in phases]
    plain += [is_number(index) for index in phases if steps[index].wait is WaitForm.PLACEHOLDER]
    formulas = wanted, *(view[index].has_value for view in (outcomes, enforced) for index in phases)
    choices = {node for formula in formulas for node in formula.walk() if node.variable.name == VALUE}
    bounds = {(PhaseIndex(node.variable.phase), bound) for node in choices for bound in node.bounds}
    bounds |= {(index, 1) for index in phases if steps[index].returns or steps[index].awaits}
    for index, bound in sorted(pair for pair in bounds if pair[0] in phases):
        if bound == NO_WORD:
            # Both tests hold for every word, but agents take the second for `found` of a stream.
            is_idle = ResultCompare(index, Comparison.AT_LEAST, MIN_VALUE)
            plain.append(is_number(index) if NO_WORD not in steps[index].values else is_idle)
            continue
        kinds = Comparison.EQUAL, Comparison.NOT_EQUAL, Comparison.AT_LEAST, Comparison.LESS
        plain += [ResultCompare(index, kind, bound) for kind in kinds]
    yield from plain
    yield from map(Not, plain)


def _find_clauses(wanted: Formula, possible: Formula, tests: Tests) -> Clauses | None:
    """Return disjunctions of tests whose conjunction is `wanted`. All formulas here imply `possible`."""
    clauses: Clauses = []
    while (unwanted := possible & ~wanted & all_hold(map(any_holds, clauses))) is not FALSE:
        point = unwanted.find_point()
        if (clause := _cover(wanted, [test for test in tests if not test.holds_at(point)])) is None:
            return None
        clauses.append(clause)
    for clause in clauses[:]:
        others = (any_holds(other) for other in clauses if other is not clause)
        if (possible & all_hold(others)).implies(wanted):
            clauses.remove(clause)
    return clauses


def _cover(wanted: Formula, tests: list[Formula]) -> list[Formula] | None:
    """Return a few of the tests, of which one holds wherever `wanted` does."""
    chosen = list[Formula]()
    left = wanted
    while left is not FALSE:
        if not (useful := [test for test in tests if left & test is not FALSE]):
            return None
        # Of tests that leave as much, the narrowest makes the clause exclude the most.
        chosen.append(min(useful, key=lambda test: ((left & ~test).share, test.share)))
        left &= ~chosen[-1]
    for test in chosen[:]:
        if wanted.implies(any_holds(other for other in chosen if other is not test)):
            chosen.remove(test)
    return chosen
