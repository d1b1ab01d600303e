"""Reads phase attempts and TaskMailbox tasks from the chain."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from hourglass.bls.signatures import default_backend
from hourglass.certificate.certification import AnyCertificate, signers_of
from hourglass.certificate.slots import phase_slot, task_slot
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.submitted_certificate import decode_verified_certificate, extract_certificate
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.port import Chain
from hourglass.chain.tasks.as_phase import (
    as_phase_started,
    build_task_phase_definition,
    task_to_phase_definition,
    task_to_phase_view,
)
from hourglass.chain.tasks.mailbox import EvmTaskMailbox
from hourglass.chain.tasks.open_tasks import TaskCreated, TaskVerified
from hourglass.chain.tasks.port import LoggedTaskEvent, TaskMailbox
from hourglass.chain.tasks.values import TaskView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.attempt import CertifiedResult, PhaseAttempt
from hourglass.records.attempt_events import AttemptEvents, PhaseInputs
from hourglass.records.event_log import EventLog
from hourglass.workflow.execution.events import LoggedEvent, PhaseTimedOut
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import (
    BlockNumber,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    Round,
    TxHash,
    WorkflowId,
)

MAX_CONCURRENT_READS = 16
"""Maximum number of concurrent reads: enough to hide network latency without flooding the RPC endpoint."""
UNREADABLE_TABLE_REASONS = frozenset({Reason.TABLE_UNAVAILABLE, Reason.TABLE_DISABLED, Reason.TABLE_MISMATCH})
"""The error reasons for an operator table that cannot be read although the chain is reachable."""
LoggedAttempt = AttemptEvents[LoggedEvent]


async def read_attempt(log: EventLog, events: LoggedAttempt) -> PhaseAttempt:
    """Build a `PhaseAttempt` from its events, with its status at the chain's current time.

    Raises ChainError, including when the operator table cannot be read.
    """
    chain = log.chain
    started = events.started
    last = events.last
    workflow = await log.workflow_of(events.execution)
    phase = workflow.definition.phases[started.phase_index]
    table = await chain.operator_table(started.operator_set, started.reference_timestamp)
    slot = phase_slot(chain.chain_id, chain.state_machine, started)
    certified = reported_at = None
    if last is not None and events.completion_event is not None:
        completed = events.completion_event
        certified = CertifiedResult(completed.round, completed.result, await log.block_timestamp(last.block))
    elif last is not None and isinstance(last.event, PhaseTimedOut):
        reported_at = await log.block_timestamp(last.block)
    return PhaseAttempt(
        slot,
        phase,
        table,
        events.inputs(phase),
        await log.block_timestamp(events.first.block),
        started.deadline,
        events.execution.status_of(started.phase_index, log.now),
        log.now,
        started.waiting,
        reported_at,
        certified,
    )


class CalldataSource(Chain, Protocol):
    """A chain client that can fetch the calldata of past transactions."""

    async def calldata_of(self, tx_hash: TxHash) -> bytes | None:
        """Return the transaction's calldata, or None if the transaction is unknown."""
        ...


async def read_certificate(
    chain: CalldataSource, attempt: PhaseAttempt, events: LoggedAttempt
) -> AnyCertificate | None:
    """Extract the attempt's certificate from calldata. Return None if there is no result or no certificate is found."""
    completed = events.completion_event
    last = events.last
    data = None if completed is None or last is None else await chain.calldata_of(last.tx_hash)
    if completed is None or data is None:
        return None
    signed_hash = attempt.message_hash(completed.round, completed.result)
    return extract_certificate(data, completed, signed_hash, attempt.table, default_backend())


def find_timed_out_attempts(
    log: EventLog, executions: Collection[ExecutionId] | None, since: ChainTime = ChainTime(0)
) -> list[LoggedAttempt]:
    """Return the timed-out attempts with a deadline at or after `since`, optionally only for the given executions."""
    return [
        attempt
        for attempt in log.attempts()
        if attempt.is_timed_out(log.now)
        and attempt.started.deadline >= since
        and (executions is None or attempt.started.execution_id in executions)
    ]


async def latest_attempts(log: EventLog, attempts: Sequence[LoggedAttempt], limit: int) -> list[PhaseAttempt]:
    """Build the last `limit` of the given attempts, latest first. Raises ChainError."""
    return [await read_attempt(log, events) for events in reversed(attempts[-limit:])]


async def read_phase_attempts(
    log: EventLog, execution_id: ExecutionId, index: PhaseIndex
) -> list[PhaseAttempt]:
    """Return every attempt at one phase of an execution, in order. Raises ChainError."""
    phase_attempts = [
        events
        for events in log.for_executions({execution_id}).attempts()
        if events.started.phase_index == index
    ]
    return [await read_attempt(log, events) for events in phase_attempts]


async def task_attempt(chain: Chain, mailbox: TaskMailbox, task: TaskView) -> PhaseAttempt:
    """Represent a TaskMailbox task as a `PhaseAttempt`. Raises ChainError."""
    view = task_to_phase_view(task)
    return PhaseAttempt(
        task_slot(chain.chain_id, mailbox.address, task.task_hash),
        task_to_phase_definition(task),
        await chain.operator_table(task.operator_set, task.reference_timestamp),
        PhaseInputs(view.inputs_hash, task.payload),
        view.started_at,
        task.deadline,
        view.status,
        view.as_of,
    )


# ── Attempts that are over, with their certificates ───────────────────────────────────────────────────


@dataclass(slots=True)
class EndedAttemptReader:
    """Reads the ended attempts that count for scoring: those in which every table member was expected to respond."""

    chain: EvmChain
    log: EventLog
    since: ChainTime
    """The start of the scoring period. Attempts that ended before this time are skipped."""
    unreadable: Counter[tuple[OperatorSetId, Reason]] = field(default_factory=Counter)
    """Counts of the attempts that were skipped because their operator table could not be read.

    Such attempts are skipped so that one faulty AVS does not prevent the others from being scored.
    """

    async def phases(self, workflow_ids: Collection[WorkflowId] | None) -> list[PhaseAttempt]:
        """Return the ended attempts of the given workflows, or of all workflows if None. Raises ChainError."""
        return await self._read_concurrently(
            (events.started.operator_set, partial(self._read_phase, events))
            for events in self.log.attempts()
            if (events.completion_event is not None or events.is_timed_out(self.log.now))
            and events.started.deadline >= self.since
            and (workflow_ids is None or events.execution.workflow_id in workflow_ids)
        )

    async def _read_phase(self, events: LoggedAttempt) -> PhaseAttempt | None:
        """Read one ended attempt, or return None if the attempt does not count for scoring.

        An attempt that completed before `since` does not count. An attempt without a result does not count if its
        phase's condition may never have been met.
        """
        completed = events.completion_event
        last = events.last
        if completed is None or last is None:
            attempt = await read_attempt(self.log, events)
            return None if attempt.plan.gated and not attempt.is_condition_met else attempt
        if await self.log.block_timestamp(last.block) < self.since:
            return None
        attempt = await read_attempt(self.log, events)
        return _add_signers(attempt, await read_certificate(self.chain, attempt, events))

    async def read_task_attempts(self, mailbox: EvmTaskMailbox) -> list[PhaseAttempt]:
        """Return the TaskMailbox tasks that were verified or have expired. Raises ChainError."""
        head = await mailbox.head()
        first = await mailbox.start_block()
        events: list[LoggedTaskEvent] = []
        async for _, batch in read_in_ranges(mailbox.events, first, head.number):
            events += batch
        answers = {
            logged.event.task_hash: (logged.block, logged.event)
            for logged in events
            if isinstance(logged.event, TaskVerified)
        }
        read = await self._read_concurrently(
            (
                logged.event.operator_set,
                partial(self._read_task, mailbox, logged.block, logged.event, answer, head.timestamp),
            )
            for logged in events
            if isinstance(logged.event, TaskCreated)
            and ((answer := answers.get(logged.event.task_hash)) or logged.event.deadline < head.timestamp)
        )
        return [attempt for attempt in read if attempt.ended_at >= self.since]

    async def _read_task(
        self,
        mailbox: EvmTaskMailbox,
        block: BlockNumber,
        task: TaskCreated,
        answer: tuple[BlockNumber, TaskVerified] | None,
        now: ChainTime,
    ) -> PhaseAttempt:
        started_at = await self.log.block_timestamp(block)
        expired = PhaseAttempt(
            task_slot(self.chain.chain_id, mailbox.address, task.task_hash),
            # The events do not include the threshold, and scores do not depend on it.
            build_task_phase_definition(task.operator_set, task.deadline - started_at),
            await self.chain.operator_table(task.operator_set, task.reference_timestamp),
            PhaseInputs(as_phase_started(task).inputs_hash, task.payload),
            started_at,
            task.deadline,
            PhaseStatus.TIMED_OUT,
            now,
        )
        if answer is None:
            return expired
        mined, event = answer
        certified = CertifiedResult(Round(0), event.result, await self.log.block_timestamp(mined))
        signed_hash = expired.message_hash(Round(0), event.result)
        certificate = decode_verified_certificate(
            event.certificate, signed_hash, expired.table, default_backend()
        )
        return _add_signers(replace(expired, status=PhaseStatus.COMPLETED, certified=certified), certificate)

    async def _read_concurrently(
        self, reads: Iterable[tuple[OperatorSetId, Callable[[], Awaitable[PhaseAttempt | None]]]]
    ) -> list[PhaseAttempt]:
        """Read the attempts concurrently, skipping those whose operator table cannot be read."""
        semaphore = asyncio.Semaphore(MAX_CONCURRENT_READS)

        async def read_one(
            operator_set: OperatorSetId, read: Callable[[], Awaitable[PhaseAttempt | None]]
        ) -> PhaseAttempt | None:
            try:
                async with semaphore:
                    return await read()
            except ChainError as error:
                if error.reason not in UNREADABLE_TABLE_REASONS:
                    raise
                self.unreadable[operator_set, error.reason] += 1
                return None

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(read_one(*arguments)) for arguments in reads]
        return [result for task in tasks if (result := task.result()) is not None]


def _add_signers(attempt: PhaseAttempt, certificate: AnyCertificate | None) -> PhaseAttempt:
    assert attempt.certified is not None, "the attempt has a result"
    signers = None if certificate is None else signers_of(certificate, attempt.table)
    return replace(attempt, certified=replace(attempt.certified, signers=signers))
