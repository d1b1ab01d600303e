"""Determines which events of an execution are still missing by comparing them with contract state.

The contract records the block in which each phase's latest attempt started. Most other events are in those blocks or
soon after, so the events of any execution can be found without scanning every block in between.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.execution.events import (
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
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex

PHASE_END_EVENTS = (PhaseCompleted, PhaseFailed, PhaseTimedOut, PhaseSkipped)
EXECUTION_END_EVENTS = (WorkflowCompleted, WorkflowFailed, WorkflowCancelled)


@dataclass(slots=True)
class ScannedBlocks:
    """The blocks that have been read, stored as disjoint ranges."""

    ranges: list[tuple[int, int]] = field(default_factory=list)

    def add(self, first: int, last: int) -> None:
        """Mark the blocks from `first` to `last`, inclusive, as read."""
        disjoint = [span for span in self.ranges if span[1] < first - 1 or span[0] > last + 1]
        overlapping = [span for span in self.ranges if span not in disjoint]
        firsts, lasts = (
            [first, *(span[0] for span in overlapping)],
            [last, *(span[1] for span in overlapping)],
        )
        self.ranges = sorted([*disjoint, (min(firsts), max(lasts))])

    def next_unscanned_range(self, block: int, end: int) -> tuple[int, int] | None:
        """Return the first unread range from `block` to `end`, or None if all of those blocks were read."""
        for first, last in self.ranges:
            if first <= block <= last:
                block = last + 1
        following = [first for first, _ in self.ranges if first > block]
        return (block, min([*following, end + 1]) - 1) if block <= end else None


def phase_start_blocks(phases: Iterable[PhaseView]) -> list[BlockNumber]:
    """Return the blocks in which the phases started, in order. These blocks are certain to contain events."""
    return sorted({view.started_block for view in phases if view.started_block})


def first_block_with_missing_events(
    execution: ExecutionView,
    phases: Mapping[PhaseIndex, PhaseView],
    definition: WorkflowDefinition,
    events: Sequence[LoggedEvent],
) -> BlockNumber | None:
    """Return the earliest block from which an event is missing, or None if `events` is complete.

    `events` must begin with the execution's start event.
    """
    start_block = events[0].block
    known = [event.event for event in events]
    assert isinstance(known[0], WorkflowExecutionStarted)
    missing_from: list[BlockNumber] = []
    if execution.status is not ExecutionStatus.RUNNING and not any(
        isinstance(event, EXECUTION_END_EVENTS) for event in known
    ):
        missing_from.append(events[-1].block)
    for index, view in phases.items():
        phase_events = [event for event in known if getattr(event, "phase_index", None) == index]
        attempts = {
            event.attempt
            for event in phase_events
            if isinstance(event, PhaseStarted | PhaseFailed | PhaseSkipped)
        }
        if len(attempts) < view.attempt:
            missing_from.append(start_block)
        ended = any(
            isinstance(event, PHASE_END_EVENTS) and event.attempt == view.attempt for event in phase_events
        )
        if not ended and _has_ended(execution, phases, definition, index):
            missing_from.append(view.started_block or start_block)
        by_source = definition.phases[index].options.trigger_mode is TriggerMode.SOURCE
        triggered = any(isinstance(event, ConditionalTriggerActivated) for event in phase_events)
        if by_source and not triggered and view.status in (PhaseStatus.ACTIVE, PhaseStatus.COMPLETED):
            missing_from.append(start_block if view.attempt > 1 else view.started_block or start_block)
    return min(missing_from, default=None)


def _has_ended(
    execution: ExecutionView,
    phases: Mapping[PhaseIndex, PhaseView],
    definition: WorkflowDefinition,
    index: PhaseIndex,
) -> bool:
    """Return True if the contract has recorded the end of the phase.

    A phase's status alone is not enough. After the deadline, the contract reports a timeout even before a transaction
    has recorded it and emitted an event.
    """
    status = phases[index].status
    if status is not PhaseStatus.TIMED_OUT:
        return status in (PhaseStatus.COMPLETED, PhaseStatus.FAILED, PhaseStatus.SKIPPED)
    fallback = definition.phases[index].fallback
    fell_back = fallback is not None and phases[fallback].attempt > 0
    return fell_back or index in execution.resolved
