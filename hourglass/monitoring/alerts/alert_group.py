"""Tracks the state of one rule's alerts (pending, firing or resolved) and which of them the webhook has received.

An alert fires after its condition has held for the rule's `after_s`, and resolves after the condition has been false
for the same time. Notifications for one rule are also at least `after_s` apart. A flapping condition is therefore
reported once, and a hundred operators that fail in sequence cause only a few notifications.

There is no queue. Each notification is built by comparing the current state with what was last sent, so a webhook that
was down receives the current state. A notification may arrive even though its response is lost, so every alert that was
ever sent is also reported as resolved, up to MAX_UNREPORTED_RESOLUTIONS.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

from hourglass.common.timestamps import format_timestamp
from hourglass.errors import HourglassError
from hourglass.monitoring.alerts.expressions import Labels, MetricHistory
from hourglass.monitoring.alerts.rules import Rule

REPEAT_INTERVAL_S = 4 * 3_600
"""Interval at which a firing alert is sent again. It matches Alertmanager's default."""
MAX_UNREPORTED_RESOLUTIONS = 1_024
"""Maximum number of one rule's resolved alerts that wait for the webhook. Labels such as a release's digest keep
changing, so their alerts would otherwise pile up while the webhook is down.
"""

CauseOf = Callable[[str, str], HourglassError | None]
"""A function that returns the error that caused an alert, or None if the cause is unknown.

The arguments are the name and value of one of the alert's labels.
"""


@dataclass(frozen=True, slots=True)
class Alert:
    """The state of one alert. Times are Unix timestamps."""

    labels: Mapping[str, str]
    annotations: Mapping[str, str]
    since: float
    """The time at which the alert's condition became true."""
    last_true_at: float
    """The last time at which the alert's condition was true."""
    fired_at: float | None = None
    resolved_at: float | None = None

    @property
    def is_firing(self) -> bool:
        """True if the alert has fired and has not been resolved."""
        return self.fired_at is not None and self.resolved_at is None


@dataclass(frozen=True, slots=True)
class Notification:
    """The firing and resolved alerts of one rule, sent to the webhook in one request."""

    firing: Mapping[Labels, Alert]
    resolved: Mapping[Labels, Alert]
    """The alerts that are reported as resolved. Each was sent as firing earlier, though receipt may be unconfirmed."""
    truncated: int = 0
    """The number of alerts that `Rule.max_alerts` left out."""


@dataclass(slots=True)
class AlertGroup:
    """The alerts of one rule on one node."""

    rule: Rule
    node: Mapping[str, str]
    """The labels that identify the node."""
    alerts: dict[Labels, Alert] = field(default_factory=dict)
    _sent: frozenset[Labels] = frozenset()
    """Alerts that were sent as firing, whether or not the webhook confirmed receipt."""
    _acknowledged: frozenset[Labels] = frozenset()
    """Alerts that the webhook has confirmed receiving as firing."""
    _acknowledged_at: float = float("-inf")

    def evaluate(self, metrics: MetricHistory, cause_of: CauseOf) -> None:
        """Evaluate the rule on the current metrics and update the state of its alerts."""
        now = metrics.now
        held = self.rule.condition.evaluate(metrics)
        for labels, value in held.items():
            known = self.alerts.get(labels)
            alert = Alert(
                *self._labels_and_annotations(labels, value, cause_of),
                since=now if known is None else known.since,
                last_true_at=now,
                fired_at=None if known is None else known.fired_at,
            )
            if alert.fired_at is None and now - alert.since >= self.rule.after_s:
                alert = replace(alert, fired_at=now)
            self.alerts[labels] = alert
        for labels in self.alerts.keys() - held.keys():
            self._resolve_if_cleared(labels, now)
        resolved = [labels for labels, alert in self.alerts.items() if alert.resolved_at is not None]
        if oldest := resolved[:-MAX_UNREPORTED_RESOLUTIONS]:
            self._sent = self._sent.difference(oldest)
            for labels in oldest:
                del self.alerts[labels]

    def _resolve_if_cleared(self, labels: Labels, now: float) -> None:
        alert = self.alerts[labels]
        if alert.is_firing and now - alert.last_true_at >= self.rule.after_s:
            alert = self.alerts[labels] = replace(alert, resolved_at=now)
        if not alert.is_firing and labels not in self._sent:
            del self.alerts[labels]

    def _labels_and_annotations(
        self, series_labels: Labels, value: float, cause_of: CauseOf
    ) -> tuple[Mapping[str, str], Mapping[str, str]]:
        rule = self.rule
        labels = {**self.node, **dict(series_labels), "alertname": rule.name, "severity": rule.severity.value}
        annotations = {
            "summary": render_template(rule.summary, labels, value),
            "description": render_template(rule.remedy, labels, value),
        }
        for cause in filter(None, (cause_of(*label) for label in sorted(series_labels) if rule.shows_cause)):
            annotations["reason"] = f"{cause.reason.code}: {cause}"
        return labels, annotations

    def next_notification(self, now: float) -> Notification | None:
        """Return the next notification to send, or None if none is due."""
        firing = {labels: alert for labels, alert in self.alerts.items() if alert.is_firing}
        over = {labels: self.alerts[labels] for labels in self._sent - firing.keys()}
        silent_s = now - self._acknowledged_at
        has_changes = over or firing.keys() != self._acknowledged
        if silent_s < self.rule.after_s or not (has_changes or (firing and silent_s >= REPEAT_INTERVAL_S)):
            return None
        # The oldest alerts that the webhook lacks go first, so that newer ones cannot keep them out.
        listed = sorted(firing, key=lambda labels: labels in self._acknowledged)[: self.rule.max_alerts]
        resolved = list(over)[: self.rule.max_alerts]
        self._sent = self._sent.union(listed)
        return Notification(
            {labels: firing[labels] for labels in listed},
            {labels: over[labels] for labels in resolved},
            len(firing) + len(over) - len(listed) - len(resolved),
        )

    def acknowledge(self, notice: Notification, now: float) -> None:
        """Record that the webhook has accepted the notification."""
        # `evaluate` may have dropped alerts while the notification was in flight.
        received = notice.firing.keys() & self.alerts.keys()
        self._sent = self._sent.difference(notice.resolved) | received
        self._acknowledged = (self._acknowledged & self._sent) | received
        self._acknowledged_at = now
        for labels in notice.resolved:
            if labels in self.alerts and not self.alerts[labels].is_firing:
                del self.alerts[labels]


PLACEHOLDER = re.compile(r"\{\{ \$(?:labels\.(?P<label>\w+)|value(?: \| (?P<form>\w+))?) \}\}")
DAY_S = 86_400


def _humanize_duration(seconds: float) -> str:
    if abs(seconds) < 60:
        return f"{seconds:.4g}s"
    sign = "-" if seconds < 0 else ""
    left = int(abs(seconds))
    days, left = divmod(left, DAY_S)
    hours, left = divmod(left, 3_600)
    minutes, left = divmod(left, 60)
    parts = ((days, "d"), (hours, "h"), (minutes, "m"), (left, "s"))
    first = next((number for number, (size, _) in enumerate(parts) if size), len(parts) - 1)
    return sign + " ".join(f"{size}{unit}" for size, unit in parts[first:])


VALUE_FORMATTERS: Mapping[str | None, Callable[[float], str]] = {
    None: lambda value: f"{value:.6g}",
    "humanizePercentage": lambda value: f"{value * 100:.4g}%",
    "humanizeDuration": _humanize_duration,
    "humanizeTimestamp": lambda value: f"{datetime.fromtimestamp(value, UTC):%Y-%m-%d %H:%M:%S} +0000 UTC",
}


def render_template(text: str, labels: Mapping[str, str], value: float) -> str:
    """Substitute the labels and the value into a Prometheus-style alert template."""

    def substitute(placeholder: re.Match[str]) -> str:
        name = placeholder["label"]
        return VALUE_FORMATTERS[placeholder["form"]](value) if name is None else labels.get(name, "")

    return PLACEHOLDER.sub(substitute, text)


VERSION = "4"
RECEIVER = "hourglass"
ZERO_TIME = "0001-01-01T00:00:00Z"
"""The zero value of Go's time type. Alertmanager uses it as the end time of an alert that is still firing."""
GROUPED_BY = ("alertname", "instance")
# Parameters of the 64-bit FNV-1a hash: http://www.isthe.com/chongo/tech/comp/fnv/
FNV_OFFSET = 0xCBF29CE484222325
FNV_PRIME = 0x100000001B3
FNV_BITS = 64
SEPARATOR = b"\xff"
"""Separates label names and values in a fingerprint. This byte never occurs in UTF-8."""


def webhook_payload(notice: Notification) -> dict[str, Any]:
    """Build the JSON body of a notification in Alertmanager's webhook format (version 4), so existing receivers work.

    The notification must contain at least one alert.
    """
    alerts = sorted(
        (*notice.firing.values(), *notice.resolved.values()), key=lambda alert: sorted(alert.labels.items())
    )
    common = _common_items(alert.labels for alert in alerts)
    group = {name: common[name] for name in GROUPED_BY if name in common}
    named = ", ".join(f'{name}="{value}"' for name, value in group.items())
    return {
        "version": VERSION,
        "groupKey": f"{{}}:{{{named}}}",
        "truncatedAlerts": notice.truncated,
        "status": _alert_status(bool(notice.firing)),
        "receiver": RECEIVER,
        "groupLabels": group,
        "commonLabels": common,
        "commonAnnotations": _common_items(alert.annotations for alert in alerts),
        "externalURL": "",
        "alerts": [_alert_payload(alert) for alert in alerts],
    }


def _alert_payload(alert: Alert) -> dict[str, Any]:
    return {
        "status": _alert_status(alert.is_firing),
        "labels": dict(alert.labels),
        "annotations": dict(alert.annotations),
        "startsAt": format_timestamp(alert.fired_at or alert.since),
        "endsAt": ZERO_TIME if alert.resolved_at is None else format_timestamp(alert.resolved_at),
        "generatorURL": "",
        "fingerprint": fingerprint(alert.labels),
    }


def fingerprint(labels: Mapping[str, str]) -> str:
    """Return a hash of the labels that is stable across restarts and equals Prometheus's fingerprint."""
    digest = FNV_OFFSET
    for name, value in sorted(labels.items()):
        for byte in name.encode() + SEPARATOR + value.encode() + SEPARATOR:
            digest = (digest ^ byte) * FNV_PRIME % 2**FNV_BITS
    return f"{digest:016x}"


def _alert_status(fires: bool) -> str:
    return "firing" if fires else "resolved"


def _common_items(label_sets: Iterable[Mapping[str, str]]) -> dict[str, str]:
    return dict(sorted(set.intersection(*(set(labels.items()) for labels in label_sets))))
