"""Metrics of schedules."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.extensions.schedules.jobs.renewal_funds import LowAccount
from aggregator.extensions.schedules.jobs.renewals import DueRenewal
from aggregator.extensions.schedules.jobs.starts import StartWork
from aggregator.metrics import COUNTER, GAUGE, define_metric
from hourglass.extensions.schedules.contracts.listing import attribute_funds

MAX_SCHEDULE_SERIES = 100
"""Maximum number of schedules that the metrics report individually. Anyone can create any number of schedules."""

DUE = define_metric(
    "schedules_due",
    GAUGE,
    "Number of due scheduled executions, by state. The state `failing` means that a start or renewal failed. Its "
    "reason is `deposit`, `daily_limit`, `gas_price`, `transaction` if it could not be sent, or a reason code.",
    "state",
    "reason",
)
DEPOSIT_EXHAUSTION_TIME = define_metric(
    "schedule_dry_timestamp_seconds",
    GAUGE,
    "Estimated time at which a schedule's deposit or its sponsor's balance is used up, for the active schedules "
    "with the most ether. A "
    "renewal account appears, with the time of its last check, while it cannot pay for renewing each running stream.",
    "schedule",
    "owner",
)
STARTED = define_metric("schedules_started_total", COUNTER, "Executions started for schedules.")
ABANDONED = define_metric(
    "schedule_events_abandoned_total",
    COUNTER,
    "Events of creators' own schedules that were too old or too long to start, or whose last execution failed.",
)
METRICS = (DUE, DEPOSIT_EXHAUSTION_TIME, STARTED, ABANDONED)


def schedule_metric_families(
    work: StartWork | None, renewals: Iterable[DueRenewal] = (), low_accounts: Sequence[LowAccount] = ()
) -> Iterator[Family]:
    """Yield the schedule metrics. Counts are zero if the node serves no schedules."""
    counts: Counter[tuple[str, ...]] = Counter({("waiting", ""): 0, ("failing", ""): 0})
    if work is not None:
        causes = (
            work.failure_cause(start) for start in work.starts.iter_occurrences() if not start.is_started
        )
        counts.update(("failing" if cause else "waiting", cause) for cause in causes)
    counts.update(("failing", renewal.obstacle) for renewal in renewals if renewal.obstacle)
    yield DUE.with_samples(counts)
    active = [
        overview
        for overview in (() if work is None else work.overview)
        if overview.lasts_until and overview.is_active
    ]
    funds = attribute_funds(active)
    richest = sorted(active, key=lambda overview: funds[overview.schedule], reverse=True)[
        :MAX_SCHEDULE_SERIES
    ]
    times = [(overview.schedule, overview.owner, overview.lasts_until or 0) for overview in richest]
    times += low_accounts[:MAX_SCHEDULE_SERIES]
    yield DEPOSIT_EXHAUSTION_TIME.with_samples(
        {(str(account), str(owner)): at for account, owner, at in times}
    )
    yield STARTED.with_value(0 if work is None else work.started)
    yield ABANDONED.with_value(0 if work is None else work.abandoned)
