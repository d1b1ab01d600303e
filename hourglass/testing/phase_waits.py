"""Waits for a phase's status on the fake chain."""

import asyncio

from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.memory_nodes import POLL_S
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex

FINAL_STATUSES = (PhaseStatus.COMPLETED, PhaseStatus.SKIPPED)
"""The statuses that a phase never leaves. TIMED_OUT is not among them, because the phase may be retried."""


def parse_status(status: PhaseStatus | str) -> PhaseStatus:
    """Return the status with this name. Raises ValueError for an unknown name."""
    if isinstance(status, PhaseStatus):
        return status
    if status.upper() not in PhaseStatus.__members__:
        raise ValueError(f"{status!r} is not a phase status: use one of {', '.join(PhaseStatus.__members__)}")
    return PhaseStatus[status.upper()]


async def wait_for_status(
    ledger: Ledger, execution: ExecutionId, phase: PhaseIndex, status: PhaseStatus
) -> bool:
    """Wait until the phase has this status in some block, and return True. Return False if the phase can no longer
    reach the status.
    """
    number = 0
    while True:
        # A reorg can shorten the chain.
        number = min(number, ledger.head.number + 1)
        while (block := ledger.get_block(number)) is not None:
            number += 1
            if (state := block.state.executions.get(execution)) is None:
                continue
            current = state.phase(phase).status
            if status in (current, state.status_of(phase, block.header.timestamp)):
                return True
            if current in FINAL_STATUSES or state.status is not ExecutionStatus.RUNNING:
                return False
        await asyncio.sleep(POLL_S)
