"""Value types for the events and state of TaskMailbox tasks.

The types mirror EigenLayer's `ITaskMailbox`. A task is executed as an IMMEDIATE phase, defined by
`build_task_phase_definition`.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import TYPE_CHECKING

from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    BlockNumber,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    ReferenceTimestamp,
)

if TYPE_CHECKING:
    from hourglass.certificate.operator_table import CurveType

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
class TaskCreated:
    """The event for a new task. The mailbox accepts a result until `deadline`."""

    creator: Address
    task_hash: TaskHash
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    refund_collector: Address
    avs_fee: int
    deadline: ChainTime
    payload: bytes


@dataclass(frozen=True, slots=True)
class TaskVerified:
    """The event emitted when the mailbox accepts a task's result."""

    aggregator: Address
    """The account that submitted the result."""
    task_hash: TaskHash
    operator_set: OperatorSetId
    certificate: bytes
    """The certificate as it was submitted, ABI-encoded."""
    result: bytes


TaskEvent = TaskCreated | TaskVerified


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
    curve: "CurveType"
    threshold: BasisPoints | None
    """The required share of stake, or None if the operator set requires no consensus and any positive stake is enough.
    """
