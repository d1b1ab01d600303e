"""The aggregator extension that delivers results to consumer contracts and stream values to feeds, on all chains."""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Any, Protocol

from aiohttp import web
from prometheus_client.metrics_core import Metric as Family

from aggregator.api.server import parse_execution_id
from aggregator.console.delivery_notes import DeliveryNote, Receipt
from aggregator.console.formats import DisplayState, Icon
from aggregator.extension import Extension, Job, NodeCore
from aggregator.extensions.delivery.audit.feed_logs import FeedLogs
from aggregator.extensions.delivery.audit.job import FeedAuditWork, Witness
from aggregator.extensions.delivery.jobs.decisions import Decisions
from aggregator.extensions.delivery.jobs.deliveries import DeliveryWork
from aggregator.extensions.delivery.jobs.disarmed_streams import DisarmedStreamWork
from aggregator.extensions.delivery.jobs.pending_results import STREAM_RESULT_NOT_DELIVERED, PendingDelivery
from aggregator.extensions.delivery.jobs.reports import CrossChainDeliveries, ReportWork
from aggregator.extensions.delivery.jobs.stream_feeds import (
    FEED_REFRESH_INTERVAL_S,
    HaltFunds,
    StreamFeedWork,
)
from aggregator.extensions.delivery.jobs.tracked_forwarder import TrackedForwarder
from aggregator.extensions.delivery.metrics import (
    DepositForecasts,
    audit_metric_families,
    delivery_metric_families,
    feed_metric_families,
    remote_delivery_metric_families,
    repayment_metric_families,
)
from aggregator.sending.sending_order import SendingOrder
from aggregator.sending.sponsorship import SponsorshipResolver, read_bool_with_timeout
from aggregator.work.retries import WorkState
from hourglass.chain.calls import Call
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.chain.port import Chain, EventContract
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.port import (
    Delivered,
    Deliveries,
    DeliverResult,
    DeliveryArguments,
)
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedFeedUpdate, Reimbursements
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport, RemoteDeliveries, Reports
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainId, ExecutionId, PhaseIndex

NOT_DELIVERED = DisplayState(Icon.FAILED, "Not delivered")
FAILING = DisplayState(Icon.FAILED, "Delivery failing")
UNFINISHED = {
    WorkState.DUE: DisplayState(Icon.RUNNING, "Delivering"),
    WorkState.FAILING: FAILING,
    WorkState.GIVEN_UP: NOT_DELIVERED,
    WorkState.DECLINED: DisplayState(Icon.WARNING, "Delivery declined"),
}
FEED_PROBLEMS = {
    "failing": DisplayState(Icon.FAILED, "Feed failing"),
    "halted": DisplayState(Icon.FAILED, "Feed halted"),
    "declined": DisplayState(Icon.WARNING, "Feed not updated"),
}
FORWARDER_PROBLEMS = {
    "failing": DisplayState(Icon.FAILED, "Calls failing"),
    "declined": DisplayState(Icon.WARNING, "Calls not sent"),
}
UNPAID_NOTICE_S = 1.5 * FEED_REFRESH_INTERVAL_S
"""The time after which a node has read its feed again, and so knows whether a backup has sent a declined update."""


class DeliveryPayers(Protocol):
    """Reads which workflow creators reimburse deliveries."""

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Return True if the creator currently reimburses the gas of deliveries. Raises ChainError."""
        ...


async def classify_delivery_sponsor(
    causes: SponsorshipResolver, payers: DeliveryPayers | None, call: Call
) -> TransactionCause | None:
    """Return the sponsor category of a delivery or a reimbursed feed update, or None for any other call.

    An execution's fee does not cover deliveries. If a third party started the execution, the delivery therefore counts
    as paid only when the workflow's creator reimburses it.
    """
    if isinstance(call, ReimbursedFeedUpdate):
        # The creator can withdraw first, or make the feed revert. The third-party limit bounds such losses.
        return TransactionCause.CREATOR if call.is_allowlisted else TransactionCause.PAYING_STRANGER
    if not isinstance(call, DeliverResult):
        return None
    execution_id = (
        call.execution_id
        if isinstance(call, DeliverReport)
        else ExecutionId(call.data[SELECTOR_BYTES : SELECTOR_BYTES + WORD_BYTES])
    )
    started = await causes.sponsorship_of(execution_id)
    if started is None or started.cause is TransactionCause.CREATOR:
        return TransactionCause.STRANGER if started is None else started.cause
    is_paid = payers is not None and await read_bool_with_timeout(payers.pays_for_deliveries(started.creator))
    return TransactionCause.PAYING_STRANGER if is_paid else TransactionCause.STRANGER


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
        tracked = (each for job in feeds if job.chain.chain_id == chain_id for each in job.feeds.values())
        return {each.consumer.account for each in tracked if each.consumer}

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


def report_routes(jobs: Sequence[ReportWork]) -> list[web.RouteDef]:
    """Return the route that serves certified reports. `jobs` has one job for each destination chain.

    `hourglass workflow deliver --chain` uses this route, but anyone may call it. The node therefore asks operators to
    sign only after it has found the certified result on the source chain.
    """

    async def report(request: web.Request) -> web.Response:
        chain_id, arguments = _parse_report_request(
            parse_execution_id(request.match_info["id"]), await request.text()
        )
        try:
            job = next((job for job in jobs if job.chain_id == chain_id), None)
            if job is None:
                raise unknown_name_error(f"This aggregator does not serve chain {chain_id}.")
            certified = await job.deliveries.certify_report(arguments, job.turns.me)
        except HourglassError as error:
            refusal = {"reason": error.reason.code, "detail": error.detail}
            return web.json_response(refusal, status=HTTPStatus.CONFLICT)
        certificate = certified.certificate.encode()
        return web.json_response(
            {"report": f"0x{certified.report.hex()}", "certificate": f"0x{certificate.hex()}"}
        )

    return [web.post("/executions/{id}/reports", report)]


def _parse_report_request(execution_id: ExecutionId, body: str) -> tuple[ChainId, DeliveryArguments]:
    try:
        match json.loads(body):
            case {"chain_id": int(chain), "phase": int(phase), "number": int(number), "result": str(result)}:
                if 0 <= phase < 2**32 and 0 <= number < 2**64:
                    result_bytes = bytes.fromhex(result.removeprefix("0x"))
                    return ChainId(chain), DeliveryArguments(
                        execution_id, PhaseIndex(phase), number, result_bytes
                    )
            case _:
                pass
    except (ValueError, RecursionError):
        pass
    example = '{"chain_id": 8453, "phase": 0, "number": <execution number>, "result": "0x…"}'
    raise web.HTTPBadRequest(text=f"Invalid request body. Expected JSON of the form {example}.")


def describe_deliveries(
    job: DeliveryWork, executions: Collection[ExecutionId], chain_id: int | None = None
) -> Iterator[DeliveryNote]:
    """Describe the deliveries of these executions. `chain_id` is None for the source chain."""
    subject = "Delivery to the consumer contract" + ("" if chain_id is None else f" on chain {chain_id}")
    for key, logged in job.receipts.items():
        if key[0] in executions and isinstance(logged.event, Delivered):
            receipt = Receipt(logged.event.consumer, logged.block, logged.tx_hash)
            yield DeliveryNote(*key, f"{subject}: delivered", receipt=receipt)
    for key, delivery in job.pending.deliveries.items():
        if key[0] in executions and key not in job.receipts and delivery.error != STREAM_RESULT_NOT_DELIVERED:
            tries = f" after {delivery.progress.tries} tries" if delivery.progress.tries > 1 else ""
            error = f"{tries}: {delivery.error}" if delivery.error else ""
            yield DeliveryNote(*key, f"{subject}: {delivery.state}{error}", _classify(delivery))
    for key in job.pending.dropped:
        if key[0] in executions:
            yield DeliveryNote(
                *key, f"{subject}: abandoned. The cause is no longer in memory.", NOT_DELIVERED
            )


def describe_feeds(job: StreamFeedWork, executions: Collection[ExecutionId]) -> Iterator[DeliveryNote]:
    """Describe the feeds whose latest values came from these executions."""
    sources = dict.fromkeys(tracked.value.execution_id for tracked in job.feeds.values())
    unpaid = {
        (tracked.value.execution_id, tracked.key[1])
        for tracked in job.feeds.values()
        if job.now - tracked.unpaid_since > UNPAID_NOTICE_S
    }
    feeds = {(tracked.value.execution_id, tracked.key[1]): tracked for tracked in job.feeds.values()}
    for execution_id in (source for source in sources if source in executions):
        for status in job.status(execution_id):
            error = f": {status['error']}" if status["error"] else ""
            feed = feeds[execution_id, status["phase"]]
            kind, problems = (
                ("Forwarder", FORWARDER_PROBLEMS) if feed.value.sends_calls else ("Feed", FEED_PROBLEMS)
            )
            sentence = f"{kind} {status['feed']} on chain {status['chain_id']}: {status['state']}{error}"
            obstacle = Reason.FEED_UNPAID if (execution_id, status["phase"]) in unpaid else None
            yield DeliveryNote(
                execution_id,
                status["phase"],
                sentence,
                problems.get(status["state"]),
                obstacle,
                feed.revert_data,
                feed.report_attempts() if isinstance(feed, TrackedForwarder) else None,
            )


def _classify(delivery: PendingDelivery) -> DisplayState | None:
    progress = delivery.progress
    if delivery.delivered is not None:
        return None
    # A delivery that is unpaid, or whose chain is unreachable, stays due.
    return FAILING if progress.state is WorkState.DUE and delivery.error else UNFINISHED.get(progress.state)
