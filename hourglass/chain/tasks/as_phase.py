"""Adapts a TaskMailbox task to an IMMEDIATE phase.

This lets the code that requests, executes, signs and tallies phases also handle tasks. Only the signed message
(`digests.message_hash`) and the receiving contract differ.
"""

from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.slots import ObservationSlot, task_slot
from hourglass.chain.port import PhaseView
from hourglass.chain.tasks.open_tasks import TaskCreated
from hourglass.chain.tasks.values import TaskStatus, TaskView
from hourglass.common.keccak import keccak
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    Attempt,
    BasisPoints,
    BlockNumber,
    ChainId,
    OperatorSetId,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.phases import PhaseType

NO_WORKFLOW = WorkflowId(bytes(WORD_BYTES))
"""Placeholder workflow ID for tasks, which have no workflow. The operator's configuration selects the code to run."""
ANY_STAKE = BasisPoints(0)

_STATUS = {
    TaskStatus.NONE: (ExecutionStatus.FAILED, PhaseStatus.PENDING),
    TaskStatus.CREATED: (ExecutionStatus.RUNNING, PhaseStatus.ACTIVE),
    TaskStatus.VERIFIED: (ExecutionStatus.COMPLETED, PhaseStatus.COMPLETED),
    TaskStatus.EXPIRED: (ExecutionStatus.FAILED, PhaseStatus.TIMED_OUT),
}


def task_signing_slot(chain_id: ChainId, mailbox: Address, task: TaskCreated) -> ObservationSlot:
    """Return the slot in which operators sign the task's result."""
    return task_slot(chain_id, mailbox, task.task_hash)


def as_phase_started(task: TaskCreated) -> PhaseStarted:
    """Convert a `TaskCreated` event to the equivalent `PhaseStarted` event."""
    return PhaseStarted(
        execution_id=task.task_hash,
        phase_index=PhaseIndex(0),
        attempt=Attempt(0),
        operator_set=task.operator_set,
        reference_timestamp=task.reference_timestamp,
        deadline=task.deadline,
        inputs_hash=inputs_hash(task.payload, ()),
    )


def task_to_phase_definition(task: TaskView) -> PhaseDefinition:
    """Return the phase definition that corresponds to the task."""
    return build_task_phase_definition(task.operator_set, task.deadline - task.created_at, task.threshold)


def build_task_phase_definition(
    operator_set: OperatorSetId, timeout_s: int, threshold: BasisPoints | None = None
) -> PhaseDefinition:
    """Build a task's phase definition. If `threshold` is None, any amount of stake is enough."""
    return PhaseDefinition(
        name="task",
        phase_type=PhaseType.IMMEDIATE,
        timeout_s=timeout_s,
        dependencies=(),
        trigger_condition=b"",
        operator_set_id=operator_set.number,
        metadata=b"",
        required_stake=0,
        consensus_threshold=ANY_STAKE if threshold is None else threshold,
    )


def task_to_phase_view(task: TaskView) -> PhaseView:
    """Convert a task's state to a `PhaseView`. It lists no aggregators, because tasks have no proposals."""
    execution_status, status = _STATUS[task.status]
    return PhaseView(
        as_of=task.as_of,
        execution_status=execution_status,
        workflow_id=NO_WORKFLOW,
        definition_hash=bytes(WORD_BYTES),
        phase_type=PhaseType.IMMEDIATE,
        status=status,
        attempt=Attempt(0),
        operator_set=task.operator_set,
        consensus_threshold=ANY_STAKE if task.threshold is None else task.threshold,
        reference_timestamp=task.reference_timestamp,
        started_at=task.created_at,
        deadline=task.deadline,
        block=task.block,
        started_block=BlockNumber(0),
        inputs_hash=inputs_hash(task.payload, ()),
        result=task.result,
        result_hash=bytes(keccak(task.result)) if task.status is TaskStatus.VERIFIED else bytes(WORD_BYTES),
        aggregators=(),
    )
