"""The work source for TaskMailbox tasks, which tracks open tasks from the mailbox's events."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from aggregator.attempt.terms import AttemptContext
from aggregator.leader_rotation import LeaderRotation
from aggregator.session_driver import SendCall
from aggregator.sources.port import OpenWork
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.block_time import MAX_REWIND_SPAN
from hourglass.chain.calls import Call, Receipt, SubmitTaskResult
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.port import Chain
from hourglass.chain.tasks.as_phase import as_phase_started, task_signing_slot, task_to_phase_definition
from hourglass.chain.tasks.open_tasks import TaskIndex
from hourglass.chain.tasks.port import LoggedTaskEvent, TaskMailbox
from hourglass.chain.tasks.values import TaskStatus
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime


@dataclass(slots=True)
class TaskSource:
    """The `WorkSource` for the TaskMailbox tasks of the AVSs in `avss`."""

    chain: Chain
    mailbox: TaskMailbox
    turns: LeaderRotation
    avss: frozenset[Address]
    book: TaskIndex = field(default_factory=TaskIndex)

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Clear the event history.

        Tasks that are still open in the mailbox are kept, so that their sessions continue.
        """
        before = self.book.tasks_without_result
        self.book = TaskIndex(has_full_history=False)
        for task in before:
            try:
                view = await self.mailbox.task(task.task_hash)
            except ChainError:
                continue  # The backfilled events will restore the task later.
            if view is not None and view.status is TaskStatus.CREATED:
                self.book.add_backfilled([(BlockNumber(0), task)])

    def add(self, logged: Any) -> None:
        """Apply a mailbox event. Events for AVSs that this node does not serve are ignored."""
        if self._is_served_avs(logged):
            self.book.rewind_blocks = MAX_REWIND_SPAN.to_blocks(self.turns.pace.block_s)
            self.book.add(logged.block, logged.event)

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply a batch of events that are older than all known events."""
        served = [(logged.block, logged.event) for logged in earlier.events if self._is_served_avs(logged)]
        self.book.add_backfilled(served, is_last=earlier.is_old)

    def _is_served_avs(self, logged: Any) -> bool:
        return isinstance(logged, LoggedTaskEvent) and logged.event.operator_set.avs in self.avss

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events from block `first_removed` onward after a reorg."""
        self.book.rewind(first_removed)

    def list_open_work(self, chain_time: ChainTime) -> Iterable[OpenWork]:
        """Return the tasks that still accept a result at `chain_time`."""
        mailbox = self.mailbox
        return (
            OpenWork(task_signing_slot(mailbox.chain_id, mailbox.address, task), as_phase_started(task))
            for task in self.book.open_tasks(chain_time)
        )

    def is_pending(self, slot: ObservationSlot) -> bool:
        """Return False, because a task has no dependencies."""
        return False

    def can_defer_to_leader(self, work: OpenWork) -> bool:
        """Return True, because a backup aggregator may always leave a task to the leader at first."""
        return True

    async def read_context(self, work: OpenWork) -> AttemptContext:
        """Read the task's parameters from the mailbox. Raises ChainError."""
        started = work.started
        if not self.turns.allowlist:
            raise ChainError(
                Reason.CHAIN_UNREACHABLE, "The aggregator allowlist has not been read from the chain yet."
            )
        table = await self.chain.operator_table(started.operator_set, started.reference_timestamp)
        # Make the only uncached request last, as in `PhaseSource.read_context`.
        task = await self.mailbox.task(work.slot.execution_id)
        if task is None:
            raise ChainError(Reason.TASK_UNKNOWN, "The RPC endpoint no longer has this task.")
        return AttemptContext(
            me=self.turns.me,
            slot=work.slot,
            started=work.started,
            started_at=task.created_at,
            phase=task_to_phase_definition(task),
            payload=task.payload,
            dependency_results=(),
            trigger_data=None,
            table=table,
            aggregators=self.turns.allowlist,
        )

    def missing_session_reason(self, slot: ObservationSlot) -> Reason:
        """Return the reason for rejecting a response whose slot has no session."""
        if slot.chain_id != self.mailbox.chain_id:
            return Reason.WRONG_CHAIN
        if slot.state_machine != self.mailbox.address:
            return Reason.WRONG_CONTRACT
        return Reason.PHASE_NOT_OPEN if self.book.has_task(slot.execution_id) else Reason.TASK_UNKNOWN


@dataclass(frozen=True, slots=True)
class TaskResultSender:
    """Wraps `send_call` to reduce the gas of non-signer proofs in task submissions."""

    mailbox: TaskMailbox
    send_call: SendCall

    async def send(self, call: Call) -> Receipt:
        """Send a contract call and return its receipt. Raises ChainError.

        To save gas, proofs are omitted for non-signers that the verifier has already stored. If the call still needs
        too much gas, a separate transaction first stores the other non-signers.
        """
        if not isinstance(call, SubmitTaskResult) or not isinstance(call.certificate, Certificate):
            return await self.send_call(call)
        certificate = call.certificate
        absent = call.certificate.non_signer_indices
        stored = await self._stored_non_signers(call, certificate) if absent else absent
        try:
            return await self.send_call(replace(call, certificate=certificate.without_stored_proofs(stored)))
        except ChainError as error:
            if error.reason is not Reason.TOO_MUCH_GAS or absent == stored:
                raise
        await self.send_call(await self.mailbox.build_cache_non_signers_call(call.task_hash, certificate))
        return await self.send_call(replace(call, certificate=certificate.without_stored_proofs(absent)))

    async def _stored_non_signers(self, call: SubmitTaskResult, certificate: Certificate) -> frozenset[int]:
        """Return the non-signers that the verifier has already cached.

        If the read fails, the result is empty. The certificate then includes all proofs, which only costs extra gas.
        """
        try:
            return await self.mailbox.cached_non_signers(call.task_hash, certificate)
        except ChainError:
            return frozenset()
