"""Boolean formulas over integer variables, as reduced and ordered decision diagrams.

Equivalent formulas are the same object, so `is` decides equivalence, and `is FALSE` that a formula cannot hold.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache, reduce
from operator import and_, or_
from typing import NamedTuple
from weakref import WeakValueDictionary

from hourglass.errors import DefinitionError

CACHE_SIZE = 2**15
MAX_NODES = 200_000
"""Some formulas need exponentially many nodes. This many take a few seconds."""


class Variable(NamedTuple):
    """An integer from `low` to `high`. Variables are ordered by their fields."""

    phase: int
    name: str
    low: int = 0
    high: int = 1


@dataclass(frozen=True, eq=False, slots=True, weakref_slot=True)
class Formula:
    """A constant, or a choice among formulas by the interval in which a variable lies."""

    variable: Variable
    bounds: tuple[int, ...]
    """The lowest value of each interval but the first."""
    branches: tuple[Formula, ...]
    share: float
    """A rough measure of how often the formula holds, from 0 to 1, for heuristics."""

    def __and__(self, other: Formula) -> Formula:
        return _choose(self, other, FALSE)

    def __or__(self, other: Formula) -> Formula:
        return _choose(self, TRUE, other)

    def __invert__(self) -> Formula:
        return _choose(self, FALSE, TRUE)

    def implies(self, other: Formula) -> bool:
        """Return True if `other` holds wherever this formula does."""
        return _choose(self, other, TRUE) is TRUE

    def holds_at(self, point: Mapping[Variable, int]) -> bool:
        """Evaluate the formula. A variable that the point lacks has its lowest value."""
        node = self
        while node.branches:
            node = node.branches[bisect_right(node.bounds, point.get(node.variable, node.variable.low))]
        return node is TRUE

    def find_point(self) -> dict[Variable, int]:
        """Return values at which the formula holds. It must not be FALSE."""
        point = {}
        node = self
        while node.branches:
            intervals = zip((node.variable.low, *node.bounds), node.branches, strict=True)
            point[node.variable], following = next(
                interval for interval in intervals if interval[1] is not FALSE
            )
            node = following
        return point

    def walk(self) -> Iterator[Formula]:
        """Yield each choice in the formula once."""
        pending = [self]
        seen = {TRUE, FALSE}
        while pending:
            if (node := pending.pop()) not in seen:
                seen.add(node)
                pending += node.branches
                yield node


_LAST = Variable(2**32, "")
FALSE = Formula(_LAST, (), (), 0.0)
TRUE = Formula(_LAST, (), (), 1.0)
_nodes = WeakValueDictionary[tuple[Variable, tuple[int, ...], tuple[Formula, ...]], Formula]()


def within(variable: Variable, low: int, high: int) -> Formula:
    """Return the formula that the variable is from `low` to `high`."""
    low = max(low, variable.low)
    high = min(high, variable.high)
    if low > high:
        return FALSE
    intervals = [(variable.low, FALSE)] * (low > variable.low) + [(low, TRUE)]
    return _node(variable, intervals + [(high + 1, FALSE)] * (high < variable.high))


def all_hold(formulas: Iterable[Formula]) -> Formula:
    """Return the conjunction of the formulas."""
    return reduce(and_, formulas, TRUE)


def any_holds(formulas: Iterable[Formula]) -> Formula:
    """Return the disjunction of the formulas."""
    return reduce(or_, formulas, FALSE)


def _choose(test: Formula, if_true: Formula, if_false: Formula) -> Formula:
    if test is TRUE or if_true is if_false:
        return if_true
    if test is FALSE:
        return if_false
    return test if if_true is TRUE and if_false is FALSE else _split(test, if_true, if_false)


@lru_cache(CACHE_SIZE)
def _split(*parts: Formula) -> Formula:
    variable = min(part.variable for part in parts)
    lows = sorted({variable.low}.union(*(part.bounds for part in parts if part.variable == variable)))

    def restrict(part: Formula, low: int) -> Formula:
        return part.branches[bisect_right(part.bounds, low)] if part.variable == variable else part

    return _node(variable, [(low, _choose(*(restrict(part, low) for part in parts))) for low in lows])


def _node(variable: Variable, intervals: list[tuple[int, Formula]]) -> Formula:
    kept = [
        interval for at, interval in enumerate(intervals) if not at or interval[1] is not intervals[at - 1][1]
    ]
    if len(kept) == 1:
        return kept[0][1]
    lows, branches = zip(*kept, strict=True)
    if (known := _nodes.get(key := (variable, lows[1:], branches))) is not None:
        return known
    if len(_nodes) >= MAX_NODES:
        _split.cache_clear()
        raise DefinitionError(
            "the workflow's conditions are too entangled to check: compute some of them in phases that return a bool."
        )
    share = sum(branch.share for branch in branches) / len(branches)
    return _nodes.setdefault(key, Formula(*key, share))
