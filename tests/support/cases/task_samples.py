"""One TaskMailbox task, with its event, view and messages."""

from dataclasses import replace
from typing import Any

from support import samples

from agent.rules.checks import ChainSnapshot, Identity
from aggregator.attempt.terms import AttemptContext
from hourglass.chain.tasks.as_phase import (
    as_phase_started,
    task_signing_slot,
    task_to_phase_definition,
    task_to_phase_view,
)
from hourglass.chain.tasks.open_tasks import TaskCreated
from hourglass.chain.tasks.values import TaskHash, TaskStatus, TaskView
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, CurveType, Round
from messages.types import PhaseRequest

MAILBOX = Address(b"\x0a" * 20)
TASK_HASH = TaskHash(b"\x7a" * 32)
PAYLOAD = b'{"any": "JSON may be a task\'s own"}'

CREATED = TaskCreated(
    creator=samples.OPERATORS[4],
    task_hash=TASK_HASH,
    operator_set=samples.SET,
    reference_timestamp=samples.TIMESTAMP,
    refund_collector=samples.OPERATORS[4],
    avs_fee=0,
    deadline=samples.DEADLINE,
    payload=PAYLOAD,
)
OBSERVATION_SLOT = task_signing_slot(samples.CHAIN_ID, MAILBOX, CREATED)
SLOT = OBSERVATION_SLOT.in_round(Round(0))
STARTED = as_phase_started(CREATED)
ME = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE, MAILBOX)


def task(**changes: Any) -> TaskView:
    """The task as the mailbox holds it."""
    made = TaskView(
        as_of=ChainTime(samples.STARTED_AT + 1),
        block=BlockNumber(12),
        task_hash=TASK_HASH,
        status=TaskStatus.CREATED,
        created_at=samples.STARTED_AT,
        deadline=samples.DEADLINE,
        operator_set=samples.SET,
        reference_timestamp=samples.TIMESTAMP,
        payload=PAYLOAD,
        result=b"",
        curve=CurveType.BN254,
        threshold=samples.THRESHOLD,
    )
    return replace(made, **changes)


def chain_snapshot(**changes: Any) -> ChainSnapshot:
    """Return the chain snapshot that an agent reads for the task."""
    found = task(**changes)
    return ChainSnapshot(task_to_phase_view(found), samples.TABLE, task_to_phase_definition(found))


def request(**changes: Any) -> PhaseRequest:
    """Return an aggregator's request to execute the task."""
    made = PhaseRequest(
        OBSERVATION_SLOT,
        samples.SET,
        samples.TIMESTAMP,
        STARTED.inputs_hash,
        PAYLOAD,
        (),
        None,
        (),
        samples.AGGREGATORS[0].address,
    )
    return replace(made, **changes)


def attempt_context(me: Address) -> AttemptContext:
    """Return the context of an aggregator's session for the task."""
    found = task()
    return AttemptContext(
        me=me,
        slot=OBSERVATION_SLOT,
        started=STARTED,
        started_at=found.created_at,
        phase=task_to_phase_definition(found),
        payload=PAYLOAD,
        dependency_results=(),
        trigger_data=None,
        table=samples.TABLE,
        aggregators=tuple(aggregator.address for aggregator in samples.AGGREGATORS),
    )
