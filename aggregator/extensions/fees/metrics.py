"""Metrics of the jobs for fees."""

from collections.abc import Iterable

from prometheus_client.metrics_core import Metric as Family

from aggregator.metrics import GAUGE, define_metric

OVERDUE = define_metric(
    "fees_overdue_seconds",
    GAUGE,
    "The longest time for which a `payout` to operators or a `refund` to a payer has been due and worth its gas, "
    "without being sent.",
    "call",
)
METRICS = (OVERDUE,)


def overdue_family(now: int, payouts: Iterable[int | None], refunds: Iterable[int | None]) -> Family:
    """Return the metric, given the chain times from which payouts and refunds have been owed."""
    owed = {"payout": payouts, "refund": refunds}
    return OVERDUE.with_samples(
        {(call,): max((now - since for since in times if since), default=0) for call, times in owed.items()}
    )
