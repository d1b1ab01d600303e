"""What `hourglass operator score` does about a chain that holds more than can be read."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest
from support import samples

from hourglass.certificate.certification import AnyTable
from hourglass.chain.port import Block
from hourglass.chain.tasks.open_tasks import TaskCreated
from hourglass.chain.tasks.port import LoggedTaskEvent
from hourglass.chain.tasks.values import TaskHash
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.chain import EndedAttemptReader
from hourglass.records.event_log import EventLog
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.identifiers import (
    BlockNumber,
    ChainTime,
    OperatorSetId,
    ReferenceTimestamp,
    TxHash,
    WorkflowId,
)

SOMEBODY_S = OperatorSetId(samples.MACHINE, 7)
NOW = ChainTime(samples.DEADLINE + 1)
HEAD = Block(BlockNumber(9), b"\x09" * 32, bytes(32), NOW)


class Chain:
    """Whose `SOMEBODY_S` table fails for this reason."""

    chain_id = samples.CHAIN_ID
    state_machine = samples.MACHINE

    def __init__(self, reason: Reason) -> None:
        self.reason = reason

    async def head(self) -> Block:
        return HEAD

    async def block(self, number: BlockNumber) -> Block:
        return replace(HEAD, timestamp=samples.STARTED_AT) if number < HEAD.number else HEAD

    async def workflow(self, _: WorkflowId) -> Any:
        return SimpleNamespace(definition=SimpleNamespace(phases=[samples.phase()]))

    async def operator_table(self, operator_set: OperatorSetId, _: ReferenceTimestamp) -> AnyTable:
        if operator_set == SOMEBODY_S:
            raise ChainError(self.reason, "It is not to be had.")
        return samples.TABLE


class Mailbox:
    """It is everybody's, and holds two tasks that nobody answered."""

    address = samples.MACHINE

    async def head(self) -> Block:
        return HEAD

    async def start_block(self) -> BlockNumber:
        return HEAD.number

    async def events(self, *_: BlockNumber) -> tuple[LoggedTaskEvent, ...]:
        return tuple(
            LoggedTaskEvent(HEAD.number, HEAD.hash, 0, TxHash(bytes(32)), created(operator_set, number))
            for number, operator_set in enumerate((SOMEBODY_S, samples.SET))
        )


def created(operator_set: OperatorSetId, number: int) -> TaskCreated:
    who = samples.OPERATORS[0]
    return TaskCreated(
        who, TaskHash(bytes([number]) * 32), operator_set, samples.TIMESTAMP, who, 0, samples.DEADLINE, b""
    )


def reader(reason: Reason) -> EndedAttemptReader:
    chain = cast(Any, Chain(reason))
    return EndedAttemptReader(chain, EventLog(chain, now=NOW), ChainTime(0))


@pytest.mark.parametrize(("since", "counted"), [(samples.DEADLINE, 1), (samples.DEADLINE + 1, 0)])
def test_a_phase_counts_by_its_end_however_long_ago_it_began(since: int, counted: int) -> None:
    asked = reader(Reason.TABLE_DISABLED)
    asked.since = ChainTime(since)
    began = WorkflowExecutionStarted(samples.EXECUTION, WorkflowId(bytes(32)), samples.OPERATORS[0], b"")
    events: tuple[Any, ...] = (began, samples.STARTED)
    asked.log.events = [
        LoggedEvent(BlockNumber(number), bytes(32), 0, TxHash(bytes(32)), event)
        for number, event in enumerate(events)
    ]
    assert len(asyncio.run(asked.phases(None))) == counted


@pytest.mark.parametrize("reason", [Reason.TABLE_DISABLED, Reason.TABLE_UNAVAILABLE, Reason.TABLE_MISMATCH])
def test_a_table_that_cannot_be_had_takes_no_others_score_along(reason: Reason) -> None:
    asked = reader(reason)
    found = asyncio.run(asked.read_task_attempts(cast(Any, Mailbox())))
    assert [attempt.table for attempt in found] == [samples.TABLE]
    assert asked.unreadable == {(SOMEBODY_S, reason): 1}


def test_a_chain_that_does_not_answer_leaves_nothing_out() -> None:
    with pytest.raises(ExceptionGroup):
        asyncio.run(reader(Reason.CHAIN_UNREACHABLE).read_task_attempts(cast(Any, Mailbox())))
