"""Checks that a phase's result is final enough to be reported to another chain."""

from functools import partial

from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import Chain, PhaseView
from hourglass.workflow.definition import UNTIL_FINALIZED
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex


async def last_final_block(chain: Chain, confirmations: int, head: BlockNumber) -> BlockNumber:
    """Return the highest block with the confirmations that a consumer requires, or a negative number if there is none.

    Raises:
        ChainError: If the `finalized` block is needed and cannot be read.
    """
    return (
        await chain.finalized_block_number()
        if confirmations == UNTIL_FINALIZED
        else BlockNumber(head - confirmations)
    )


async def is_completed_by_block(
    chain: Chain,
    execution_id: ExecutionId,
    phase_index: PhaseIndex,
    view: PhaseView,
    result: bytes,
    last: BlockNumber,
) -> bool:
    """Return True if the phase completed with `result` in block `last` or earlier. Raises ChainError.

    The check reads the `PhaseCompleted` event instead of the contract's state. A rollup's finalized block is thousands
    of blocks old, and most endpoints keep the state of only 128 blocks.
    """
    ranges = search_in_ranges(
        partial(chain.execution_events, execution_id),
        view.started_block,
        last,
        # `started_block` is 0 for phases that started under an older contract version.
        newest_first=not view.started_block,
    )
    async for _, events in ranges:
        for logged in events:
            if isinstance(logged.event, PhaseCompleted) and logged.event.phase_index == phase_index:
                return logged.event.result == result
    return False
