"""Takes conditions apart, and joins them."""

from collections.abc import Iterable, Iterator

from hourglass.workflow.conditions.trigger_conditions import (
    MAX_CHILDREN,
    AllOf,
    Always,
    AnyOf,
    Condition,
    HasResult,
    Not,
    ResultCompare,
    ResultDelivered,
)
from hourglass.workflow.identifiers import PhaseIndex

NEVER = Not(Always())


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
            return Not(condition)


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

    def tests(condition: Condition | None, is_negated: bool) -> Iterator[tuple[PhaseIndex, bool]]:
        match condition:
            case AllOf(parts) | AnyOf(parts):
                for part in parts:
                    yield from tests(part, is_negated)
            case Not(part):
                yield from tests(part, not is_negated)
            case ResultCompare(index) | ResultDelivered(index) | HasResult(index):
                yield index, is_negated

    signed = {test for term in terms for test in tests(term, False)}
    plain = {index for index, is_negated in signed if not is_negated}
    return plain, {index for index, is_negated in signed if is_negated}
