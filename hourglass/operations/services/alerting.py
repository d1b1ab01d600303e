"""Turns verdicts on services into the alerts and webhook notifications that nodes use."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from prometheus_client.metrics_core import GaugeMetricFamily

from hourglass.errors import HourglassError
from hourglass.extensions.services.health import ServiceHealth, ServiceProblem, ServiceState
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory, MetricSeries
from hourglass.monitoring.alerts.rules import MINUTE_S, AlertSeverity, Rule
from hourglass.monitoring.alerts.watch import send_notifications
from hourglass.monitoring.alerts.webhook import Webhook

METRIC = "affected_services"
REMEDY = "Run `hourglass status` in the project."
RULES = {
    state: Rule(name, MetricSeries(METRIC) > 0, after_s, severity, summary, REMEDY)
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


def _gaps_of(health: ServiceHealth) -> tuple[ServiceProblem, ...]:
    return tuple(problem for problem in health.problems if problem.state is ServiceState.UNKNOWN)


@dataclass(slots=True)
class ServiceAlerts:
    """The alerts of some services."""

    groups: list[AlertGroup] = field(
        default_factory=lambda: [AlertGroup(rule, {"job": "hourglass-services"}) for rule in RULES.values()]
    )
    _metrics: MetricHistory = field(default_factory=MetricHistory)
    _known: dict[str, ServiceHealth] = field(default_factory=dict)
    """Each service's latest verdict, unless that had a new gap and was better. A failed read resolves no alert."""

    def evaluate(self, verdicts: Sequence[ServiceHealth], now: float) -> None:
        """Update the alerts. The first verdicts fire at once, because nothing shows how long they have held."""
        unknown = []
        for health in verdicts:
            gaps = _gaps_of(health)
            known = self._known.get(health.name)
            unknown += [replace(health, problems=gaps)] if gaps else []
            # A gap through which the earlier problem was visible does not hide it now.
            if known is None or health.state.rank <= known.state.rank or set(gaps) <= set(_gaps_of(known)):
                self._known[health.name] = health
        ailing = [health for health in self._known.values() if health.state.rank < ServiceState.UNKNOWN.rank]
        earlier = () if self._metrics.now else (now - max(rule.after_s for rule in RULES.values()),)
        critical, at_risk, unreadable = self.groups
        for time in (*earlier, now):
            self._evaluate(
                critical, [health for health in ailing if health.state is ServiceState.UNHEALTHY], time
            )
        # A service that keeps changing between the two states gets at least the warning.
        covered = {alert.labels["service"] for alert in critical.alerts.values() if alert.is_firing}
        warned = [
            health for health in ailing if health.state is ServiceState.AT_RISK or health.name not in covered
        ]
        for time in (*earlier, now):
            self._evaluate(at_risk, warned, time)
            self._evaluate(unreadable, unknown, time)

    def _evaluate(self, group: AlertGroup, affected: Sequence[ServiceHealth], time: float) -> None:
        family = GaugeMetricFamily(METRIC, "", labels=["service"])
        causes = {}
        for health in affected:
            problem = health.problems[0]
            family.add_metric([health.name], 1)
            causes[health.name] = HourglassError(problem.reason, f"{problem.detail} {problem.advice}")
        self._metrics.update([family], time)
        group.evaluate(self._metrics, lambda _label, name: causes[name])

    async def notify(self, webhook: Webhook) -> None:
        """Send the due notifications. Raises WebhookError, after which the next call sends the current state."""
        await send_notifications(webhook, self.groups, lambda: self._metrics.now)
