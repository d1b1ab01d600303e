"""Turns verdicts on services into the alerts and webhook notifications that nodes use."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from prometheus_client.metrics_core import GaugeMetricFamily

from hourglass.errors import HourglassError
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory, MetricSeries
from hourglass.monitoring.alerts.rules import MINUTE_S, AlertSeverity, Rule
from hourglass.monitoring.alerts.watch import send_notifications
from hourglass.monitoring.alerts.webhook import Webhook

METRIC = "hourglass_service_state"
REMEDY = "Run `hourglass status` in the project."
RULES = {
    state: Rule(name, MetricSeries(f"{METRIC}_{state.value}") > 0, after_s, severity, summary, REMEDY)
    for state, name, after_s, severity, summary in (
        (
            ServiceState.UNHEALTHY,
            "HourglassServiceUnhealthy",
            2 * MINUTE_S,
            AlertSeverity.CRITICAL,
            "Service {{ $labels.service }} is not working.",
        ),
        (
            ServiceState.AT_RISK,
            "HourglassServiceAtRisk",
            5 * MINUTE_S,
            AlertSeverity.WARNING,
            "Service {{ $labels.service }} will stop working.",
        ),
        (
            ServiceState.UNKNOWN,
            "HourglassServiceUnknown",
            5 * MINUTE_S,
            AlertSeverity.WARNING,
            "Whether service {{ $labels.service }} works is unknown.",
        ),
    )
}
"""The rule for each state that needs attention."""


@dataclass(slots=True)
class ServiceAlerts:
    """The alerts of some services."""

    groups: list[AlertGroup] = field(
        default_factory=lambda: [AlertGroup(rule, {"job": "hourglass-services"}) for rule in RULES.values()]
    )
    _metrics: MetricHistory = field(default_factory=MetricHistory)

    def evaluate(self, verdicts: Sequence[ServiceHealth], now: float) -> None:
        """Update the alerts. The first verdicts fire at once, because nothing shows how long they have held."""
        families = [GaugeMetricFamily(f"{METRIC}_{state.value}", "", labels=["service"]) for state in RULES]
        for family, state in zip(families, RULES, strict=True):
            for health in verdicts:
                family.add_metric([health.name], health.state is state)
        causes = {health.name: health.problems[0] for health in verdicts if health.problems}

        def cause_of(_label: str, name: str) -> HourglassError:
            return HourglassError(causes[name].reason, f"{causes[name].detail} {causes[name].advice}")

        earlier = () if self._metrics.now else (now - max(rule.after_s for rule in RULES.values()),)
        for time in (*earlier, now):
            self._metrics.update(families, time)
            for group in self.groups:
                group.evaluate(self._metrics, cause_of)

    async def notify(self, webhook: Webhook) -> None:
        """Send the due notifications. Raises WebhookError, after which the next call sends the current state."""
        await send_notifications(webhook, self.groups, lambda: self._metrics.now)
