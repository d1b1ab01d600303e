"""Value types for TaskMailbox tasks. Performs no I/O.

The types mirror EigenLayer's `ITaskMailbox`. A task is executed as an IMMEDIATE phase, defined by
`build_task_phase_definition`.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import TYPE_CHECKING

from hourglass.workflow.identifiers import (
    BasisPoints,
    BlockNumber,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    ReferenceTimestamp,
)

if TYPE_CHECKING:
    from hourglass.workflow.identifiers import CurveType


TaskHash = ExecutionId
"""A task's ID. In a signing slot, it takes the place of the execution ID."""
MAX_TASK_SLA_S = 7 * 24 * 3_600
"""The mailbox's maximum task lifetime: half of EigenLayer's DEALLOCATION_DELAY."""


class TaskStatus(IntEnum):
    """A task's status, numbered as in the mailbox. EXPIRED is not stored but derived from the deadline."""

    NONE = 0
    CREATED = 1
    VERIFIED = 2
    EXPIRED = 3


@dataclass(frozen=True, slots=True)
class TaskView:
    """A task's on-chain state."""

    as_of: ChainTime
    """Timestamp of the block at which the state was read."""
    block: BlockNumber
    """Number of the block at which the state was read."""
    task_hash: TaskHash
    status: TaskStatus
    created_at: ChainTime
    deadline: ChainTime
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    payload: bytes
    result: bytes
    curve: CurveType
    threshold: BasisPoints | None
    """The required share of stake, or None if the operator set requires no consensus and any positive stake is enough.
    """
