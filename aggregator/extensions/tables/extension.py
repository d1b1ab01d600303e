"""The aggregator extension that keeps an AVS's own operator tables current."""

from collections.abc import Iterator, Mapping, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.extension import Extension, Job, NodeCore
from aggregator.extensions.tables.metrics import refresh_metric_families
from aggregator.extensions.tables.refreshes import OpenVerifiers, RefreshWork
from hourglass.chain.calls import Call
from hourglass.chain.tables.refreshing import OptionalRefresh, RefreshTable


class TablesExtension(Extension):
    """Aggregator extension for refreshes of operator tables.

    Args:
        open_verifiers: Returns the AVS's own verifiers. With None, the extension runs no job.
    """

    def __init__(self, open_verifiers: OpenVerifiers | None, core: NodeCore) -> None:
        self._job = None
        if open_verifiers is not None:
            self._job = RefreshWork(
                turns=core.turns,
                stopping=core.stopping,
                chain=core.chain,
                open_verifiers=open_verifiers,
                send=core.order.send_deferred,
                find_last_loss=core.sender.find_last_loss,
                head_poll_s=core.config.chain.poll_interval_s,
            )

    def jobs(self) -> Sequence[Job]:
        """Return the refresh job."""
        return () if self._job is None else (self._job,)

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return the label of refreshes."""
        return {RefreshTable: "refresh", OptionalRefresh: "refresh"}

    def metrics(self) -> Iterator[Family]:
        """Return the verifiers' balances, and the refreshes that fail or were not reimbursed."""
        return refresh_metric_families(self._job)
