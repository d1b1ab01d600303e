"""Determines which events of an execution are still missing by comparing them with contract state.

The contract records the block in which each phase's latest attempt started. Most other events are in those blocks or
soon after, so the events of any execution can be found without scanning every block in between.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.events import (
    ConditionalTriggerActivated,
    LoggedEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex

ENDS = (PhaseCompleted, PhaseFailed, PhaseTimedOut, PhaseSkipped)
OVER = (WorkflowCompleted, WorkflowFailed, WorkflowCancelled)


@dataclass(slots=True)
class ReadBlocks:
    """The blocks that have been read, stored as disjoint ranges."""

    ranges: list[tuple[int, int]] = field(default_factory=list)

    def add(self, first: int, last: int) -> None:
        """Mark the blocks from `first` to `last`, inclusive, as read."""
        apart = [one for one in self.ranges if one[1] < first - 1 or one[0] > last + 1]
        joined = [one for one in self.ranges if one not in apart]
        firsts, lasts = [first, *(one[0] for one in joined)], [last, *(one[1] for one in joined)]
        self.ranges = sorted([*apart, (min(firsts), max(lasts))])

    def next_gap(self, block: int, end: int) -> tuple[int, int] | None:
        """Return the first unread range from `block` to `end`, or None if all of those blocks were read."""
        for first, last in self.ranges:
            if first <= block <= last:
                block = last + 1
        following = [first for first, _ in self.ranges if first > block]
        return (block, min([*following, end + 1]) - 1) if block <= end else None


def starts(phases: Iterable[PhaseView]) -> list[BlockNumber]:
    """Return the blocks in which the phases started, in order. These blocks are certain to contain events."""
    return sorted({one.started_block for one in phases if one.started_block})


def missing_since(
    execution: ExecutionView,
    phases: Mapping[PhaseIndex, PhaseView],
    definition: WorkflowDefinition,
    events: Sequence[LoggedEvent],
) -> BlockNumber | None:
    """Return the earliest block from which an event is missing, or None if `events` is complete.

    `events` must begin with the execution's start event.
    """
    begun = events[0].block
    known = [one.event for one in events]
    assert isinstance(known[0], WorkflowExecutionStarted)
    told: list[BlockNumber] = []
    if execution.status is not ExecutionStatus.RUNNING and not any(isinstance(one, OVER) for one in known):
        told.append(events[-1].block)
    for index, view in phases.items():
        mine = [one for one in known if getattr(one, "phase_index", None) == index]
        attempts = {one.attempt for one in mine if isinstance(one, PhaseStarted | PhaseFailed | PhaseSkipped)}
        if len(attempts) < view.attempt:
            told.append(begun)
        ended = any(isinstance(one, ENDS) and one.attempt == view.attempt for one in mine)
        if not ended and _has_ended(execution, phases, definition, index):
            told.append(view.started_block or begun)
        by_source = definition.phases[index].options.trigger_mode is TriggerMode.SOURCE
        triggered = any(isinstance(one, ConditionalTriggerActivated) for one in mine)
        if by_source and not triggered and view.status in (PhaseStatus.ACTIVE, PhaseStatus.COMPLETED):
            told.append(begun if view.attempt > 1 else view.started_block or begun)
    return min(told, default=None)


def _has_ended(
    execution: ExecutionView,
    phases: Mapping[PhaseIndex, PhaseView],
    definition: WorkflowDefinition,
    index: PhaseIndex,
) -> bool:
    """Return True if the contract has recorded the end of the phase.

    A phase past its deadline reads as timed out before any transaction records the timeout and emits an event.
    """
    status = phases[index].status
    if status is not PhaseStatus.TIMED_OUT:
        return status in (PhaseStatus.COMPLETED, PhaseStatus.FAILED, PhaseStatus.SKIPPED)
    fallback = definition.phases[index].fallback
    fell_back = fallback is not None and phases[fallback].attempt > 0
    return fell_back or index in execution.resolved
