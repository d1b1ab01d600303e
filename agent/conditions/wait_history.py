"""Says whether a condition held at a past block, given when its parts changed. This module does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from agent.conditions.event_search import FoundEvents
from agent.reading.read_point import ReadBlock
from hourglass.workflow.conditions.forms import NEVER
from hourglass.workflow.conditions.trigger_conditions import (
    Always,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.identifiers import PhaseIndex


@dataclass(frozen=True, slots=True)
class WaitHistory:
    """What an operator has found out about the parts of a wait."""

    condition: Condition
    results: Sequence[tuple[PhaseIndex, bytes | None]]
    logs: FoundEvents
    returned: Mapping[CallReturnsTrue, bool]
    changed_in: Mapping[CallReturnsTrue, int] = field(default_factory=dict)
    """The block before which a view call had the other outcome. A call that is not listed counts as constant."""

    def holds_at(self, moment: ReadBlock) -> bool:
        """Return True if the condition held at this block and time."""

        def settle(leaf: Condition) -> Condition:
            match leaf:
                case TimeThreshold(when):
                    holds = when <= moment.time
                case BlockThreshold(number):
                    holds = number <= moment.block
                case ChainEvent() | ResultDelivered():
                    log = self.logs.get(leaf if isinstance(leaf, ChainEvent) else leaf.event)
                    holds = log is not None and log.block <= moment.block
                case CallReturnsTrue():
                    holds = self.returned[leaf] == (self.changed_in.get(leaf, 0) <= moment.block)
                case _:
                    return leaf
            return Always() if holds else NEVER

        return evaluate_from_results(map_leaves(self.condition, settle), self.results) is True

    @property
    def changing_blocks(self) -> set[int]:
        """The blocks in which a part other than a time changes."""
        awaited = {leaf.number for leaf in leaves_of(self.condition) if isinstance(leaf, BlockThreshold)}
        return awaited | {log.block for log in self.logs.values()} | set(self.changed_in.values())

    @property
    def changing_times(self) -> set[int]:
        """The times for which the condition waits."""
        return {leaf.timestamp for leaf in leaves_of(self.condition) if isinstance(leaf, TimeThreshold)}
