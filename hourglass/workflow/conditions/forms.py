"""Takes conditions apart, and joins them."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from hourglass.workflow.conditions.leaf_kinds import is_result_test
from hourglass.workflow.conditions.trigger_conditions import (
    MAX_CHILDREN,
    MAX_VALUE,
    AllOf,
    Always,
    AnyOf,
    Comparison,
    Condition,
    Not,
    ResultCompare,
    alarm_phase_of,
    assert_uncombined,
)
from hourglass.workflow.identifiers import PhaseIndex

NEVER = Not(Always())
OPPOSITES = {
    Comparison.EQUAL: Comparison.NOT_EQUAL,
    Comparison.NOT_EQUAL: Comparison.EQUAL,
    Comparison.LESS: Comparison.AT_LEAST,
    Comparison.AT_LEAST: Comparison.LESS,
    Comparison.GREATER: Comparison.AT_MOST,
    Comparison.AT_MOST: Comparison.GREATER,
}


def is_number(index: PhaseIndex) -> Condition:
    """Return the condition that a phase's result is one word, which a placeholder is not."""
    return ResultCompare(index, Comparison.AT_MOST, MAX_VALUE)


def conjuncts(condition: Condition | None) -> Iterator[Condition]:
    """Yield the parts that must all hold for the condition to hold."""
    if isinstance(condition, AllOf):
        for part in condition.conditions:
            yield from conjuncts(part)
    elif condition is not None:
        yield condition


def opposite(condition: Condition) -> Condition:
    """Return the negation in a form that is nested at most one level deeper, by De Morgan's laws."""
    match condition:
        case Not(part):
            return part
        case AllOf(parts):
            return AnyOf(tuple(map(opposite, parts)))
        case AnyOf(parts):
            return AllOf(tuple(map(opposite, parts)))
        case _:
            assert_uncombined(condition)
            return Not(condition)


def without_negated_comparisons(condition: Condition) -> Condition:
    """Return the condition with each negated comparison turned into its opposite, which is false without a result."""
    match condition:
        case AllOf(parts) | AnyOf(parts):
            return type(condition)(tuple(map(without_negated_comparisons, parts)))
        case Not(AllOf() | AnyOf() | Not() as part):
            return without_negated_comparisons(opposite(part))
        case Not(ResultCompare() as test) if alarm_phase_of(condition) is None:
            return replace(test, comparison=OPPOSITES[test.comparison])
        case _:
            assert_uncombined(condition)
            return condition


def join_all(conditions: Iterable[Condition]) -> Condition:
    """Return the condition that all of these hold. It may exceed the state machine's limits."""
    parts = (part for condition in conditions for part in conjuncts(condition) if part != Always())
    return _join(AllOf, tuple(dict.fromkeys(parts)) or (Always(),))


def join_any(conditions: Iterable[Condition]) -> Condition:
    """Return the condition that one of these holds. It may exceed the state machine's limits."""
    return _join(AnyOf, tuple(dict.fromkeys(conditions)) or (NEVER,))


def _join(kind: type[AllOf | AnyOf], parts: tuple[Condition, ...]) -> Condition:
    while len(parts) > MAX_CHILDREN:
        parts = kind(parts[:MAX_CHILDREN]), *parts[MAX_CHILDREN:]
    return kind(parts) if len(parts) > 1 else parts[0]


def tested_phases(terms: Iterable[Condition | None]) -> tuple[set[PhaseIndex], set[PhaseIndex]]:
    """Return the phases whose results the terms test as written, and those whose test they negate."""

    def tests(condition: Condition, is_negated: bool) -> Iterator[tuple[PhaseIndex, bool]]:
        match condition:
            case AllOf(parts) | AnyOf(parts):
                for part in parts:
                    yield from tests(part, is_negated)
            case Not(part):
                yield from tests(part, not is_negated)
            case _:
                assert_uncombined(condition)
                if is_result_test(condition):
                    yield condition.phase_index, is_negated

    signed = {test for term in terms if term is not None for test in tests(term, False)}
    plain = {index for index, is_negated in signed if not is_negated}
    return plain, {index for index, is_negated in signed if is_negated}
