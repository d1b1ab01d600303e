"""Decides which occurrences are skipped without a transaction.

`TimedSchedule.start` records a skip at the owner's expense, because the contract cannot tell later when the previous
execution ended. A node can read that from the logs, so it leaves the occurrence alone, and the next start drops it.
Anyone may still start such an occurrence once the execution has ended. That is safe: executions never overlap, and
each occurrence starts at most once.
"""

from functools import partial

from hourglass.chain.block_time import first_block_since, require_block
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.port import Chain, ExecutionView
from hourglass.workflow.events import WorkflowCancelled, WorkflowCompleted
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.schedules import Overlap, Schedule


def skips_for_free(schedule: Schedule) -> bool:
    """Return True if the schedule needs no record of its skips. With `catch_up`, they would all be started later."""
    return schedule.overlap is Overlap.SKIP and not schedule.catch_up_s


async def was_running_at(chain: Chain, execution_id: ExecutionId, at: int) -> bool:
    """Return True if the execution was running in the first block from time `at` on. Raises ChainError.

    An execution that is past a deadline or has failed does not count, because it may have been overdue at that time.
    """
    execution = await chain.execution(execution_id)
    if execution is None or execution.started_at > at or execution.status is ExecutionStatus.FAILED:
        return False
    if execution.status is ExecutionStatus.RUNNING:
        return not await _is_overdue(chain, execution)
    head = await chain.head()
    if (await require_block(chain, head.number - 1)).timestamp < at:
        return False
    first = BlockNumber(await first_block_since(chain, head, at, await chain.start_block()) + 1)
    read = partial(chain.execution_events, execution_id)
    async for _, events in read_in_ranges(read, first, head.number, size=sparse_search_range_size()):
        if any(isinstance(logged.event, WorkflowCompleted | WorkflowCancelled) for logged in events):
            return True
    return False


async def _is_overdue(chain: Chain, execution: ExecutionView) -> bool:
    for index in map(PhaseIndex, range(execution.phase_count)):
        view = None if index in execution.resolved else await chain.phase(execution.execution_id, index)
        if view is not None and view.status is PhaseStatus.TIMED_OUT:
            return True
    return False
