"""Says whether a condition held at a past block, given what is known about its parts. This module does no I/O.

Logs and headers date events, times and deliveries on the source chain. A view call is known only at a block at which it
was made. A condition has held only at a moment at which it is true whatever its unknown parts were.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import assert_never

from agent.conditions.event_search import FoundEvents
from agent.reading.read_point import ReadBlock
from hourglass.workflow.conditions.forms import NEVER
from hourglass.workflow.conditions.lapsing import Results
from hourglass.workflow.conditions.leaf_kinds import LeafInput, Threshold, input_of, is_logged, is_threshold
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
    Leaf,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results

UNKNOWN = TimeThreshold(1)
"""Stands for a part whose outcome is not known. Results do not decide it."""


@dataclass(frozen=True, slots=True)
class WaitHistory:
    """An operator's knowledge of the parts of a wait."""

    condition: Condition
    results: Results
    logs: FoundEvents
    seen_at: ReadBlock | None
    """The moment to which the operator's view of other chains belongs, or None if that view must not count."""
    opened_in: int
    """The window's first block. At an earlier moment, a log up to this block is unknown, so no veto is escaped."""
    returned: Mapping[int, Mapping[CallReturnsTrue, bool]] = field(default_factory=dict)
    """The outcomes of the view calls, for each block at which they were made."""

    def outcome_at(self, *moments: ReadBlock) -> bool | None:
        """Return the condition's outcome at the last of these moments, or None if it is not known.

        A dated part counts only if it is the same at all of them.
        """

        def settle(leaf: Leaf) -> Condition:
            match leaf:
                case CallReturnsTrue():
                    holds = self.returned.get(moments[-1].block, {}).get(leaf)
                case ResultDelivered(chain_id=int()):
                    holds = self._is_delivered_elsewhere(leaf, moments[-1])
                case TimeThreshold() | BlockThreshold() | ChainEvent() | ResultDelivered():
                    outcomes = {self._has_come(leaf, moment) for moment in moments}
                    holds = outcomes.pop() if len(outcomes) == 1 else None
                case (
                    Always()
                    | PriceThreshold()
                    | OracleValue()
                    | DataHash()
                    | MultiSig()
                    | ResultCompare()
                    | HasResult()
                    | DynamicCondition()
                ):
                    return leaf
                case _:
                    assert_never(leaf)
            return UNKNOWN if holds is None else Always() if holds else NEVER

        return evaluate_from_results(map_leaves(self.condition, settle), self.results)

    def _has_come(self, leaf: Threshold | ChainEvent | ResultDelivered, moment: ReadBlock) -> bool | None:
        match leaf:
            case TimeThreshold(timestamp):
                return timestamp <= moment.time
            case BlockThreshold(awaited):
                return awaited <= moment.block
            case ChainEvent() | ResultDelivered():
                number = find_block_of(leaf, self.logs)
                if number is None or number <= moment.block:
                    return number is not None
                return False if number > self.opened_in else None
            case _:
                assert_never(leaf)

    def _is_delivered_elsewhere(self, leaf: ResultDelivered, moment: ReadBlock) -> bool | None:
        """No block dates such a delivery, but one that is still missing was always missing."""
        if self.seen_at is None:
            return None
        if leaf.event not in self.logs:
            return False
        return True if moment == self.seen_at else None

    @property
    def changing_blocks(self) -> set[int]:
        """The blocks in which a dated part other than a time changes."""
        blocks = (find_block_of(leaf, self.logs) for leaf in leaves_of(self.condition) if is_threshold(leaf))
        awaited = {number for number in blocks if number is not None}
        return awaited | {log.block for log in self.logs.values()}

    @property
    def changing_times(self) -> set[int]:
        """The times for which the condition waits."""
        times = (_find_time_of(leaf) for leaf in leaves_of(self.condition) if is_threshold(leaf))
        return {time for time in times if time is not None}

    def find_awaited_logs(self, held: ReadBlock | None) -> FoundEvents:
        """Return the logs of the events that can have made the condition true at this moment, if that is known.

        An event under `not_` cannot, and neither can one whose `all_of` was false then.
        """

        def decide(part: Condition) -> bool | None:
            return self._decide(part) if held is None else replace(self, condition=part).outcome_at(held)

        parts = _list_parts(self.condition, decide, negated=False)
        events = (part for part in parts if isinstance(part, ChainEvent))
        return {event: self.logs[event] for event in events if event in self.logs}

    @property
    def first_answer_block(self) -> int | None:
        """The block of the first event or delivery that can make the condition true."""
        parts = _list_parts(self.condition, self._decide, negated=False)
        logged = (part for part in parts if is_logged(part))
        blocks = (find_block_of(part, self.logs) for part in logged)
        return min((number for number in blocks if number is not None), default=None)

    def _decide(self, part: Condition) -> bool | None:
        return evaluate_from_results(part, self.results)


def _find_time_of(threshold: Threshold) -> int | None:
    """Return an awaited time, or None for a threshold that `find_block_of` dates."""
    match threshold:
        case TimeThreshold(timestamp):
            return timestamp
        case BlockThreshold():
            return None
        case _:
            assert_never(threshold)


def find_block_of(leaf: Leaf, logs: FoundEvents) -> int | None:
    """Return an awaited block, or the block of an event or a delivery that has been found. Otherwise return None."""
    match leaf:
        case BlockThreshold(number):
            return number
        case ChainEvent() | ResultDelivered():
            log = logs.get(leaf if isinstance(leaf, ChainEvent) else leaf.event)
            return None if log is None else log.block
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | TimeThreshold()
            | ResultCompare()
            | HasResult()
            | CallReturnsTrue()
            | DynamicCondition()
        ):
            return None
        case _:
            assert_never(leaf)


def has_undated_part(condition: Condition) -> bool:
    """Return True if the condition has a view call or a delivery to another chain, which no log dates."""
    return any(input_of(leaf) in (LeafInput.VIEW_CALL, LeafInput.REMOTE_LOG) for leaf in leaves_of(condition))


def has_negated_event(condition: Condition, results: Results) -> bool:
    """Return True if an event that a search has missed could make the condition false."""
    parts = _list_parts(condition, lambda part: evaluate_from_results(part, results), negated=True)
    return any(isinstance(part, ChainEvent) for part in parts)


def _list_parts(
    condition: Condition, decide: Callable[[Condition], bool | None], negated: bool
) -> Iterator[Leaf]:
    """Yield the leaves whose coming can make the condition true, or with `negated` false, given what is decided."""
    if decide(condition) is negated:
        return
    match condition:
        case Not(part):
            yield from _list_parts(part, decide, not negated)
        case AllOf(parts) | AnyOf(parts):
            for part in parts:
                yield from _list_parts(part, decide, negated)
        case _ if not negated:
            yield condition
