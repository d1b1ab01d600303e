"""Metrics of the job that refreshes an AVS's own operator tables."""

from collections.abc import Iterator

from prometheus_client.metrics_core import Metric as Family

from aggregator.extensions.tables.refreshes import RefreshWork
from aggregator.metrics import COUNTER, GAUGE, define_metric
from hourglass.common.amounts import WEI_PER_ETHER

BALANCE = define_metric(
    "verifier_balance_ether",
    GAUGE,
    "The balance from which one of the AVS's own verifiers reimburses refreshes of operator tables.",
    "verifier",
)
FUNDED = define_metric(
    "verifier_funded_refreshes",
    GAUGE,
    "How often that balance refreshes all of the verifier's tables, at 2 gwei and with one strategy. Not reported "
    "while no table has stake.",
    "verifier",
)
FAILING = define_metric(
    "table_refresh_failing",
    GAUGE,
    "1 if this node cannot send a refresh on which work depends, by reason code.",
    "operator_set",
    "reason",
)
UNPAID = define_metric(
    "table_refresh_unpaid_ether_total",
    COUNTER,
    "Ether that this node spent on successful refreshes which the verifier did not reimburse.",
)
METRICS = (BALANCE, FUNDED, FAILING, UNPAID)


def refresh_metric_families(job: RefreshWork | None) -> Iterator[Family]:
    """Yield the metrics. `job` is None if the AVS does not keep its own tables."""
    funds = {} if job is None else {(str(address),): found for address, found in job.funds.items()}
    sets = {} if job is None else job.sets
    yield BALANCE.with_samples({labels: found.balance_wei / WEI_PER_ETHER for labels, found in funds.items()})
    yield FUNDED.with_samples(
        {labels: found.refreshes for labels, found in funds.items() if found.refreshes is not None}
    )
    yield FAILING.with_samples(
        {(str(key), tracked.failure.code): 1 for key, tracked in sets.items() if tracked.failure is not None}
    )
    yield UNPAID.with_value(0 if job is None else job.unpaid_wei / WEI_PER_ETHER)
