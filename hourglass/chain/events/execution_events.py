"""Finds all events of one execution in few requests, however old the execution is. See also `missing_events`."""

from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.events.missing_events import (
    ScannedBlocks,
    first_block_with_missing_events,
    phase_start_blocks,
)
from hourglass.chain.port import Chain, ExecutionView, PhaseView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, PhaseIndex

FIRST_RANGE = 100
"""Initial search range in blocks. Most phases end within this many blocks."""


async def events_of_execution(chain: Chain, execution_id: ExecutionId) -> tuple[LoggedEvent, ...]:
    """Return all events of an execution in order, or an empty tuple if it is unknown. Raises ChainError."""
    head, execution = await chain.head(), await chain.execution(execution_id)
    workflow = None if execution is None else await chain.workflow(execution.workflow_id)
    if execution is None or workflow is None:
        return ()
    indices = [PhaseIndex(index) for index in range(execution.phase_count)]
    views = await gather_or_cancel(chain.phase(execution_id, index) for index in indices)
    phases = {index: view for index, view in zip(indices, views, strict=True) if view is not None}
    found: dict[tuple[int, int], LoggedEvent] = {}
    read, size = ScannedBlocks(), RangeSize(FIRST_RANGE)

    async def look(first: BlockNumber, last: BlockNumber) -> bool:
        events = await chain.execution_events(execution_id, first, last)
        read.add(first, last)
        found.update({(logged.block, logged.log_index): logged for logged in events})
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
        events = tuple(found[position] for position in sorted(found))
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
    first, last = await chain.start_block(), (await chain.head()).number
    while first < last:
        middle = BlockNumber((first + last) // 2)
        block = await chain.block(middle)
        # Nodes prune the oldest blocks first, so treat a missing block as too old.
        if block is None or block.timestamp < time:
            first = BlockNumber(middle + 1)
        else:
            last = middle
    return first
