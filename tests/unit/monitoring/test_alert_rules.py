"""A node's own look at its numbers comes to the same as Prometheus'."""

import re
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric as Family

from aggregator.metrics import AggregatorMetrics
from hourglass.errors import HourglassError
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import RETENTION_S, Increase, MetricHistory, MetricSeries
from hourglass.monitoring.alerts.rules import RULES
from hourglass.reasons import Reason

TESTS = Path(__file__).parents[3] / "deploy" / "monitoring" / "alerts_test.yaml"
SPAN = re.compile(r"(\d+)([sm])")
RUN = re.compile(r"(-?[\d.]+)([+-][\d.]+)?x(\d+)")
"""As promtool reads it: the first value, what each step adds, how many steps."""


def promtool_tests() -> list[dict[str, Any]]:
    """What `promtool test rules` is given."""
    found: list[dict[str, Any]] = yaml.safe_load(TESTS.read_text("utf-8"))["tests"]
    return found


def seconds(text: str) -> int:
    number, unit = SPAN.fullmatch(text).groups()  # type: ignore[union-attr]
    return int(number) * (60 if unit == "m" else 1)


def values(notation: str) -> Iterator[float]:
    for first, step, times in RUN.findall(notation):
        yield from (float(first) + number * float(step or 0) for number in range(int(times) + 1))


def family(series: str, value: float) -> Family:
    name, _, labels = series.partition("{")
    named = dict(re.findall(r'(\w+)="([^"]*)"', labels))
    kind = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    made: Family = kind(name, "", labels=tuple(named))
    made.add_metric(tuple(named.values()), value)  # type: ignore[attr-defined]
    return made


def unexplained(_label: str, _value: str) -> HourglassError | None:
    return None


@pytest.mark.parametrize("test", promtool_tests(), ids=lambda test: str(test["name"]))
def test_promtool_test_cases_fire_the_same_alerts_in_process(test: dict[str, Any]) -> None:
    groups = {rule.name: AlertGroup(rule, {}) for rule in RULES}
    lines = {series["series"]: list(values(series["values"])) for series in test["input_series"]}
    asked = {(seconds(case["eval_time"]), case["alertname"]): case for case in test["alert_rule_test"]}
    numbers, answered = MetricHistory(), set()
    for step in count():
        now = step * seconds(test["interval"])
        told = [family(series, line[step]) for series, line in lines.items() if step < len(line)]
        if not told:
            break
        numbers.update(told, now)
        for name, group in groups.items():
            group.evaluate(numbers, unexplained)
            if (now, name) in asked:
                answered.add((now, name))
                assert fired(group) == expected(asked[now, name]), (now, name)
    assert answered == asked.keys()


def fired(group: AlertGroup) -> list[tuple[dict[str, str], dict[str, str]]]:
    return [
        (dict(alert.labels), dict(alert.annotations)) for alert in group.alerts.values() if alert.is_firing
    ]


def expected(asked: dict[str, Any]) -> list[tuple[dict[str, str], dict[str, str]]]:
    return [
        ({"alertname": asked["alertname"], **case["exp_labels"]}, case["exp_annotations"])
        for case in asked["exp_alerts"]
    ]


def test_a_rise_is_forgotten_after_its_window_and_what_was_there_before_is_none() -> None:
    refused = Increase(MetricSeries("refused_total"), 600)
    numbers = MetricHistory()
    for now, value in ((0, 7), (60, 7), (120, 9), (700, 9), (730, 9)):
        numbers.update([family("refused_total", value)], now)
        assert list(refused.evaluate(numbers).values()) == [2 if now in (120, 700) else 0]


def test_memory_of_rises_does_not_grow_with_time() -> None:
    numbers = MetricHistory()
    for now in range(0, 3 * RETENTION_S, 5):
        numbers.update([family("refused_total", now)], now)
    (rises,) = numbers._increases.values()
    assert len(rises) <= RETENTION_S / 30
    assert Increase(MetricSeries("refused_total"), RETENTION_S).evaluate(numbers) == {
        frozenset(): pytest.approx(RETENTION_S, rel=0.01)
    }


def test_no_rule_looks_further_back_than_is_remembered() -> None:
    with pytest.raises(ValueError, match="retained for only"):
        Increase(MetricSeries("refused_total"), RETENTION_S + 1)


def test_an_alert_says_why_where_that_is_known() -> None:
    rule = next(rule for rule in RULES if rule.name == "HourglassBusLags")
    group, numbers = AlertGroup(rule, {"instance": "0xaa"}), MetricHistory()
    series = 'hourglass_agent_refusals_total{reason="bus_full"}'
    for now in range(0, 600, 5):
        numbers.update([family(series, now)], now)
        group.evaluate(
            numbers, lambda label, _: HourglassError(Reason.BUS_FULL) if label == "reason" else None
        )
    ((_, annotations),) = fired(group)
    assert annotations["summary"] == "0xaa is losing messages: bus_full."
    assert annotations["reason"] == f"bus_full: {Reason.BUS_FULL.summary} → {Reason.BUS_FULL.advice}"


@pytest.mark.parametrize(
    ("alert", "series"),
    [
        ("HourglassOperatorFloods", 'hourglass_aggregator_operator_ignored_total{operator="0xbb"}'),
        (
            "HourglassStrangersCapped",
            'hourglass_aggregator_transactions_total{call="executeSchedule",outcome="strangers_capped"}',
        ),
    ],
)
def test_first_event_of_a_new_series_raises_its_alert(alert: str, series: str) -> None:
    (rule,) = (rule for rule in RULES if rule.name == alert)
    history = MetricHistory()
    history.update([family("refused_total", 0)], 0)
    history.update([family("refused_total", 0), family(series, 1)], 5)
    assert list(rule.condition.evaluate(history).values()) == [1]


def test_prometheus_gets_a_zero_before_the_first_capped_transaction() -> None:
    samples = [sample for family in AggregatorMetrics().event_metric_families() for sample in family.samples]
    assert {sample.value for sample in samples if sample.labels.get("outcome") == "strangers_capped"} == {0}
