"""Plain tasks as an aggregator's work: `TaskMailbox`'s events, folded into the tasks that still take a result."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from aggregator.attempt.terms import AttemptTerms
from aggregator.leader_rotation import Turns
from aggregator.session_driver import SendCall
from aggregator.sources.port import OpenWork
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.block_time import REWIND
from hourglass.chain.calls import Call, Receipt, SubmitTaskResult
from hourglass.chain.past_events import Earlier
from hourglass.chain.port import Chain
from hourglass.chain.tasks.as_phase import definition_of, slot_of, started_by
from hourglass.chain.tasks.open_tasks import TaskBook
from hourglass.chain.tasks.port import LoggedTaskEvent, TaskMailbox
from hourglass.chain.tasks.values import TaskStatus
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime


@dataclass(slots=True)
class TaskSource:
    """A `WorkSource`. `avss`: whose tasks it serves."""

    chain: Chain
    mailbox: TaskMailbox
    turns: Turns
    avss: frozenset[Address]
    book: TaskBook = field(default_factory=TaskBook)

    @property
    def name(self) -> str:
        """What logs call it."""
        return "tasks"

    async def begin(self, first: BlockNumber) -> None:
        """What is worked already is not let go until its creation has been read again."""
        before, self.book = self.book.unanswered, TaskBook(is_whole=False)
        for task in before:
            try:
                view = await self.mailbox.task(task.task_hash)
            except ChainError:
                continue  # The events tell as well, later.
            if view is not None and view.status is TaskStatus.CREATED:
                self.book.add_earlier([(BlockNumber(0), task)])

    def add(self, logged: Any) -> None:
        """Fold one event, if it is about an AVS that is served: the mailbox is everybody's."""
        if self._is_served(logged):
            self.book.rewind_blocks = REWIND.blocks(self.turns.pace.block_s)
            self.book.add(logged.block, logged.event)

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """Fold what happened before all that is known."""
        served = [(one.block, one.event) for one in earlier.events if self._is_served(one)]
        self.book.add_earlier(served, is_last=earlier.is_old)

    def _is_served(self, logged: Any) -> bool:
        return isinstance(logged, LoggedTaskEvent) and logged.event.operator_set.avs in self.avss

    def rewind(self, first_removed: BlockNumber) -> None:
        """After a reorg."""
        self.book.rewind(first_removed)

    def open_work(self, chain_time: ChainTime) -> Iterable[OpenWork]:
        """Every task that takes a result. The mailbox says nothing when one expires: the clock does."""
        mailbox = self.mailbox
        return (
            OpenWork(slot_of(mailbox.chain_id, mailbox.address, task), started_by(task))
            for task in self.book.open_tasks(chain_time)
        )

    def is_pending(self, slot: ObservationSlot) -> bool:
        """Never: a task waits for nothing."""
        return False

    def may_wait(self, work: OpenWork) -> bool:
        """Always: a task has no ticks."""
        return True

    async def read_terms(self, work: OpenWork) -> AttemptTerms:
        """The task as the mailbox holds it."""
        started = work.started
        if not self.turns.listed:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "It has not told yet whom it lists as aggregators.")
        table = await self.chain.operator_table(started.operator_set, started.reference_timestamp)
        # Last, as it is for this task alone: see `PhaseSource`.
        task = await self.mailbox.task(work.slot.execution_id)
        if task is None:
            raise ChainError(Reason.TASK_UNKNOWN, "The endpoint does not hold this task any more.")
        return AttemptTerms(
            me=self.turns.me,
            slot=work.slot,
            started=work.started,
            started_at=task.created_at,
            phase=definition_of(task),
            payload=task.payload,
            dependency_results=(),
            trigger_data=None,
            table=table,
            aggregators=self.turns.listed,
        )

    def why_no_session(self, slot: ObservationSlot) -> Reason:
        """Why no session takes an answer for this slot."""
        if slot.chain_id != self.mailbox.chain_id:
            return Reason.WRONG_CHAIN
        if slot.state_machine != self.mailbox.address:
            return Reason.WRONG_CONTRACT
        return Reason.PHASE_NOT_OPEN if self.book.known(slot.execution_id) else Reason.TASK_UNKNOWN


@dataclass(frozen=True, slots=True)
class TaskResultSender:
    """Stands before an account's `send_call`."""

    mailbox: TaskMailbox
    send_call: SendCall

    async def send(self, call: Call) -> Receipt:
        """The receipt of the submission itself. Raises ChainError."""
        if not isinstance(call, SubmitTaskResult) or not isinstance(call.certificate, Certificate):
            return await self.send_call(call)
        certificate, absent = call.certificate, call.certificate.absent
        stored = await self._stored(call, certificate) if absent else absent
        try:
            return await self.send_call(replace(call, certificate=certificate.without_proofs_of(stored)))
        except ChainError as error:
            if error.reason is not Reason.TOO_MUCH_GAS or absent == stored:
                raise
        await self.send_call(await self.mailbox.storing(call.task_hash, certificate))
        return await self.send_call(replace(call, certificate=certificate.without_proofs_of(absent)))

    async def _stored(self, call: SubmitTaskResult, certificate: Certificate) -> frozenset[int]:
        """Nobody if the endpoint does not tell: all proofs are sent then, which only costs gas."""
        try:
            return await self.mailbox.stored(call.task_hash, certificate)
        except ChainError:
            return frozenset()
