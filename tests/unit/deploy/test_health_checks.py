"""A health check's timeout outlasts the timeouts inside it, so that a slow but ready node counts as healthy."""

import re
from pathlib import Path

import pytest

from hourglass.bus import node_health
from hourglass.monitoring import probe, readiness

DEPLOY = Path(__file__).parents[3] / "deploy"
PROBE_START_S = 6
"""The longest time that Docker took to run the probe, with two Compose networks and two busy loops on two cores."""


@pytest.mark.parametrize(
    ("file", "pattern", "inner_s"),
    [
        ("Dockerfile", r"HEALTHCHECK .*--timeout=(\d+)s", PROBE_START_S + probe.TIMEOUT_S),
        ("compose/compose.yaml", r" timeout: (\d+)s", PROBE_START_S + probe.TIMEOUT_S),
        ("helm/hourglass/templates/statefulset.yaml", r"timeoutSeconds: (\d+)", readiness.CHECK_TIMEOUT_S),
    ],
    ids=["image", "compose", "helm"],
)
def test_the_engine_waits_longer_than_the_check_that_it_runs(file, pattern, inner_s):
    timeouts = re.findall(pattern, (DEPLOY / file).read_text("utf-8"))
    assert min(map(int, timeouts)) > inner_s


def test_the_probe_waits_longer_than_the_nodes_own_checks():
    assert probe.TIMEOUT_S > readiness.CHECK_TIMEOUT_S > node_health.CHECK_TIMEOUT_S
