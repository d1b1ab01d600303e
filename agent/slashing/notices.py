"""Holds what threatens the operator's stake, and reports it as metrics and log lines."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

import structlog
from prometheus_client.metrics_core import Metric as Family

from hourglass.errors import HourglassError
from hourglass.monitoring.alerts.alert_group import render_template
from hourglass.monitoring.alerts.rules import RULES
from hourglass.monitoring.metrics import Metric, MetricType
from hourglass.workflow.identifiers import OperatorSetId

MAX_NOTICES = 10
ACCUSED = Metric(
    "hourglass_agent_accusation_veto_timestamp_seconds",
    MetricType.GAUGE,
    f"The end of the veto window of each pending slash of the operator. A slasher's oldest {MAX_NOTICES} appear.",
    ("operator_set", "slasher", "slash"),
)
SLASHED = Metric(
    "hourglass_agent_slashed_ratio",
    MetricType.GAUGE,
    "The largest share of the operator's stake in a strategy that a transaction slashed. An operator set's largest "
    f"{MAX_NOTICES} of the past week appear.",
    ("operator_set", "transaction"),
)
SLASHER_PENDING = Metric(
    "hourglass_agent_leave_deadline_timestamp_seconds",
    MetricType.GAUGE,
    "The estimated time of `block`, the last in which leaving protects the stake from a pending slasher.",
    ("operator_set", "slasher", "block"),
)
SLASHER_CHANGED = Metric(
    "hourglass_agent_slasher_changed_block",
    MetricType.GAUGE,
    "The block in which a new slasher took effect, for a week.",
    ("operator_set", "slasher"),
)
UNKNOWN = Metric(
    "hourglass_agent_slashing_unknown",
    MetricType.GAUGE,
    "0 if the latest read of the operator set's slashes and slashers was complete, otherwise 1.",
    ("operator_set",),
)
METRICS = (ACCUSED, SLASHED, SLASHER_PENDING, SLASHER_CHANGED, UNKNOWN)
ALERTS = {
    ACCUSED.name: "HourglassOperatorAccused",
    SLASHED.name: "HourglassOperatorSlashed",
    SLASHER_PENDING.name: "HourglassSlasherPending",
    SLASHER_CHANGED.name: "HourglassSlasherChanged",
}

Samples = Mapping[tuple[str, ...], float]
"""A metric's values, by the labels after `operator_set`."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class SlashingNotices:
    """The latest findings for each operator set. A failed read leaves them in place."""

    operator: str
    _samples: dict[tuple[str, OperatorSetId], Samples] = field(default_factory=dict)
    _failures: dict[OperatorSetId, str | None] = field(default_factory=dict)

    def publish(self, metric: Metric, key: OperatorSetId, samples: Samples) -> None:
        """Replace an operator set's samples, and log each new one in the words of its alert."""
        new = samples.keys() - self._samples.get((metric.name, key), {}).keys()
        self._samples[metric.name, key] = samples
        for rule in (rule for rule in RULES if rule.name == ALERTS.get(metric.name)):
            for values in sorted(new):
                labels = dict(zip(metric.labels, (str(key), *values), strict=True), instance=self.operator)
                detail, advice = (
                    render_template(text, labels, samples[values]) for text in (rule.summary, rule.remedy)
                )
                log.error("slashing alert", alert=rule.name, detail=detail, advice=advice)

    def record_read(self, key: OperatorSetId, error: Exception | None) -> None:
        """Record the outcome of a read, and log a failure unless it repeats the previous one."""
        self.publish(UNKNOWN, key, {(): int(error is not None)})
        cause = (
            error.reason.code
            if isinstance(error, HourglassError)
            else type(error).__name__
            if error
            else None
        )
        if cause not in (None, self._failures.get(key)):
            log.warning("slashes could not be read", operator_set=str(key), cause=cause, detail=str(error))
        self._failures[key] = cause

    def metric_families(self) -> Iterator[Family]:
        """Yield the current values of the metrics."""
        for metric in METRICS:
            yield metric.with_samples(
                {
                    (str(key), *labels): value
                    for (name, key), samples in self._samples.items()
                    if name == metric.name
                    for labels, value in samples.items()
                }
            )
