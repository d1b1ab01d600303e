"""What Prometheus reads is what a node has counted."""

import math
from types import SimpleNamespace
from typing import cast

from aiohttp import ClientSession
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client.exposition import generate_latest
from prometheus_client.metrics_core import Metric as Family
from prometheus_client.parser import text_string_to_metric_families

from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.event_loop import EventLoopLag
from hourglass.monitoring.metrics import (
    BUCKETS_S,
    PROCESS,
    Histogram,
    Metric,
    MetricsExporter,
    MetricType,
    render_metrics,
)
from hourglass.monitoring.status_server import MonitoredNode, serve_status_api

REFUSALS = Metric("node_refusals_total", MetricType.COUNTER, 'Refused, "why"\\or not.', ("reason", "who"))
HEAD = Metric("node_head", MetricType.GAUGE, "Two\nlines.")


def read(text: str) -> dict[tuple[object, ...], float]:
    """By kind, name and labels, as a reader of another house finds them."""
    return {
        (family.type, family.documentation, sample.name, *sorted(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


@given(
    st.dictionaries(st.tuples(st.text(), st.text()), st.floats(allow_nan=False)), st.floats(allow_nan=False)
)
def test_whatever_a_label_says_and_whatever_the_value_is_it_is_read_as_it_was(
    counts: dict[tuple[str, ...], float], head: float
) -> None:
    found = read(render_metrics([REFUSALS.with_samples(counts), HEAD.with_value(head)]).decode())
    kind = "counter", REFUSALS.meaning
    assert found == {
        (*kind, REFUSALS.name, ("reason", reason), ("who", who)): count
        for (reason, who), count in counts.items()
    } | {("gauge", HEAD.meaning, HEAD.name): head}


def test_output_matches_the_official_client() -> None:
    steps = Histogram(Metric("node_step_seconds", MetricType.HISTOGRAM, "Steps.", ("step",)))
    for seconds in (0.001, 0.3, 2_000):
        steps.labels("sign").observe(seconds)
    families: list[Family] = [
        *steps.collect(),
        HEAD.with_value(None),
        HEAD.with_value(1_797_615_020),
        *PROCESS.collect(),
    ]
    ours, theirs = (
        read(render_metrics(families).decode()),
        read(generate_latest(_Collected(families)).decode()),
    )
    # The client adds when a histogram was made, as a metric of its own.
    assert ours == {key: value for key, value in theirs.items() if "_created" not in str(key[2])}
    assert sum("bucket" in str(key) for key in ours) == len(BUCKETS_S) + 1


def test_non_numeric_value_is_read_as_none() -> None:
    (value,) = read(render_metrics([HEAD.with_value(math.nan)]).decode()).values()
    assert math.isnan(value)


class _Collected:
    def __init__(self, families: list[Family]) -> None:
        self.families = families

    def collect(self) -> list[Family]:
        return self.families


async def test_its_numbers_are_served_as_a_version_that_every_reader_knows() -> None:
    """Metricbeat takes 0.0.4 alone."""

    async def numbers() -> bytes:
        return render_metrics([HEAD.with_value(7)])

    exposition = cast(MetricsExporter, SimpleNamespace(render_text=numbers, lag=EventLoopLag()))
    node = cast(MonitoredNode, SimpleNamespace(main_tasks=(), status=dict))
    async with (
        serve_status_api(node, exposition, ApiConfig(port=0)) as port,
        ClientSession() as reader,
        reader.get(f"http://127.0.0.1:{port}/metrics") as answer,
    ):
        assert answer.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
        assert (await answer.text()).endswith("node_head 7.0\n")
