"""The aggregator extension that delivers results to consumer contracts and stream values to feeds, on all chains."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from aiohttp import web
from prometheus_client.metrics_core import Metric as Family

from aggregator.console.delivery_notes import DeliveryNote
from aggregator.extension import Extension, Job, NodeCore
from aggregator.extensions.delivery.audit.feed_logs import FeedLogs
from aggregator.extensions.delivery.audit.job import FeedAuditWork
from aggregator.extensions.delivery.audit.witness import Witness
from aggregator.extensions.delivery.console_notes import describe_deliveries, describe_feeds
from aggregator.extensions.delivery.jobs.decisions import Decisions
from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.disarmed_streams import DisarmedStreamWork
from aggregator.extensions.delivery.jobs.halt_funds import HaltFunds
from aggregator.extensions.delivery.jobs.reports import CrossChainDeliveries, ReportWork
from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.metrics import (
    DepositForecasts,
    audit_metric_families,
    delivery_metric_families,
    feed_metric_families,
    remote_delivery_metric_families,
    repayment_metric_families,
)
from aggregator.extensions.delivery.routes import report_routes
from aggregator.extensions.delivery.sponsorship import DeliveryPayers, classify_delivery_sponsor
from aggregator.sending.sending_order import SendingOrder
from hourglass.chain.calls import Call
from hourglass.chain.client import EvmChain
from hourglass.chain.port import Chain, EventContract
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.port import (
    Deliveries,
    DeliverResult,
)
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements
from hourglass.extensions.delivery.contracts.reports_port import RemoteDeliveries, Reports
from hourglass.workflow.identifiers import Address, ExecutionId


@dataclass(frozen=True, slots=True)
class DestinationChain:
    """The `RemoteDeliveries` contract and the transaction sender for one destination chain."""

    deliveries: RemoteDeliveries
    sender: TransactionSender
    """The transaction sender for the destination chain. It has a separate spending limit."""
    reimbursements: Reimbursements | None = None
    """Checks the creators' gas deposits on the destination chain. If None, deposits are not used."""


class DeliveryExtension(Extension):
    """Aggregator extension for deliveries. Without a `Deliveries` contract, it only audits feeds.

    Args:
        deliveries: The `Deliveries` contract on the source chain.
        reports: The `Reports` contract. Without it, nothing is delivered to destination chains.
        other_chains: The destination chains.
        payers: Reads which creators reimburse deliveries. None if no creator does.
    """

    def __init__(
        self,
        deliveries: Deliveries | None,
        reports: Reports | None,
        other_chains: Sequence[DestinationChain],
        payers: DeliveryPayers | None,
        core: NodeCore,
    ) -> None:
        reports = reports if other_chains else None
        self._causes = core.source.causes
        self._payers = payers
        self._contracts = [contract for contract in (deliveries, reports) if contract is not None]
        self._local = None if deliveries is None else _build_local_job(core, deliveries)
        self._remote: list[ReportWork] = []
        self._feeds: list[StreamFeedWork] = []
        self._checks: list[DisarmedStreamWork] = []
        chains = core.chain, *(destination.sender.chain for destination in other_chains)
        self._senders = core.sender, *(destination.sender for destination in other_chains)
        self._deposit_forecasts = DepositForecasts()
        self._audits = _build_audit_jobs(core, chains, self._feeds)
        if self._local is None:
            return
        core.delivery_checks.append(self._local.could_be_repeated)
        core.speculation.add_submission_hook(
            partial(self._local.deliver_in_same_block, core.order.send_urgent)
        )
        self._add_stream_jobs(core, self._local, core.sender, core.chain)
        if reports is not None:
            for destination in other_chains:
                job = _build_remote_job(core, self._local, reports, destination)
                self._remote.append(job)
                self._add_stream_jobs(core, job, destination.sender, destination.sender.chain)
        core.trust_checks.extend(check.trusts_successor for check in self._checks)
        for feeds in self._feeds:
            core.streams.certified_for(feeds.chain.chain_id).connect(feeds.on_value_certified)
            core.streams.outrun_for(feeds.chain.chain_id).connect(feeds.on_value_outrun)

    def _add_stream_jobs(
        self, core: NodeCore, job: DeliveryWork, sender: TransactionSender, chain: Chain
    ) -> None:
        self._feeds.append(_build_feed_job(core, job, sender))
        self._checks.append(
            DisarmedStreamWork(
                name=f"disarmed streams on chain {chain.chain_id}",
                turns=core.turns,
                stopping=core.stopping,
                source_chain=core.chain,
                chain=chain,
                deliveries=job.deliveries,
                deliveries_address=job.deliveries.address,
                drivers=core.phases.drivers,
            )
        )

    def jobs(self) -> Sequence[Job]:
        """Return a delivery job, a feed job, a check for disarmed streams and an audit of feeds for each chain."""
        local = () if self._local is None else (self._local,)
        return *local, *self._remote, *self._feeds, *self._checks, *self._audits

    def contracts(self) -> Sequence[EventContract[Any]]:
        """Return the contracts whose events the aggregator follows: `Deliveries` and `Reports`."""
        return self._contracts

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return the label of delivery transactions."""
        return {DeliverResult: "deliver"}

    async def classify_sponsor(self, call: Call) -> TransactionCause | None:
        """Return the sponsor category of a delivery call, or None for any other call."""
        return await classify_delivery_sponsor(self._causes, self._payers, call)

    def metrics(self) -> Iterator[Family]:
        """Return the metrics of deliveries and feeds."""
        yield from delivery_metric_families(self._local)
        yield from remote_delivery_metric_families(self._remote)
        yield from feed_metric_families(self._feeds, self._deposit_forecasts)
        yield from repayment_metric_families(self._senders)
        yield from audit_metric_families(self._audits)

    def routes(self) -> Sequence[web.RouteDef]:
        """Return the HTTP route that serves certified cross-chain reports."""
        return report_routes(self._remote)

    def execution_status(self, execution_id: ExecutionId) -> dict[str, list[dict[str, Any]]]:
        """Return the state of an execution's deliveries and feeds."""
        return {
            "deliveries": [] if self._local is None else self._local.status(execution_id),
            "remote_deliveries": [
                status | {"chain_id": job.chain_id}
                for job in self._remote
                for status in job.status(execution_id)
            ],
            "feeds": [status for job in self._feeds for status in job.status(execution_id)],
        }

    def delivery_notes(self, executions: Collection[ExecutionId]) -> Iterator[DeliveryNote]:
        """Describe each delivery and feed of these executions, on all chains."""
        if self._local is not None:
            yield from describe_deliveries(self._local, executions)
        for job in self._remote:
            yield from describe_deliveries(job, executions, job.chain_id)
        for feeds in self._feeds:
            yield from describe_feeds(feeds, executions)


def _build_local_job(core: NodeCore, deliveries: Deliveries) -> DeliveryWork:
    return DeliveryWork(
        turns=core.turns,
        stopping=core.stopping,
        deliveries=deliveries,
        send=core.order.send_deferred,
        delivered=core.phases.on_result_delivered,
        request_rescan=core.missed_events.emit,
        is_stream=core.source.is_stream,
        decisions=Decisions(core.chain, core.chain, core.source.workflow),
    )


def _build_remote_job(
    core: NodeCore,
    local: DeliveryWork,
    reports: Reports,
    destination: DestinationChain,
) -> ReportWork:
    chain_id = destination.deliveries.chain_id
    return ReportWork(
        name=f"deliveries on chain {chain_id}",
        turns=core.turns,
        stopping=core.stopping,
        chain_id=chain_id,
        deliveries=CrossChainDeliveries(
            core.chain,
            local.deliveries,
            reports,
            destination.deliveries,
            core.reports,
            destination.reimbursements,
        ),
        send=SendingOrder(destination.sender.send, core.source.causes.classify_sponsor).send_deferred,
        delivered=local.delivered,
        request_rescan=local.request_rescan,
        is_stream=local.is_stream,
        decisions=Decisions(core.chain, destination.sender.chain, core.source.workflow),
    )


def _build_feed_job(core: NodeCore, deliveries: DeliveryWork, sender: TransactionSender) -> StreamFeedWork:
    """Build the job that updates the stream feeds on one chain.

    The job uses the same consumer list and transaction priority as that chain's delivery job.
    """
    return StreamFeedWork(
        name=f"feeds on chain {sender.chain.chain_id}",
        turns=core.turns,
        stopping=core.stopping,
        chain=sender.chain,
        consumer_of=deliveries.deliveries.get_consumer,
        send=deliveries.send,
        sender=sender.account.address,
        creators=frozenset(map(Address.parse, core.config.feeds_of)),
        reimbursements=Reimbursements(sender.chain, sender.account.address),
        funds=HaltFunds(sender),
        tables=core.streams.tables,
    )


def _build_audit_jobs(
    core: NodeCore, chains: Sequence[Chain], feeds: Sequence[StreamFeedWork]
) -> list[FeedAuditWork]:
    """Build an audit for each chain that has an EVM. The in-memory chain has no feed events."""
    if not (audited := [chain for chain in chains if isinstance(chain, EvmChain)]):
        return []
    witness = Witness(core.streams, lambda: (driver.session.terms for driver in core.phases.all_drivers()))

    def list_named_feeds(chain_id: int) -> set[Address]:
        tracked = (feed for job in feeds if job.chain.chain_id == chain_id for feed in job.feeds.values())
        return {feed.consumer.account for feed in tracked if feed.consumer}

    return [
        FeedAuditWork(
            name=f"audit of feeds on chain {chain.chain_id}",
            turns=core.turns,
            source_chain=core.chain,
            backend=core.edges.backend,
            logs=FeedLogs(chain.isolated(), core.chain.state_machine),
            witness=witness,
            named_feeds=partial(list_named_feeds, chain.chain_id),
        )
        for chain in audited
    ]
