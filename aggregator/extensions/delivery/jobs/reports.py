"""The aggregator job that delivers results to consumer contracts on a destination chain. Each chain has its own job.

Pending deliveries are derived from source-chain events and follow the same leader rotation as source-chain deliveries.
For each result that the destination chain does not have yet, operators sign the report that the `Reports` contract
returns. The job then simulates and sends `RemoteDeliveries.deliver` on the destination chain, through
`GasDeposits` if the creator's deposit covers it.

Each destination chain has its own RPC endpoint, account and budget, so an outage delays only that chain's deliveries.
"""

import asyncio
from collections.abc import Coroutine, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.pending_results import PendingDelivery
from aggregator.extensions.delivery.jobs.reorg_watch import SAFE_AFTER_S, ReorgWatch
from aggregator.read_retries import retry_forever
from aggregator.report_signatures import CertifiedReport, ReportSignatures
from aggregator.work.retries import WorkState
from hourglass.certificate.digests import expiring_report_id, report_id, report_id_with_definition
from hourglass.certificate.report_expiry import MAX_RESULT_AGE_S, next_expiry
from hourglass.certificate.slots import report_slot
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.fees.gas_deposits import build_call
from hourglass.chain.port import Block, Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import (
    Deliveries,
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    RefusalOutcome,
)
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedReport, Reimbursements
from hourglass.extensions.delivery.contracts.reports_port import (
    LoggedRemoteConsumerSet,
    RemoteDeliveries,
    Reports,
    is_delivery_complete,
)
from hourglass.extensions.delivery.contracts.stream_feed import omit_stored_proofs
from hourglass.reasons import Reason
from hourglass.workflow.definition import UNTIL_FINALIZED, Consumer
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, ExecutionId, PhaseIndex, WorkflowId
from messages.types import ReportRequest

PENDING_STATES = (WorkState.DUE, WorkState.FAILING)
FINALITY_POLL_S = 12.0
"""Seconds between two reads of the finalized block. This equals Ethereum's block time."""
MAX_REMEMBERED_TABLES = 1_024
CHECKS_UNTIL_CONFIRMED = 2
"""How many times the destination chain must show a delivery before it counts as done, and passes to the reorg watch."""
REORG_POLL_S = 30.0
OLD_RESULT_S = 3_600 + SAFE_AFTER_S
"""The age at startup from which a delivered result is not watched for a reorg. It allows an hour for the source chain's
finality and the delivery, and then the time after which a delivery is safe.
"""


@dataclass(frozen=True, slots=True)
class CrossChainDeliveries:
    """Implements the `Deliveries` protocol for one destination chain.

    Data about executions is read from the `Deliveries` contract on the source chain.
    """

    chain: Chain
    source: Deliveries
    reports: Reports
    remote: RemoteDeliveries
    signatures: ReportSignatures
    reimbursements: Reimbursements | None = None
    _signed_under: BoundedCache[tuple[ExecutionId, PhaseIndex], int] = field(
        default_factory=lambda: BoundedCache(MAX_REMEMBERED_TABLES)
    )
    """The operator table of each result's latest certificate."""

    @property
    def address(self) -> Address:
        """The address of the `RemoteDeliveries` contract on the destination chain."""
        return self.remote.address

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedDeliveryEvent, ...]:
        """Return no events.

        This job learns about consumers from `Reports` events, and reads the delivery status from the destination
        chain's contract.
        """
        return ()

    async def events_in_block(self, block: Block) -> tuple[LoggedDeliveryEvent, ...]:
        """Return no events, because the destination chain's events are not followed."""
        return ()

    async def get_consumer(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """Return the destination-chain consumer that currently receives the phase's results, or None."""
        return await self.reports.get_consumer(workflow_id, phase_index, self.remote.chain_id)

    async def count_executions_before(self, block: BlockNumber) -> int:
        """Return the number of executions that started before `block`."""
        return await self.source.count_executions_before(block)

    async def get_workflow_id(self, execution_id: ExecutionId) -> WorkflowId | None:
        """Return the execution's workflow ID, or None if the execution is unknown."""
        return await self.source.get_workflow_id(execution_id)

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's 1-based number."""
        return await self.source.get_execution_number(execution_id)

    async def is_sponsored_initiator(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Return True if `initiator` is the workflow's creator, or an account whose executions the creator sponsors."""
        return await self.source.is_sponsored_initiator(workflow_id, initiator)

    async def prepare_delivery(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Collect signatures for the report and simulate its delivery on the latest block. Raises `ChainError`."""
        execution_id = arguments.execution_id
        phase_index = arguments.phase_index
        workflow = arguments.workflow_id or await self.source.get_workflow_id(execution_id)
        if workflow is None:
            return DeliveryRefusal(
                RefusalOutcome.TRY_AGAIN, "the RPC endpoint has not seen the execution yet"
            )
        if await is_delivery_complete(self.reports, self.remote, workflow, phase_index, arguments.number):
            return DeliveryRefusal(RefusalOutcome.DELIVERED, "the consumer has already processed the result")
        try:
            signed = await self.certify_report(arguments, sender)
        except ChainError as error:
            if error.reason is not Reason.REPORT_EXPIRED:
                raise
            return DeliveryRefusal(
                RefusalOutcome.HOPELESS, f"{error.reason.summary} {error.detail}", error.reason
            )
        self._signed_under[execution_id, phase_index] = signed.certificate.reference_timestamp
        certificate = signed.certificate.encode()
        if self.reimbursements is not None:
            certificate = await omit_stored_proofs(self.reimbursements.chain, self.address, certificate)
        direct = await self.remote.prepare_delivery(execution_id, signed.report, certificate, sender)
        if isinstance(direct, DeliveryRefusal) or self.reimbursements is None:
            return direct
        if (registered := await self.chain.workflow(workflow)) is None:
            return direct
        offer = await self.reimbursements.offer(registered.creator, direct.to)
        paid = build_call(offer.deposits, "deliverReport", direct.to, signed.report, certificate)
        if await self.reimbursements.refusal(offer, paid):
            return direct
        return ReimbursedReport(
            paid.to, paid.data, min_gas=direct.min_gas, execution_id=execution_id, sponsor=registered.creator
        )

    async def is_overtaken(self, arguments: DeliveryArguments) -> bool:
        """Return True if the chain has a new table since this delivery was prepared. Raises `ChainError`."""
        signed_under = self._signed_under.get((arguments.execution_id, arguments.phase_index))
        return signed_under is not None and signed_under != await self.remote.latest_table_timestamp()

    async def certify_report(self, arguments: DeliveryArguments, sender: Address) -> CertifiedReport:
        """Collect a quorum's signatures of the report, using the destination chain's latest operator table.

        Raises `ChainError`.
        """
        execution_id = arguments.execution_id
        phase_index = arguments.phase_index
        terms = await self.remote.read_config()
        if (terms.source_chain, terms.reports) != (self.chain.chain_id, self.reports.address):
            trusted_source = f"{terms.reports} of chain {terms.source_chain}"
            detail = f"{self.remote.address} on chain {self.remote.chain_id} only trusts {trusted_source}."
            raise ChainError(Reason.CONTRACT_MISSING, detail)
        timestamp = await self.remote.latest_table_timestamp()
        try:
            table = await self.chain.operator_table(terms.operator_set, timestamp)
        except ChainError as error:
            if error.reason is Reason.TABLE_UNAVAILABLE:
                source_chain = self.chain.chain_id
                destination_chain = self.remote.chain_id
                summary = (
                    f"Chain {source_chain} lacks the operator table that chain {destination_chain} uses."
                )
                error.detail = f"{summary} {error.detail}"
            raise
        try:
            report = await self.reports.report_of(self.remote.chain_id, arguments)
        except RevertedError as error:
            # The consumer is not at fault, so the delivery must not be abandoned.
            raise ChainError(Reason.RESULT_NOT_FINAL, error.detail) from error
        identifier = report_id(terms.operator_set, report)
        if terms.limits is not None:
            expires_at = next_expiry(report, (await self.chain.head()).timestamp)
            if expires_at is None:
                detail = f"The report's phase started at least {MAX_RESULT_AGE_S // 86_400} days ago."
                raise ChainError(Reason.REPORT_EXPIRED, detail)
            identifier = expiring_report_id(identifier, expires_at)
        if terms.guard is not None:
            view = await self.chain.phase(execution_id, phase_index)
            if view is None:
                raise ChainError(Reason.RESULT_NOT_FINAL, "The RPC endpoint has not seen the execution yet.")
            identifier = report_id_with_definition(identifier, view.definition_hash)
        request = ReportRequest(
            report_slot(self.chain.chain_id, self.reports.address, identifier, timestamp),
            terms.operator_set,
            self.remote.chain_id,
            execution_id,
            phase_index,
            arguments.number,
            arguments.result,
            (),
            sender,
        )
        return await self.signatures.certify(request, table, terms.threshold)


@dataclass(eq=False, kw_only=True)
class ReportWork(DeliveryWork):
    """Delivers pending results to the consumers on one destination chain."""

    chain_id: ChainId
    deliveries: CrossChainDeliveries
    _finalized: BlockNumber = BlockNumber(-1)
    """The source chain's finalized block, as of the last poll."""
    _needs_finality: asyncio.Event = field(default_factory=asyncio.Event)
    """An `asyncio.Event` that is set when a result is waiting for its block to be finalized."""
    _reorg_watch: ReorgWatch = field(default_factory=ReorgWatch)

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the base job's background tasks, plus those for the finalized block and for late reorgs."""
        return *super().background_pollers(), self._follow_finality(), self._watch_for_reorgs()

    async def _watch_for_reorgs(self) -> None:
        """Make a confirmed delivery due again if the destination chain has lost it."""
        while True:
            await asyncio.sleep(REORG_POLL_S)
            # The checks stay due, and the chain's other work reports a failed endpoint.
            with suppress(ChainError):
                await self._check_due_deliveries()

    async def _check_due_deliveries(self) -> None:
        # A reorg removes the latest deliveries, so the first read usually finds it.
        for delivery in reversed(self._reorg_watch.list_due(self.now)):
            if await self._is_lost(delivery):
                await self._reopen_lost(delivery)
                return

    async def _is_lost(self, delivery: PendingDelivery) -> bool:
        if not await self.deliveries.remote.is_delivered(*delivery.workflow_phase, delivery.arguments.number):
            return True
        self._reorg_watch.record_present(delivery, self.now)
        return False

    async def _reopen_lost(self, first_lost: PendingDelivery) -> None:
        """Reopen all lost deliveries together, so that they are sent again in their order.

        A delivery that was present a moment ago is read again, because the reorg may have come after that read.
        """
        others = [delivery for delivery in self._reorg_watch.list_all() if delivery is not first_lost]
        lost = [delivery for delivery in others if await self._is_lost(delivery)]
        for delivery in (first_lost, *lost):
            if self._reorg_watch.discard(delivery):
                self.pending.reopen(delivery, self.now)
        self.wakeup.set()

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Discard all state. The job then checks every past result again."""
        self._reorg_watch = ReorgWatch()
        await super().reset_from_block(first)

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events of blocks that a reorg of the source chain removed."""
        self._reorg_watch.rewind(first_removed)
        super().rewind(first_removed)

    async def _follow_finality(self) -> None:
        """Poll the source chain's finalized block. Polling pauses while no result is waiting for finality."""
        while True:
            await self._needs_finality.wait()
            self._needs_finality.clear()
            self._finalized = await retry_forever(
                self.deliveries.chain.finalized_block_number, what="the finalized block"
            )
            self.wakeup.set()
            await asyncio.sleep(FINALITY_POLL_S)

    def add(self, logged: Any) -> None:
        """Apply a new event, ignoring events about consumers on other chains."""
        if (event := self._convert_event(logged)) is not None:
            super().add(event)

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply older events of the source chain.

        The results in these events may already have been delivered. The job therefore asks the destination chain before
        each delivery.
        """
        events = tuple(event for event in map(self._convert_event, earlier.events) if event is not None)
        super().add_backfilled(replace(earlier, events=events))

    def _convert_event(self, logged: Any) -> LoggedEvent | LoggedDeliveryEvent | None:
        """Convert a source-chain event for use by this job, or return None if it is irrelevant to this destination."""
        match logged:
            case LoggedEvent():
                return logged
            case LoggedRemoteConsumerSet() if logged.chain_id == self.chain_id:
                position = logged.block, logged.block_hash, logged.log_index, logged.tx_hash
                return LoggedDeliveryEvent(*position, logged.event)
            case _:
                return None

    def _record_receipt(self, block: BlockNumber, arguments: DeliveryArguments) -> None:
        """Record nothing. This block is not of the source chain, so only a forwarder can tell which calls are void."""

    async def _prepare_delivery(self, delivery: PendingDelivery) -> DeliverResult | DeliveryRefusal:
        """Simulate the delivery. If a reorg has removed an earlier one, its checks no longer count."""
        prepared = await super()._prepare_delivery(delivery)
        if isinstance(prepared, DeliverResult):
            delivery.progress.forget_rechecks()
        if isinstance(prepared, DeliverResult) or prepared.outcome is not RefusalOutcome.DELIVERED:
            delivery.was_seen_undelivered = True
        return prepared

    async def _diagnose_revert(self, delivery: PendingDelivery, error: RevertedError) -> None:
        """Do not blame the consumer if a new table came first. Tables and reports both become due at finality."""
        if await self.deliveries.is_overtaken(delivery.arguments):
            raise ChainError(Reason.WRONG_REFERENCE_TIMESTAMP, "The chain got a new table first.") from error
        await super()._diagnose_revert(delivery, error)

    def _mark_delivered(self, delivery: PendingDelivery) -> None:
        """Record that a result was delivered.

        The job does not follow the destination chain's events, so it would not notice a reorg there. The delivery
        is therefore checked again.
        """
        super()._mark_delivered(delivery)
        self.delivered(delivery.arguments.execution_id)
        if delivery.progress.rechecks >= CHECKS_UNTIL_CONFIRMED:
            delivery.delivered = delivery.completed
            if self._may_be_recent(delivery):
                self._reorg_watch.add(delivery, self.now)

    def _may_be_recent(self, delivery: PendingDelivery) -> bool:
        """Return False for an old result that was delivered before this node looked. Every restart finds those."""
        # A local failure, such as a missing quorum, may have hidden that the result was undelivered.
        if delivery.was_seen_undelivered or delivery.progress.delays:
            return True
        confirmations = self._required_confirmations(delivery)
        due_block = delivery.completed + (0 if confirmations == UNTIL_FINALIZED else confirmations)
        return (self.pending.first - due_block) * self.turns.pace.block_s < OLD_RESULT_S

    def _required_confirmations(self, delivery: PendingDelivery) -> int:
        """Return the blocks that must follow the result's block, or `UNTIL_FINALIZED`."""
        consumer = self.pending.get_consumer(*delivery.workflow_phase)
        return 0 if consumer is None else consumer.confirmations or 0

    def earliest_start_time(self, delivery: PendingDelivery) -> float:
        """Return the time at which this node may send the delivery.

        Aggregators start to take turns once the result has the confirmations that the workflow's creator requires.
        """
        confirmations = self._required_confirmations(delivery)
        final = self._finalized if confirmations == UNTIL_FINALIZED else self._head - confirmations
        if final < delivery.completed:
            if confirmations == UNTIL_FINALIZED:
                self._needs_finality.set()
            delivery.progress.restart_turns(self.now)
            return float("inf")
        return super().earliest_start_time(delivery)

    def log_fields(self, delivery: PendingDelivery) -> dict[str, object]:
        """Return the log fields that identify the delivery, including the destination chain."""
        return {**super().log_fields(delivery), "chain": self.chain_id}

    @property
    def longest_wait_s(self) -> float:
        """The number of seconds that the oldest pending delivery has waited, or 0 if none is pending."""
        since = (
            delivery.progress.since
            for delivery in self.pending.iter_undelivered()
            if delivery.progress.state in PENDING_STATES
        )
        return max(0.0, self.now - min(since, default=self.now))
