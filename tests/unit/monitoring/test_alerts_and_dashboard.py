"""What `deploy/monitoring` looks at is what nodes export, and each alert fires when it should."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.system_tools import PROMTOOL, require

from agent.telemetry.metrics import METRICS as AGENT_METRICS
from aggregator.extensions.registry import METRICS as AGGREGATOR_METRICS
from hourglass.monitoring.metrics import Metric, MetricType
from hourglass.reasons import Reason

FOLDER = Path(__file__).parents[3] / "deploy" / "monitoring"
NAMED = re.compile(r"\bhourglass_(?:agent|aggregator)_\w+")
LABELS = re.compile(r"(\bhourglass_(?:agent|aggregator)_\w+)\{([^}]*)\}")
OF_PROMETHEUS = {"instance", "job"}


def series(metric: Metric) -> Iterator[str]:
    """The names under which Prometheus has it."""
    if metric.kind is MetricType.HISTOGRAM:
        yield from (f"{metric.name}_{part}" for part in ("bucket", "sum", "count"))
    else:
        yield metric.name


EXPORTED = {name: metric for metric in (*AGENT_METRICS, *AGGREGATOR_METRICS) for name in series(metric)}


def rules() -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = yaml.safe_load((FOLDER / "alerts.yaml").read_text("utf-8"))["groups"][0][
        "rules"
    ]
    return found


def expressions() -> list[str]:
    """Of all alerts and panels."""
    panels = json.loads((FOLDER / "dashboard.json").read_text("utf-8"))["panels"]
    return [rule["expr"] for rule in rules()] + [
        target["expr"] for panel in panels for target in panel.get("targets", ())
    ]


@pytest.mark.parametrize("expression", expressions())
def test_every_metric_that_is_looked_at_is_exported_with_these_labels(expression: str) -> None:
    for name in NAMED.findall(expression):
        assert name in EXPORTED
    for name, matchers in LABELS.findall(expression):
        labels = {matcher.split("=")[0].strip().rstrip("!") for matcher in matchers.split(",")}
        assert labels <= {*EXPORTED[name].labels, *OF_PROMETHEUS}


def test_every_reason_that_an_alert_names_exists() -> None:
    codes = {reason.code for reason in Reason}
    named = [
        alternatives for rule in rules() for alternatives in re.findall(r'reason=~?"([^"]+)"', rule["expr"])
    ]
    assert named
    for pattern in named:
        for alternative in pattern.split("|"):
            assert any(re.fullmatch(alternative, code) for code in codes), alternative


def test_every_alert_that_operators_read_of_exists() -> None:
    pages = ("operators/watch-a-node.md", "reference/monitoring.md")
    page = "".join((FOLDER.parents[1] / "docs" / name).read_text("utf-8") for name in pages)
    named = set(re.findall(r"\bHourglass[A-Z]\w+", page))
    assert named
    assert named <= {rule["alert"] for rule in rules()}


def test_every_alert_is_tested() -> None:
    tested = yaml.safe_load((FOLDER / "alerts_test.yaml").read_text("utf-8"))["tests"]
    fired = {case["alertname"] for test in tested for case in test["alert_rule_test"] if case["exp_alerts"]}
    assert fired == {rule["alert"] for rule in rules()}


@pytest.mark.processes
def test_alerts_fire_when_they_should_and_not_before() -> None:
    ran = subprocess.run(
        (*require(PROMTOOL), "test", "rules", "alerts_test.yaml"),
        cwd=FOLDER,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.mark.processes
def test_prometheus_understands_every_expression_of_the_dashboard(tmp_path: Path) -> None:
    asked = [
        expression.replace("$__rate_interval", "1m").replace("$instance", ".*")
        for expression in expressions()
    ]
    recorded = [{"record": f"panel:{number}", "expr": expression} for number, expression in enumerate(asked)]
    file = tmp_path / "rules.yaml"
    file.write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": recorded}]}), "utf-8")
    ran = subprocess.run(
        (*require(PROMTOOL), "check", "rules", str(file)), capture_output=True, text=True, check=False
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
