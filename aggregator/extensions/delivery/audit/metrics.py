"""Metrics of the feed audit."""

from collections.abc import Iterator, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.extensions.delivery.audit.findings import Finding
from aggregator.extensions.delivery.audit.job import FeedAuditWork
from aggregator.metrics import COUNTER, GAUGE, define_metric

SUSPECT_VALUES = define_metric(
    "feed_suspect_values",
    GAUGE,
    "1 for a recent feed value that this node did not see certified. The verdict is `uncertified` or `unverified`.",
    *Finding._fields,
)
UNCHECKED = define_metric(
    "feed_unchecked_updates_total",
    COUNTER,
    "Feed updates that this node could not verify, and only logged.",
    "chain",
)
GAPS = define_metric(
    "feed_audit_gaps",
    GAUGE,
    "1 while a cause keeps this node from checking some feed values.",
    "chain",
    "cause",
)
METRICS = (SUSPECT_VALUES, UNCHECKED, GAPS)


def audit_metric_families(works: Sequence[FeedAuditWork]) -> Iterator[Family]:
    """Yield the audit's metrics for all chains."""
    by_chain = {str(work.logs.chain.chain_id): work for work in works}
    yield SUSPECT_VALUES.with_samples(
        {tuple(map(str, finding)): 1 for work in works for finding in work.findings.current(work.now)}
    )
    yield UNCHECKED.with_samples({(chain,): work.unchecked for chain, work in by_chain.items()})
    yield GAPS.with_samples(
        {
            (chain, cause): int(applies)
            for chain, work in by_chain.items()
            for cause, applies in work.gaps().items()
        }
    )
