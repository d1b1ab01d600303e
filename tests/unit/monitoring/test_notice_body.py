"""What a webhook gets is what Prometheus' Alertmanager would have sent."""

import json
from datetime import datetime
from pathlib import Path
from typing import Any

from hourglass.monitoring.alerts.alert_group import Alert, Notification, webhook_payload

RECORDED = Path(__file__).with_name("alertmanager_notice.json")
"""Posted by Alertmanager 0.25.0 about two silent operators, of whom one signs again."""
ITS_OWN = {"receiver", "externalURL"}


def as_alert(told: dict[str, Any]) -> Alert:
    started = datetime.fromisoformat(told["startsAt"]).timestamp()
    over = datetime.fromisoformat(told["endsAt"]).timestamp() if told["status"] == "resolved" else None
    return Alert(told["labels"], told["annotations"], started, started, started, over)


def plain(notice: dict[str, Any]) -> dict[str, Any]:
    """With times as numbers: Go writes a second's billionths."""
    alerts = [
        alert | {name: datetime.fromisoformat(alert[name]) for name in ("startsAt", "endsAt")}
        for alert in notice["alerts"]
    ]
    return {name: value for name, value in notice.items() if name not in ITS_OWN} | {"alerts": alerts}


def test_a_notice_is_the_same_as_alertmanagers_down_to_the_fingerprints() -> None:
    recorded = json.loads(RECORDED.read_text("utf-8"))
    alerts = {frozenset(alert["labels"].items()): as_alert(alert) for alert in recorded["alerts"]}
    notice = Notification(
        {labels: alert for labels, alert in alerts.items() if alert.is_firing},
        {labels: alert for labels, alert in alerts.items() if not alert.is_firing},
    )
    assert len(notice.firing) == len(notice.resolved) == 1
    ours = json.loads(json.dumps(webhook_payload(notice)))
    assert plain(ours) == plain(recorded)
    assert ours.keys() == recorded.keys()


def test_a_notice_about_nothing_but_what_is_over_is_resolved() -> None:
    over = Alert({"alertname": "Broken"}, {}, 0, 0, 0, 60)
    told = webhook_payload(Notification({}, {frozenset(): over}))
    assert told["status"] == "resolved"
    assert told["alerts"][0]["endsAt"] == "1970-01-01T00:01:00Z"
