"""Metrics of the jobs that refresh, hand over and audit an AVS's own operator tables."""

from collections.abc import Iterator, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.extensions.tables.audit import TableAuditWork
from aggregator.extensions.tables.handovers import HandoverWork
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
HANDOVER_DUE = define_metric(
    "handover_due_timestamp_seconds",
    GAUGE,
    "The time of the stake chain's oldest table that is later than a destination chain's latest. Not reported while "
    "that chain is up to date.",
    "chain",
    "operator_set",
)
HANDOVER_FAILING = define_metric(
    "handover_failing",
    GAUGE,
    "1 if this node cannot hand a table over to a destination chain, by reason code.",
    "chain",
    "operator_set",
    "reason",
)
HANDOVERS_FUNDED = define_metric(
    "verifier_funded_handovers",
    GAUGE,
    "How often a destination chain's verifier could reimburse a set's handover, at that chain's usual gas price.",
    "chain",
    "operator_set",
)
HANDOVER_UNPAID = define_metric(
    "handover_unpaid_ether_total",
    COUNTER,
    "Ether that this node spent on successful handovers which the verifier did not reimburse.",
    "chain",
)
FALSE_TABLE = define_metric(
    "false_tables",
    GAUGE,
    "1 if a destination chain has had a table that differs from the stake chain's. `block` stored the latest one.",
    "chain",
    "operator_set",
    "block",
)
AUDIT_GAP = define_metric(
    "table_audit_gap_seconds",
    GAUGE,
    "The time for which this node has not been able to compare a destination chain's tables with the stake chain's.",
    "chain",
)
METRICS = (
    *(BALANCE, FUNDED, FAILING, UNPAID),
    *(HANDOVER_DUE, HANDOVER_FAILING, HANDOVERS_FUNDED, HANDOVER_UNPAID, FALSE_TABLE, AUDIT_GAP),
)


def refresh_metric_families(job: RefreshWork | None) -> Iterator[Family]:
    """Yield the metrics. `job` is None if the AVS does not keep its own tables."""
    funds = {} if job is None else {(str(address),): funding for address, funding in job.funds.items()}
    sets = {} if job is None else job.sets
    yield BALANCE.with_samples(
        {labels: funding.balance_wei / WEI_PER_ETHER for labels, funding in funds.items()}
    )
    yield FUNDED.with_samples(
        {labels: funding.refreshes for labels, funding in funds.items() if funding.refreshes is not None}
    )
    yield FAILING.with_samples(
        {(str(key), tracked.failure.code): 1 for key, tracked in sets.items() if tracked.failure is not None}
    )
    yield UNPAID.with_value(0 if job is None else job.unpaid_wei / WEI_PER_ETHER)


def destination_metric_families(
    handovers: Sequence[HandoverWork], audits: Sequence[TableAuditWork]
) -> Iterator[Family]:
    """Yield the metrics of destination chains' tables. Each list has one job for each chain."""
    sets = {
        (str(job.destination.chain_id), str(key)): tracked
        for job in handovers
        for key, tracked in job.sets.items()
    }
    yield HANDOVER_DUE.with_samples(
        {
            labels: tracked.missing_since
            for labels, tracked in sets.items()
            if tracked.missing_since is not None
        }
    )
    yield HANDOVER_FAILING.with_samples(
        {(*labels, reason.code): 1 for labels, tracked in sets.items() for reason in tracked.failures}
    )
    yield HANDOVERS_FUNDED.with_samples(
        {
            labels: tracked.funded_handovers
            for labels, tracked in sets.items()
            if tracked.funded_handovers is not None
        }
    )
    yield HANDOVER_UNPAID.with_samples(
        {(str(job.destination.chain_id),): job.unpaid_wei / WEI_PER_ETHER for job in handovers}
    )
    yield FALSE_TABLE.with_samples(
        {
            (str(job.destination.chain_id), str(key), str(table.block)): 1
            for job in audits
            for key, table in job.false_tables.items()
        }
    )
    yield AUDIT_GAP.with_samples({(str(job.destination.chain_id),): job.gap_s for job in audits})
