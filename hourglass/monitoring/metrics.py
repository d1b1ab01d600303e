"""Metrics for Prometheus, in its text format: the common ones of every node, and the types to define others.

A node counts in plain values, which become metrics on request. Nothing is global: a whole network may run in one
process.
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
from hourglass.monitoring.event_loop import EventLoopLag, LoopShare
from hourglass.monitoring.readiness import NodeDependencies, Readiness
from hourglass.reasons import Reason

BUCKETS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1_800)
"""The limits of histograms' buckets, from the time of a signature to that of the longest phases."""
PROCESS = ProcessCollector(registry=None)
"""Metrics of the current process."""


class MetricType(Enum):
    """Prometheus' types."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class Metric:
    """A metric without a value. Its name begins with its node's."""

    name: str
    """The exported name, with its unit, and `_total` for a counter."""
    kind: MetricType
    meaning: str
    labels: tuple[str, ...] = ()

    def counted(self, values: Mapping[tuple[str, ...], float]) -> Family:
        """The metric with a value for each combination of labels."""
        made = CounterMetricFamily if self.kind is MetricType.COUNTER else GaugeMetricFamily
        family = made(self.name, self.meaning, labels=self.labels)
        for labels, value in values.items():
            family.add_metric(labels, value)
        return family

    def one(self, value: float | None) -> Family:
        """The metric without labels; None: no value now."""
        return self.counted({} if value is None else {(): value})

    def histogram(self) -> "Histogram":
        """A histogram of seconds."""
        return Histogram(self)


@dataclass(slots=True)
class Durations:
    """How many were at most as long as each limit of `BUCKETS_S`, and longer than the one before."""

    counts: list[int] = field(default_factory=lambda: [0] * (len(BUCKETS_S) + 1))
    total_s: float = 0.0

    def observe(self, seconds: float) -> None:
        """Count one."""
        self.counts[bisect_left(BUCKETS_S, seconds)] += 1
        self.total_s += seconds


@dataclass(frozen=True, slots=True)
class Histogram:
    """Durations by label. For one thread: the client's own, which takes two locks for each, costs ten times as much."""

    metric: Metric
    _found: dict[tuple[str, ...], Durations] = field(default_factory=dict)

    def labels(self, *values: str) -> Durations:
        """The durations with these labels, which are shown from now on."""
        return self._found.setdefault(values, Durations())

    def collect(self) -> Iterator[Family]:
        """The metric as of now."""
        family = HistogramMetricFamily(self.metric.name, self.metric.meaning, labels=self.metric.labels)
        limits = [*(str(float(limit)) for limit in BUCKETS_S), "+Inf"]
        for labels, found in self._found.items():
            buckets = list(zip(limits, map(float, accumulate(found.counts)), strict=True))
            family.add_metric(labels, buckets, found.total_s)
        yield family


def reasons_counted(metric: Metric, counts: Mapping[Reason, int]) -> Family:
    """Counts for all reasons, also 0, so that the first occurrence of one is a visible increase."""
    return metric.counted({(reason.code,): counts.get(reason, 0) for reason in Reason})


@dataclass(frozen=True, slots=True)
class CommonMetrics:
    """The metrics that every node has, with its name."""

    build: Metric
    setting: Metric
    check: Metric
    head: Metric
    head_time: Metric
    certificate: Metric
    clock: Metric
    lag: Metric

    @classmethod
    def for_node(cls, node: str) -> "CommonMetrics":
        """`node`: agent or aggregator."""
        name, gauge = f"hourglass_{node}", MetricType.GAUGE
        return cls(
            Metric(
                f"{name}_build_info", gauge, "Always 1; the labels name the release.", ("version", "python")
            ),
            Metric(f"{name}_setting", gauge, "Each numeric setting; true and false are 1 and 0.", ("name",)),
            Metric(f"{name}_check_passes", gauge, "1 if a check of /readyz passes, else 0.", ("check",)),
            Metric(f"{name}_chain_head_block", gauge, "The endpoint's newest block."),
            Metric(
                f"{name}_chain_head_timestamp_seconds",
                gauge,
                "That block's time, in seconds since 1970.",
            ),
            Metric(
                f"{name}_bus_certificate_expiry_timestamp_seconds",
                gauge,
                "When the first certificate of the bus's servers expires, in seconds since 1970; read once an hour.",
            ),
            Metric(
                f"{name}_clock_ahead_seconds",
                gauge,
                "How far the node's clock is ahead of the bus server's; negative: behind.",
            ),
            Metric(
                f"{name}_event_loop_lag_max_seconds",
                gauge,
                "The longest time in the last one to two minutes for which the node did nothing else, since one task "
                "or the machine held it up.",
            ),
        )

    @property
    def all(self) -> tuple[Metric, ...]:
        """All of these metrics."""
        return tuple(getattr(self, one.name) for one in fields(self))


@dataclass(frozen=True, slots=True)
class Exposition:
    """One node's metrics in Prometheus' format."""

    common: CommonMetrics
    settings: BaseModel
    surroundings: NodeDependencies
    readiness: Readiness
    own: Callable[[], Iterable[Family | None]]
    """The node's own metrics. None stands between two steps of one that takes long."""
    lag: EventLoopLag = field(default_factory=EventLoopLag)

    async def text(self) -> bytes:
        """The present metrics as text."""
        return text_of(await self.families(await self.readiness.failures()))

    async def families(self, failures: Mapping[str, HourglassError | None]) -> list[Family]:
        """The present metrics, with these results of the readiness checks, which also read the chain's values."""
        if failures.get("bus") is None:
            await self.surroundings.look_at_certificate()
        checks: dict[tuple[str, ...], float] = {
            (name,): float(failure is None) for name, failure in failures.items()
        }
        found = await LoopShare().each(chain(self._common(checks), self.own()))
        return [one for one in found if one is not None]

    def _common(self, checks: Mapping[tuple[str, ...], float]) -> Iterator[Family]:
        common, head = self.common, self.surroundings.head
        yield common.build.counted({(__version__, platform.python_version()): 1})
        yield common.setting.counted({(name,): value for name, value in numbers_in(self.settings)})
        yield common.check.counted(checks)
        yield common.head.one(None if head is None else head.number)
        yield common.head_time.one(None if head is None else head.timestamp)
        yield common.certificate.one(self.surroundings.certified_until)
        yield common.clock.one(self.surroundings.bus.clock_ahead_s)
        yield common.lag.one(self.lag.longest_s)
        yield from PROCESS.collect()


def numbers_in(settings: BaseModel, prefix: str = "") -> Iterator[tuple[str, float]]:
    """Every numeric or boolean setting, by its name in the settings' file."""
    for name in type(settings).model_fields:
        match getattr(settings, name):
            case BaseModel() as section:
                yield from numbers_in(section, f"{prefix}{name}.")
            case int() | float() as value:
                yield prefix + name, float(value)
            case _:
                pass


CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
"""Every reader supports this version. The official client's 1.0.0 differs only in names that no metric here has, and
Metricbeat refuses it."""


def text_of(families: Iterable[Family]) -> bytes:
    """All metrics with their values, as text."""
    return "".join(line for family in families for line in _lines(family)).encode()


def _lines(family: Family) -> Iterator[str]:
    name = f"{family.name}_total" if family.type == "counter" else family.name
    meaning = family.documentation.replace("\\", r"\\").replace("\n", r"\n")
    yield f"# HELP {name} {meaning}\n# TYPE {name} {family.type}\n"
    for sample in family.samples:
        yield f"{sample.name}{_labels(sample)} {float(sample.value)!r}\n"


def _labels(sample: Sample) -> str:
    if not sample.labels:
        return ""
    return "{" + ",".join([f'{name}="{_quoted(value)}"' for name, value in sample.labels.items()]) + "}"


def _quoted(value: str) -> str:
    return value.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
