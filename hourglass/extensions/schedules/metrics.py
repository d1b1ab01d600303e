"""Metrics of schedules."""

from collections.abc import Iterator

from prometheus_client.metrics_core import Metric as Family

from aggregator.metrics import COUNTER, GAUGE, define_metric
from hourglass.extensions.schedules.contracts.status import is_active
from hourglass.extensions.schedules.jobs.starts import StartWork

MAX_MEASURED = 100
"""Schedules of which a metric tells: anybody can make any number."""

DUE = define_metric(
    "schedules_due",
    GAUGE,
    "Due executions of schedules, by state. Failing ones could not be started.",
    "state",
)
DRY = define_metric(
    "schedule_dry_timestamp_seconds",
    GAUGE,
    "Estimated time at which a schedule's deposit is used up, for the active schedules with the most ether.",
    "schedule",
    "owner",
)
STARTED = define_metric("schedules_started_total", COUNTER, "Executions started for schedules.")
METRICS = (DUE, DRY, STARTED)


def schedule_families(work: StartWork | None) -> Iterator[Family]:
    """Metrics, all zero where no schedule is served."""
    pending = [] if work is None else [one for one in work.starts.all() if not one.is_started]
    stuck = [one for one in pending if one.progress.error]
    yield DUE.counted({("waiting",): len(pending) - len(stuck), ("failing",): len(stuck)})
    active = [one for one in (() if work is None else work.overview) if one.lasts_until and is_active(one)]
    richest = sorted(active, key=lambda one: one.balance_wei, reverse=True)[:MAX_MEASURED]
    yield DRY.counted({(str(one.schedule), str(one.owner)): one.lasts_until or 0 for one in richest})
    yield STARTED.one(0 if work is None else work.started)
