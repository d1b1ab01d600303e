"""Generates the reference page for the nodes' Prometheus metrics and alerts."""

from agent.telemetry.metrics import METRICS as AGENT
from aggregator.extensions.registry import METRICS as AGGREGATOR
from generators.prose import NOTE, table
from hourglass.monitoring.alerts.expressions import prometheus_duration
from hourglass.monitoring.alerts.rules import RULES, Rule
from hourglass.monitoring.metrics import BUCKETS_S


def page() -> str:
    """Return the content of docs/reference/metrics.md."""
    lines = [
        NOTE + "# Metrics\n",
        (
            "Every node with an `api` setting serves these metrics at `GET /metrics` (see "
            "[Monitoring](../operators/watch-a-node.md)). Times are in"
        ),
        "seconds. The `reason` label holds a [reason code](../reasons.md), and every code is initialized",
        "to 0 at startup. The standard `process_…` metrics are also exported.\n",
        f"The upper bounds of the histogram buckets are {', '.join(f'{bound:g}' for bound in BUCKETS_S)} seconds.\n",
    ]
    for title, metrics in (("Agent", AGENT), ("Aggregator", AGGREGATOR)):
        lines += [f"## {title}\n"]
        rows = (
            (
                f"`{metric.name}`",
                metric.kind.value,
                ", ".join(f"`{label}`" for label in metric.labels),
                metric.meaning,
            )
            for metric in metrics
        )
        lines += table(("metric", "type", "labels", "meaning"), rows)
    lines += [
        "## Alerts\n",
        ("`deploy/monitoring/alerts.yaml` defines these alert rules, each with a suggested remedy.\n"),
        *table(("alert", "severity", "condition", "must hold for"), map(_alert, RULES)),
    ]
    return "\n".join(lines)


def _alert(rule: Rule) -> tuple[str, ...]:
    return (
        f"`{rule.name}`",
        rule.severity.value,
        f"`{rule.condition}`",
        prometheus_duration(rule.after_s) if rule.after_s else "",
    )
