"""Decides which parts of a branch's wait may lapse, and so when its window ends. This module does no I/O.

A part *lapses* if it counts as false because it has not come within the window. To let a time, a block or a delivery
lapse would turn an outage into a decision, so the window stays open for it, however the condition is written.

If an effect depends on the wait, no delivery of any result lapses: only the author's `not_` ends the wait for it.
Otherwise a lapse costs no call or delivery, and the window stays open only while a call is owed or has not expired.

The compiler applies this rule to choose a cheaper form. Operators apply it to the condition that they evaluate.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import assert_never

from hourglass.workflow.conditions.forms import opposite
from hourglass.workflow.conditions.leaf_kinds import Threshold, is_threshold
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    assert_uncombined,
)
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.conditions.waiting import is_left_to_operators
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.streams.actions import OWED, split_terms

Results = Sequence[tuple[PhaseIndex, bytes | None]]
Lifetimes = Mapping[PhaseIndex, int]
"""The least time for which each phase's delivery is awaited, in seconds, or OWED for no limit."""


def read_lifetimes(results: Results) -> Lifetimes:
    """Return the lifetimes that the results state."""
    lifetimes = {}
    for index, result in results:
        if (terms := split_terms(result or b"")[0]) is not None:
            lifetimes[index] = terms.lifetime_s
    return lifetimes


def find_wait_lifetimes(results: Results, precedes_effect: bool) -> Lifetimes:
    """Return the lifetimes that a wait applies. Before an effect, it treats every result as owed, whatever its kind."""
    if precedes_effect:
        return {index: OWED for index, result in results if result is not None}
    return read_lifetimes(results)


def least_wait_s(part: Condition, lifetimes: Lifetimes) -> float:
    """Return the time from a wait's start in which this leaf, or negated leaf, does not lapse. It may be infinite."""
    match part:
        case TimeThreshold() | BlockThreshold():
            return inf
        case ResultDelivered(index) if index in lifetimes:
            # A call is older than a wait for it, so it has expired after this time.
            return inf if lifetimes[index] == OWED else lifetimes[index]
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | ResultCompare()
            | HasResult()
            | ChainEvent()
            | ResultDelivered()
            | CallReturnsTrue()
            | DynamicCondition()
            | AllOf()
            | AnyOf()
            | Not()
        ):
            return 0
        case _:
            assert_never(part)


def list_least_waits(condition: Condition, lifetimes: Lifetimes) -> list[float]:
    """Return `least_wait_s` for each part that results do not decide."""
    return [least_wait_s(part, lifetimes) for part in _literals(condition) if is_left_to_operators(part)]


def can_lapse(condition: Condition, lifetimes: Lifetimes) -> bool:
    """Return False if everything for which the condition waits must still come."""
    return any(least_s < inf for least_s in list_least_waits(condition, lifetimes))


def list_awaited_thresholds(condition: Condition) -> list[Threshold]:
    """Return the times and blocks that can keep a window open, unlike one under `not_`."""
    return [part for part in _literals(condition) if is_threshold(part)]


def has_negated_wait(condition: Condition) -> bool:
    """Return True if something other than a result can rule the condition out."""
    return any(isinstance(part, Not) and is_left_to_operators(part) for part in _literals(condition))


@dataclass(frozen=True, slots=True)
class WindowTerms:
    """The facts that decide the end of a wait's window. Every operator finds the same end, whenever it looks."""

    started_at: int
    timeout_s: int
    lifetimes: Lifetimes
    results: Results
    came_at: Mapping[Condition, int]
    """For each time, block, event and delivery that has come, the time of the window's first block that shows it."""

    def find_end(self, condition: Condition) -> float:
        """Return the time at which the window ends, or infinity while a part that must come is missing."""
        return max(self.started_at + self.timeout_s, self._open_until(condition))

    def _open_until(self, condition: Condition) -> float:
        match condition:
            case Not(AllOf() | AnyOf() | Not() as part):
                return self._open_until(opposite(part))
            case AllOf(parts) | AnyOf(parts):
                until = max(map(self._open_until, parts))
            case _:
                assert_uncombined(condition)
                least_s = least_wait_s(condition, self.lifetimes)
                came_at = self.came_at.get(condition, inf)
                until = min(came_at, self.started_at + least_s)
                if least_s == inf and isinstance(condition, ResultDelivered):
                    until += self.timeout_s  # The other parts may be an answer to the call.
        return min(until, self._ruled_out_at(condition))

    def _ruled_out_at(self, condition: Condition) -> float:
        """Return the time from which the condition can never hold again, or infinity."""
        if evaluate_from_results(condition, self.results) is False:
            return self.started_at
        match condition:
            case Not(AllOf() | AnyOf() | Not() as part):
                return self._ruled_out_at(opposite(part))
            case Not(leaf):
                return self.came_at.get(leaf, inf)
            case AllOf(parts):
                return min(map(self._ruled_out_at, parts))
            case AnyOf(parts):
                return max(map(self._ruled_out_at, parts))
            case _:
                assert_uncombined(condition)
                return inf


def _literals(condition: Condition) -> Iterator[Condition]:
    """Yield the condition's leaves, each under `Not` if an odd number of negations encloses it."""
    match condition:
        case Not(AllOf() | AnyOf() | Not() as part):
            yield from _literals(opposite(part))
        case AllOf(parts) | AnyOf(parts):
            for child in parts:
                yield from _literals(child)
        case _:
            assert_uncombined(condition)
            yield condition
