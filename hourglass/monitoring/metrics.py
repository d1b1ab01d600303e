"""Prometheus metrics: the metrics that all nodes share, types for defining more, and the text exposition format.

A node keeps its counts in plain Python values and converts them to metrics on each scrape. There is no global registry,
so a whole network can run in one process.
"""

import platform
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields
from enum import Enum
from itertools import accumulate, chain

from prometheus_client import ProcessCollector
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.metrics_core import Metric as Family
from prometheus_client.samples import Sample
from pydantic import BaseModel

from hourglass import __version__
from hourglass.errors import HourglassError
from hourglass.monitoring.event_loop import EventLoopLag, LoopThrottle
from hourglass.monitoring.readiness import NodeDependencies, Readiness
from hourglass.reasons import Reason

OTHER_LABEL = "other"
"""The label value that stands for all workflows or operators beyond a metric's limit."""

MAX_NAME_LENGTH = 64

BUCKETS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1_800)
"""The upper bounds of the histogram buckets, in seconds. They cover both quick signatures and the longest phases."""
PROCESS = ProcessCollector(registry=None)


class MetricType(Enum):
    """The Prometheus metric types."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class Metric:
    """The definition of a metric. Its name is prefixed with the node type, such as `hourglass_agent`."""

    name: str
    """The metric's exported name. The name includes the unit, and ends in `_total` for a counter."""
    kind: MetricType
    meaning: str
    labels: tuple[str, ...] = ()

    def with_samples(self, values: Mapping[tuple[str, ...], float]) -> Family:
        """Build a metric family from a mapping of label values to samples."""
        family_type = CounterMetricFamily if self.kind is MetricType.COUNTER else GaugeMetricFamily
        family = family_type(self.name, self.meaning, labels=self.labels)
        for labels, value in values.items():
            family.add_metric(labels, value)
        return family

    def with_value(self, value: float | None) -> Family:
        """Build a metric family with a single unlabelled sample, or with no sample if `value` is None."""
        return self.with_samples({} if value is None else {(): value})

    def with_names(self, names: Mapping[str, str]) -> Family:
        """Build an info metric, which dashboards join to show a name for each ID. Third parties choose some names."""
        return self.with_samples(
            {
                (key, "".join(c if c.isprintable() else "?" for c in name[:MAX_NAME_LENGTH])): 1
                for key, name in names.items()
                if name
            }
        )


@dataclass(slots=True)
class DurationBuckets:
    """The data of one histogram series: the number of durations in each bucket, and the sum of all durations.

    Each duration is counted in only one of the buckets that `BUCKETS_S` defines.
    """

    counts: list[int] = field(default_factory=lambda: [0] * (len(BUCKETS_S) + 1))
    total_s: float = 0.0

    def observe(self, seconds: float) -> None:
        """Record one duration."""
        self.counts[bisect_left(BUCKETS_S, seconds)] += 1
        self.total_s += seconds


@dataclass(frozen=True, slots=True)
class Histogram:
    """A histogram of durations with labels. It is not thread-safe.

    This class replaces the histogram of `prometheus_client`, which uses locks and is ten times slower.
    """

    metric: Metric
    _series: dict[tuple[str, ...], DurationBuckets] = field(default_factory=dict)

    def labels(self, *values: str) -> DurationBuckets:
        """Return the series with these label values, creating and exporting it on first use."""
        return self._series.setdefault(values, DurationBuckets())

    def collect(self) -> Iterator[Family]:
        """Yield the histogram's current values as a metric family."""
        family = HistogramMetricFamily(self.metric.name, self.metric.meaning, labels=self.metric.labels)
        limits = [*(str(float(limit)) for limit in BUCKETS_S), "+Inf"]
        for labels, series in self._series.items():
            buckets = list(zip(limits, map(float, accumulate(series.counts)), strict=True))
            family.add_metric(labels, buckets, series.total_s)
        yield family


def bounded_label(value: str, used: set[str], limit: int) -> str:
    """Return `value` if it is among the first `limit` distinct values, which `used` collects, or else `OTHER_LABEL`."""
    if len(used) < limit:
        used.add(value)
    return value if value in used else OTHER_LABEL


def count_by_reason(metric: Metric, counts: Mapping[Reason, int]) -> Family:
    """Build a metric family with one sample per reason code, including codes whose count is zero.

    Prometheus detects an increase by comparing two samples. Without an initial zero, it would miss the first occurrence
    of a code.
    """
    return metric.with_samples({(reason.code,): counts.get(reason, 0) for reason in Reason})


@dataclass(frozen=True, slots=True)
class CommonMetrics:
    """Definitions of the metrics that both agents and aggregators export."""

    build: Metric
    setting: Metric
    check: Metric
    head: Metric
    head_time: Metric
    certificate: Metric
    clock: Metric
    lag: Metric

    @classmethod
    def for_node(cls, node: str) -> CommonMetrics:
        """Define the common metrics for a node type. `node` is "agent" or "aggregator"."""
        name = f"hourglass_{node}"
        gauge = MetricType.GAUGE
        return cls(
            Metric(
                f"{name}_build_info",
                gauge,
                "Always 1. The labels give the Hourglass and Python versions.",
                ("version", "python"),
            ),
            Metric(
                f"{name}_setting",
                gauge,
                "Value of each numeric or boolean setting. True is 1 and false is 0.",
                ("name",),
            ),
            Metric(
                f"{name}_check_passes", gauge, "1 if the named /readyz check passes, otherwise 0.", ("check",)
            ),
            Metric(f"{name}_chain_head_block", gauge, "Number of the RPC endpoint's head block."),
            Metric(
                f"{name}_chain_head_timestamp_seconds",
                gauge,
                "Unix timestamp of the RPC endpoint's head block.",
            ),
            Metric(
                f"{name}_bus_certificate_expiry_timestamp_seconds",
                gauge,
                "Unix timestamp at which the first TLS certificate of the bus servers expires. Read once an hour.",
            ),
            Metric(
                f"{name}_clock_ahead_seconds",
                gauge,
                "How far the node's clock is ahead of the bus server's clock. Negative if it is behind.",
            ),
            Metric(
                f"{name}_event_loop_lag_max_seconds",
                gauge,
                "Longest event loop stall in the last one to two minutes, caused by a blocking task or an "
                "overloaded machine.",
            ),
        )

    @property
    def all_metrics(self) -> tuple[Metric, ...]:
        """All common metric definitions."""
        return tuple(getattr(self, metric_field.name) for metric_field in fields(self))


@dataclass(frozen=True, slots=True)
class MetricsExporter:
    """Collects one node's metrics and renders them in the Prometheus text format."""

    common: CommonMetrics
    settings: BaseModel
    dependencies: NodeDependencies
    readiness: Readiness
    node_metrics: Callable[[], Iterable[Family | None]]
    """A function that yields the metrics of this node type. It may also yield None, to let other tasks run."""
    lag: EventLoopLag = field(default_factory=EventLoopLag)

    async def render_text(self) -> bytes:
        """Run the readiness checks and render the current metrics in the Prometheus text format."""
        return render_metrics(await self.metric_families(await self.readiness.run_checks()))

    async def metric_families(self, failures: Mapping[str, HourglassError | None]) -> list[Family]:
        """Collect the current metrics.

        The caller must first run the readiness checks, which refresh the chain data. `failures` holds the results of
        these checks.
        """
        if failures.get("bus") is None:
            await self.dependencies.refresh_certificate_expiry()
        checks: dict[tuple[str, ...], float] = {
            (name,): float(failure is None) for name, failure in failures.items()
        }
        families = await LoopThrottle().collect(
            chain(self._common_metric_families(checks), self.node_metrics())
        )
        return [family for family in families if family is not None]

    def _common_metric_families(self, checks: Mapping[tuple[str, ...], float]) -> Iterator[Family]:
        common = self.common
        head = self.dependencies.head
        yield common.build.with_samples({(__version__, platform.python_version()): 1})
        yield common.setting.with_samples({(name,): value for name, value in numeric_settings(self.settings)})
        yield common.check.with_samples(checks)
        yield common.head.with_value(None if head is None else head.number)
        yield common.head_time.with_value(None if head is None else head.timestamp)
        yield common.certificate.with_value(self.dependencies.certified_until)
        yield common.clock.with_value(self.dependencies.bus.clock_ahead_s)
        yield common.lag.with_value(self.lag.max_lag_s)
        yield from PROCESS.collect()


def numeric_settings(settings: BaseModel, prefix: str = "") -> Iterator[tuple[str, float]]:
    """Yield the dotted name and the value of every numeric or boolean setting."""
    for name in type(settings).model_fields:
        match getattr(settings, name):
            case BaseModel() as section:
                yield from numeric_settings(section, f"{prefix}{name}.")
            case int() | float() as value:
                yield prefix + name, float(value)
            case _:
                pass


CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
"""The HTTP content type of the metrics: version 0.0.4 of the Prometheus text format, which all scrapers support.

The official client defaults to version 1.0.0, which Metricbeat rejects. These metrics need no feature of that version.
"""


def render_metrics(families: Iterable[Family]) -> bytes:
    """Render metric families in the Prometheus text format."""
    return "".join(line for family in families for line in _format_family(family)).encode()


def _format_family(family: Family) -> Iterator[str]:
    name = f"{family.name}_total" if family.type == "counter" else family.name
    meaning = family.documentation.replace("\\", r"\\").replace("\n", r"\n")
    yield f"# HELP {name} {meaning}\n# TYPE {name} {family.type}\n"
    for sample in family.samples:
        yield f"{sample.name}{_format_labels(sample)} {float(sample.value)!r}\n"


def _format_labels(sample: Sample) -> str:
    if not sample.labels:
        return ""
    return (
        "{"
        + ",".join([f'{name}="{_escape_label_value(value)}"' for name, value in sample.labels.items()])
        + "}"
    )


def _escape_label_value(value: str) -> str:
    return value.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
