"""The aggregator extension that keeps an AVS's own operator tables current, on every chain."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from prometheus_client.metrics_core import Metric as Family

from aggregator.extension import Extension, Job, NodeCore
from aggregator.extensions.tables import audit, refresh_rule
from aggregator.extensions.tables.audit import TableAuditWork
from aggregator.extensions.tables.handovers import HandoverWork
from aggregator.extensions.tables.known_sets import ListSets, list_sets
from aggregator.extensions.tables.metrics import destination_metric_families, refresh_metric_families
from aggregator.extensions.tables.refreshes import OpenVerifiers, RefreshWork
from aggregator.sending.sending_order import SendingOrder
from hourglass.chain.calls import Call
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.tables.refreshing import OptionalRefresh, RefreshTable
from hourglass.chain.transactions.sender import TransactionSender


class TablesExtension(Extension):
    """Aggregator extension for refreshes, handovers and the audit of destination chains' tables.

    Args:
        open_verifiers: Returns the AVS's own verifiers. With None, the extension runs no job.
        destinations: The transaction sender of each destination chain.
    """

    def __init__(
        self, open_verifiers: OpenVerifiers | None, destinations: Sequence[TransactionSender], core: NodeCore
    ) -> None:
        self._refreshes: RefreshWork | None = None
        self._handovers: list[HandoverWork] = []
        self._audits: list[TableAuditWork] = []
        if open_verifiers is None:
            return
        head_poll_s = core.config.chain.poll_interval_s
        self._refreshes = RefreshWork(
            turns=core.turns,
            stopping=core.stopping,
            chain=core.chain,
            open_verifiers=open_verifiers,
            send=core.order.send_deferred,
            find_last_loss=core.sender.find_last_loss,
            head_poll_s=head_poll_s,
        )
        # The block time is not measured yet. This interval is the longest, except on a local network.
        poll_s = refresh_rule.poll_interval_s(refresh_rule.MAX_POLL_S, head_poll_s)
        sets = CachedRead(partial(list_sets, open_verifiers), refresh_rule.POLLS_PER_SURVEY * poll_s)
        for sender in destinations:
            self._add_destination(core, sender, sets.read, min(poll_s, audit.POLL_S))

    def _add_destination(
        self, core: NodeCore, sender: TransactionSender, read_sets: ListSets, audit_poll_s: float
    ) -> None:
        chain_id = sender.chain.chain_id
        self._handovers.append(
            HandoverWork(
                name=f"handovers to chain {chain_id}",
                turns=core.turns,
                stopping=core.stopping,
                source=core.chain,
                destination=sender.chain,
                list_sets=read_sets,
                signatures=core.reports,
                send=SendingOrder(sender.send).send_deferred,
                head_poll_s=core.config.chain.poll_interval_s,
            )
        )
        self._audits.append(
            TableAuditWork(
                name=f"audit of tables on chain {chain_id}",
                turns=core.turns,
                source=core.chain,
                destination=sender.chain,
                list_sets=read_sets,
                poll_s=audit_poll_s,
            )
        )

    def jobs(self) -> Sequence[Job]:
        """Return the refresh job, and a handover job and an audit for each destination chain."""
        refreshes = () if self._refreshes is None else (self._refreshes,)
        return *refreshes, *self._handovers, *self._audits

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return the label of refreshes."""
        return {RefreshTable: "refresh", OptionalRefresh: "refresh"}

    def metrics(self) -> Iterator[Family]:
        """Return the verifiers' balances, the calls that fail or were not reimbursed, and false tables."""
        yield from refresh_metric_families(self._refreshes)
        yield from destination_metric_families(self._handovers, self._audits)
