"""Generates the Prometheus alerting rules file from the built-in alert rules."""

import json

from hourglass.monitoring.alerts.expressions import prometheus_duration
from hourglass.monitoring.alerts.rules import RULES, Rule

HEADER = """\
# Alerts for agents and aggregators. `promtool test rules alerts_test.yaml` shows when each fires.
# Written by docs/generate.py from hourglass/monitoring/alerts/rules.py: change that, then run `make docs`.
groups:
  - name: hourglass
    interval: 5s
    rules:
"""


def page() -> str:
    """Return the contents of `deploy/monitoring/alerts.yaml`."""
    return HEADER + "\n".join(map(_format_rule, RULES))


def _format_rule(rule: Rule) -> str:
    lines = [
        f"- alert: {rule.name}",
        "  expr: >-",
        f"    {rule.condition}",
        *([f"  for: {prometheus_duration(rule.after_s)}"] if rule.after_s else []),
        f"  labels: {{severity: {rule.severity.value}}}",
        "  annotations:",
        f"    summary: {json.dumps(rule.summary)}",
        f"    description: {json.dumps(rule.remedy)}",
    ]
    return "".join(f"      {line}\n" for line in lines)
