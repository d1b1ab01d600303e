"""Finds all events of one execution in few requests, however old it is, by comparing them with contract state."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from hourglass.chain.block_time import bisect_blocks
from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.port import Chain, ExecutionView, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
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
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, PhaseIndex

FIRST_RANGE = 100
"""Initial search range in blocks. Most phases end within this many blocks."""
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
        firsts = [first, *(span[0] for span in overlapping)]
        lasts = [last, *(span[1] for span in overlapping)]
        self.ranges = sorted([*disjoint, (min(firsts), max(lasts))])

    def next_unscanned_range(self, block: int, end: int) -> tuple[int, int] | None:
        """Return the first unread range from `block` to `end`, or None if all of those blocks were read."""
        for first, last in self.ranges:
            if first <= block <= last:
                block = last + 1
        following = [first for first, _ in self.ranges if first > block]
        return (block, min([*following, end + 1]) - 1) if block <= end else None


def phase_start_blocks(phases: Iterable[PhaseView]) -> list[BlockNumber]:
    """Return the blocks in which the phases started, in order. These blocks are certain to contain events.

    The contract records the block in which each phase's latest attempt started. Most other events are in those blocks
    or soon after, so the events of any execution can be found without scanning every block in between.
    """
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


async def events_of_execution(chain: Chain, execution_id: ExecutionId) -> tuple[LoggedEvent, ...]:
    """Return all events of an execution in order, or an empty tuple if it is unknown. Raises ChainError."""
    head = await chain.head()
    execution = await chain.execution(execution_id)
    workflow = None if execution is None else await chain.workflow(execution.workflow_id)
    if execution is None or workflow is None:
        return ()
    indices = [PhaseIndex(index) for index in range(execution.phase_count)]
    views = await gather_or_cancel(chain.phase(execution_id, index) for index in indices)
    phases = {index: view for index, view in zip(indices, views, strict=True) if view is not None}
    by_position: dict[tuple[int, int], LoggedEvent] = {}
    read = ScannedBlocks()
    size = RangeSize(FIRST_RANGE)

    async def look(first: BlockNumber, last: BlockNumber) -> bool:
        events = await chain.execution_events(execution_id, first, last)
        read.add(first, last)
        by_position.update({(logged.block, logged.log_index): logged for logged in events})
        return bool(events)

    async def read_until_found(first: int, last: int) -> None:
        async for _, is_found in read_in_ranges(look, BlockNumber(first), BlockNumber(last), size=size):
            if is_found:
                return

    start_block = await _find_start_block(chain, execution, list(phases.values()))
    await read_until_found(start_block, head.number)
    for block in phase_start_blocks(phases.values()):
        if read.next_unscanned_range(block, block) is not None:
            await look(block, block)
    while True:
        events = tuple(by_position[position] for position in sorted(by_position))
        if not events or not isinstance(events[0].event, WorkflowExecutionStarted):
            detail = f"The endpoint does not have the start events of execution 0x{execution_id.hex()}."
            raise ChainError(Reason.ENDPOINT_REFUSED, detail)
        since = first_block_with_missing_events(execution, phases, workflow.definition, events)
        gap = None if since is None else read.next_unscanned_range(since, head.number)
        if gap is None:
            return events
        await read_until_found(*gap)


async def _find_start_block(chain: Chain, execution: ExecutionView, phases: list[PhaseView]) -> BlockNumber:
    """Return the block in which the execution started, or a block shortly before it."""
    initial_blocks = [view.started_block for view in phases if view.started_at == execution.started_at]
    if any(initial_blocks):
        return min(filter(None, initial_blocks))
    # All initial phases were retried, or the execution began under a contract version without start blocks.
    return await find_block_at_time(chain, execution.started_at)


async def find_block_at_time(chain: Chain, time: ChainTime) -> BlockNumber:
    """Return the first block whose timestamp is at least `time`.

    The search starts at the state machine's deployment. If all blocks are older than `time`, the head block is
    returned.
    """
    return await bisect_blocks(chain, await chain.start_block(), (await chain.head()).number, time)
