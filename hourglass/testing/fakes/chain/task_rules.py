"""Rules of the fake TaskMailbox, with the same check order and errors as the real contract. No I/O."""

from dataclasses import replace
from typing import NamedTuple

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.digests import task_message_hash
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.calls import SubmitTaskResult
from hourglass.chain.port import Block
from hourglass.chain.tasks.open_tasks import TaskCreated, TaskVerified
from hourglass.chain.tasks.values import TaskHash, TaskStatus, TaskView
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.rules import (
    ContractState,
    StateMachineSettings,
    StoredTask,
    latest_table,
    revert_error,
    verified_weights,
)
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, BasisPoints, ChainTime, OperatorSetId

MAILBOX = Address(b"\x7a" * ADDRESS_BYTES)


class TaskTerms(NamedTuple):
    """The parameters of a new TaskMailbox task."""

    operator_set: OperatorSetId
    payload: bytes
    sla_s: int
    """Seconds from the task's creation until its deadline."""
    threshold: BasisPoints | None
    """The share of stake that must sign. None accepts any valid certificate."""


def apply_create_task(
    state: ContractState, settings: StateMachineSettings, block: Block, terms: TaskTerms
) -> tuple[ContractState, TaskHash]:
    """Create a task, and return the new state and the task hash.

    Raises RevertedError if the payload is empty, or if no operator table stays fresh until the deadline.
    """
    operator_set, payload, sla_s, threshold = terms
    if not payload:
        raise revert_error("PayloadIsEmpty")
    table = latest_table(state, operator_set, 0)
    if table.max_staleness_s and block.timestamp + sla_s > table.reference_timestamp + table.max_staleness_s:
        raise revert_error("CertificateStale")
    # The hash only has to be unique. It need not match EigenLayer's, because nothing recomputes it.
    number = len(state.tasks).to_bytes(8, "big")
    task_hash = TaskHash(
        keccak(b"task" + number + settings.chain_id.to_bytes(8, "big") + operator_set.key + payload)
    )
    task = TaskCreated(
        settings.admin,
        task_hash,
        operator_set,
        table.reference_timestamp,
        settings.admin,
        0,
        ChainTime(block.timestamp + sla_s),
        payload,
    )
    record = StoredTask(task, block.number, block.timestamp, threshold)
    return replace(state, tasks={**state.tasks, task_hash: record}), task_hash


def apply_submit_result(
    state: ContractState,
    settings: StateMachineSettings,
    block: Block,
    sender: Address,
    call: SubmitTaskResult,
) -> ContractState:
    """The state after `submitResult`. Raises RevertedError where the mailbox reverts."""
    record = state.tasks.get(call.task_hash)
    status = TaskStatus.NONE if record is None else record.status_at(block.timestamp)
    if record is None or status is not TaskStatus.CREATED:
        raise revert_error("InvalidTaskStatus", TaskStatus.CREATED, status)
    if block.timestamp <= record.created_at:
        raise revert_error("TimestampAtCreation")
    task = record.created
    certificate = call.certificate
    if certificate.reference_timestamp != task.reference_timestamp:
        raise revert_error("InvalidReferenceTimestamp")
    if certificate.message_hash != task_message_hash(call.task_hash, call.result):
        raise revert_error("InvalidMessageHash")
    empty = (
        certificate.signature.is_identity
        if isinstance(certificate, Certificate)
        else not certificate.signatures
    )
    if empty:
        raise revert_error("EmptyCertificateSignature")
    signed, total = verified_weights(state, task.operator_set, certificate, block.timestamp, settings.backend)
    if record.threshold is not None and signed[0] < total[0] * record.threshold // FULL_BASIS_POINTS:
        raise revert_error("ThresholdNotMet")
    verified = TaskVerified(sender, call.task_hash, task.operator_set, certificate.encode(), call.result)
    done = replace(record, verified=verified, verified_in=block.number)
    return replace(state, tasks={**state.tasks, call.task_hash: done})


def task_view(state: ContractState, block: Block, task_hash: TaskHash) -> TaskView | None:
    """The task as of a block; None for an unknown hash."""
    record = state.tasks.get(task_hash)
    if record is None:
        return None
    task = record.created
    (table,) = [
        table
        for table in state.tables[task.operator_set]
        if table.reference_timestamp == task.reference_timestamp
    ]
    return TaskView(
        as_of=block.timestamp,
        block=block.number,
        task_hash=task_hash,
        status=record.status_at(block.timestamp),
        created_at=record.created_at,
        deadline=task.deadline,
        operator_set=task.operator_set,
        reference_timestamp=task.reference_timestamp,
        payload=task.payload,
        result=b"" if record.verified is None else record.verified.result,
        curve=table.curve,
        threshold=record.threshold,
    )
