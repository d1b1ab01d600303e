"""Results for consumer contracts on another chain: one kind of work for each such chain.

What is owed there follows from this chain's events, as for deliveries at home, and is done in the same turns. To do it
takes a report first: operators sign what the contract `Reports` says here, and `RemoteDeliveries` takes it there.

    PhaseCompleted ─▶ owed ─▶ not delivered there? ─▶ report, signed ─▶ simulated there ─▶ sent there

Nothing at home waits for any of it: each chain has its own endpoint, account and budget, and only its own results wait.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from aggregator.leader_rotation import WorkState, insist
from hourglass.certificate.digests import expiring_report_id, report_id
from hourglass.certificate.report_expiry import MAX_RESULT_AGE_S, next_expiry
from hourglass.certificate.slots import report_slot
from hourglass.chain.past_events import Earlier
from hourglass.chain.port import Block, Chain
from hourglass.chain.watcher import HeadAdvanced
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import (
    Deliveries,
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    Refused,
)
from hourglass.extensions.delivery.contracts.reports_port import (
    LoggedNaming,
    RemoteDeliveries,
    Reports,
    is_settled,
)
from hourglass.extensions.delivery.jobs.deliveries import DeliveryWork
from hourglass.extensions.delivery.jobs.pending_results import OwedResult
from hourglass.extensions.delivery.jobs.report_signatures import CertifiedReport, ReportSignatures
from hourglass.reasons import Reason
from hourglass.workflow.definition import UNTIL_FINALIZED, Consumer
from hourglass.workflow.events import LoggedEvent
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, ExecutionId, PhaseIndex, WorkflowId
from messages.types import ReportRequest

WAITING = (WorkState.DUE, WorkState.FAILING)
FINALITY_POLL_S = 12.0
"""One Ethereum slot. Finality advances once per epoch of 32 slots."""
SETTLED_LOOKS = 2
"""What is still delivered when it is looked at again stays so: no reorg of that chain has taken it back."""


@dataclass(frozen=True, slots=True)
class ReportedDeliveries:
    """A `Deliveries` for one other chain. What it knows of executions is what the one at home knows."""

    chain: Chain
    home: Deliveries
    reports: Reports
    remote: RemoteDeliveries
    signatures: ReportSignatures

    @property
    def address(self) -> Address:
        """The contract's own address, on the other chain."""
        return self.remote.address

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedDeliveryEvent, ...]:
        """None: `Reports` tells who is named, and the contract itself what is delivered."""
        return ()

    async def events_of(self, block: Block) -> tuple[LoggedDeliveryEvent, ...]:
        """None, for the same reason."""
        return ()

    async def consumer_of(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """The consumer there that is called with the phase's results now."""
        return await self.reports.consumer_of(workflow_id, phase_index, self.remote.chain_id)

    async def executions_before(self, block: BlockNumber) -> int:
        """How many executions had started before this block."""
        return await self.home.executions_before(block)

    async def workflow_of(self, execution_id: ExecutionId) -> WorkflowId | None:
        """The workflow of the execution."""
        return await self.home.workflow_of(execution_id)

    async def number_of(self, execution_id: ExecutionId) -> int:
        """The execution's number, counted from 1."""
        return await self.home.number_of(execution_id)

    async def is_own_start(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Does the workflow's creator answer for executions that this account starts?"""
        return await self.home.is_own_start(workflow_id, initiator)

    async def prepare(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Have operators sign the report, and simulate its delivery, by what is mined. Raises ChainError."""
        execution_id, phase_index = arguments.execution_id, arguments.phase_index
        workflow = arguments.workflow_id or await self.home.workflow_of(execution_id)
        if workflow is None:
            return DeliveryRefusal(Refused.TRY_AGAIN, "the endpoint does not know the execution yet")
        if await is_settled(self.reports, self.remote, workflow, phase_index, arguments.number):
            return DeliveryRefusal(Refused.DELIVERED, "it has acted on the result")
        try:
            signed = await self.certified(arguments, sender)
        except ChainError as error:
            if error.reason is not Reason.REPORT_EXPIRED:
                raise
            return DeliveryRefusal(Refused.HOPELESS, f"{error.reason.summary} {error.detail}", error.reason)
        certificate = signed.certificate.encode()
        return await self.remote.prepare(execution_id, signed.report, certificate, sender)

    async def certified(self, arguments: DeliveryArguments, sender: Address) -> CertifiedReport:
        """Have operators sign what that chain is to be told, by its newest stake table. Raises ChainError."""
        execution_id, phase_index = arguments.execution_id, arguments.phase_index
        terms = await self.remote.terms()
        if (terms.home_chain, terms.reports) != (self.chain.chain_id, self.reports.address):
            where = f"{terms.reports} of chain {terms.home_chain}"
            detail = f"{self.remote.address} on chain {self.remote.chain_id} takes the word of {where}."
            raise ChainError(Reason.CONTRACT_MISSING, detail)
        timestamp = await self.remote.newest_table()
        try:
            table = await self.chain.operator_table(terms.operator_set, timestamp)
        except ChainError as error:
            if error.reason is Reason.TABLE_UNAVAILABLE:
                here, there = self.chain.chain_id, self.remote.chain_id
                lacks = f"Chain {here} lacks the stake table by which chain {there} judges."
                error.detail = f"{lacks} {error.detail}"
            raise
        try:
            told = await self.reports.report_of(self.remote.chain_id, arguments)
        except RevertedError as error:
            # No consumer is at fault, so nothing is given up.
            raise ChainError(Reason.RESULT_NOT_FINAL, error.detail) from error
        which = report_id(terms.operator_set, told)
        if terms.limits is not None:
            expires_at = next_expiry(told, (await self.chain.head()).timestamp)
            if expires_at is None:
                detail = f"Its phase started {MAX_RESULT_AGE_S // 86_400} days ago or earlier."
                raise ChainError(Reason.REPORT_EXPIRED, detail)
            which = expiring_report_id(which, expires_at)
        request = ReportRequest(
            report_slot(self.chain.chain_id, self.reports.address, which, timestamp),
            terms.operator_set,
            self.remote.chain_id,
            execution_id,
            phase_index,
            arguments.number,
            arguments.result,
            (),
            sender,
        )
        return await self.signatures.certified(request, table, terms.threshold)


@dataclass(eq=False, kw_only=True)
class ReportWork(DeliveryWork):
    """All that is owed to consumers on one other chain."""

    chain_id: ChainId
    deliveries: ReportedDeliveries
    _newest: BlockNumber = BlockNumber(0)
    """The newest block of the state machine's chain."""
    _finalized: BlockNumber = BlockNumber(-1)
    """Its latest finalized block, as last read."""
    _needs_finality: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a result waits for `_finalized` to advance."""

    def reads(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Also follow the finalized block."""
        return *super().reads(), self._follow_finality()

    async def _follow_finality(self) -> None:
        """Poll the finalized block, but only while a result waits for it."""
        while True:
            await self._needs_finality.wait()
            self._needs_finality.clear()
            self._finalized = await insist(self.deliveries.chain.finalized, what="the finalized block")
            self.news.set()
            await asyncio.sleep(FINALITY_POLL_S)

    def add(self, logged: Any) -> None:
        """An event. Consumers at home are none of its business."""
        if (told := self._told(logged)) is not None:
            super().add(told)

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """What happened before. No event here tells which results took effect there, but that chain does when asked."""
        told = tuple(one for one in map(self._told, earlier.events) if one is not None)
        super().add_earlier(replace(earlier, events=told))

    def _told(self, logged: Any) -> LoggedEvent | LoggedDeliveryEvent | None:
        """The event as one about this chain's consumers; None if it is not."""
        match logged:
            case LoggedEvent():
                return logged
            case LoggedNaming() if logged.chain_id == self.chain_id:
                where = logged.block, logged.block_hash, logged.log_index, logged.tx_hash
                return LoggedDeliveryEvent(*where, logged.event)
            case _:
                return None

    def _took(self, one: OwedResult) -> None:
        """The consumer has acted on it. No event tells this node, so it looks again before it forgets the result."""
        super()._took(one)
        self.delivered(one.arguments.execution_id)
        if one.progress.looks >= SETTLED_LOOKS:
            one.delivered = one.completed

    def on_block(self, head: HeadAdvanced) -> None:
        """Results may have become final."""
        self._newest = head.block.number
        super().on_block(head)

    def ready_at(self, one: OwedResult) -> float:
        """Turns begin once the result is as final as the workflow's creator wants it."""
        consumer = self.owed.consumer_of(*one.place)
        wanted = 0 if consumer is None else consumer.confirmations or 0
        final = self._finalized if wanted == UNTIL_FINALIZED else self._newest - wanted
        if final < one.completed:
            if wanted == UNTIL_FINALIZED:
                self._needs_finality.set()
            one.progress.since = self.now
            return float("inf")
        return super().ready_at(one)

    def named(self, one: OwedResult) -> dict[str, object]:
        """What the log calls it."""
        return {**super().named(one), "chain": self.chain_id}

    @property
    def longest_wait_s(self) -> float:
        """Seconds for which the oldest result waits; 0 if none does."""
        since = (one.progress.since for one in self.owed.open() if one.progress.state in WAITING)
        return max(0.0, self.now - min(since, default=self.now))
