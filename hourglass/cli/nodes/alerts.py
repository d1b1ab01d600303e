"""`hourglass alerts`: tests the delivery of a node's alerts to its webhook."""

import os
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Any

import typer

from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.settings_models import load_settings_model
from hourglass.monitoring.alerts.alert_group import Alert, Notification, webhook_payload
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.settings.loading import check_settings, read_raw_node_settings
from hourglass.settings.node_type import NodeType
from hourglass.settings.usage_errors import invalid_config_error

app = typer.Typer()


@app.command(name="test")
async def send_test_alert(
    node: Annotated[
        NodeType, typer.Argument(help="Node type: `agent` or `aggregator`.")
    ] = NodeType.aggregator,
    config: ConfigFile = None,
) -> None:
    """Send a test alert to a node's webhook, then resolve it.

    The alert is a warning named HourglassTest. Exits with 3 if the webhook is unreachable, and with 2 if it rejects the
    alert.
    """
    model: Any = load_settings_model(node)
    settings = check_settings(read_raw_node_settings(config, model, os.environ), model)
    alerts_config = getattr(settings, "alerts", None)
    if alerts_config is None:
        raise invalid_config_error("`alerts` is not configured.")
    webhook = Webhook.from_config(alerts_config)
    for notice in _test_notifications(node, time.time()):
        await webhook.post(webhook_payload(notice))
    typer.echo(f"{webhook.host} accepted the test alert and its resolution.")


def _test_notifications(node: NodeType, now: float) -> Iterator[Notification]:
    """Yield the two notifications of a test alert: firing, then resolved."""
    labels = {"alertname": "HourglassTest", "severity": "warning", "instance": node.value}
    texts = {
        "summary": f"This is a test of the alerts of an {node.value}.",
        "description": "Nothing is wrong. No action is needed.",
    }
    alert = Alert(labels, texts, since=now, last_true_at=now, fired_at=now)
    key = frozenset(labels.items())
    yield Notification({key: alert}, {})
    yield Notification({}, {key: replace(alert, resolved_at=now)})
