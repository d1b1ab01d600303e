"""What nodes tell Prometheus."""

from agent.metrics import METRICS as AGENT
from generators.prose import NOTE, table
from hourglass.extensions.registry import METRICS as AGGREGATOR
from hourglass.monitoring.alerts.expressions import prometheus_duration
from hourglass.monitoring.alerts.rules import RULES, Rule
from hourglass.monitoring.metrics import BUCKETS_S


def page() -> str:
    """docs/reference/metrics.md."""
    lines = [
        NOTE + "# Metrics\n",
        "`GET /metrics` of every node that has an `api`: [watch-a-node.md](../operators/watch-a-node.md). Times are in",
        "seconds. The label `reason` is a code of [reasons.md](../reasons.md); every code is present from the start,",
        "with 0. The usual `process_…` metrics are there, too.\n",
        f"Histograms count up to {', '.join(f'{one:g}' for one in BUCKETS_S)} seconds.\n",
    ]
    for title, metrics in (("Agent", AGENT), ("Aggregator", AGGREGATOR)):
        lines += [f"## {title}\n"]
        rows = (
            (
                f"`{one.name}`",
                one.kind.value,
                ", ".join(f"`{label}`" for label in one.labels),
                one.meaning,
            )
            for one in metrics
        )
        lines += table(("metric", "type", "labels", "meaning"), rows)
    lines += [
        "## Alerts\n",
        "[alerts.yaml](../../deploy/monitoring/alerts.yaml) has these rules with a remedy for each.\n",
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
