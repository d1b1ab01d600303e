"""`hourglass alerts`: tests the delivery of a node's alerts to its webhook."""

import os
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Any

import typer

from hourglass.cli.common.arguments import ConfigFile
from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.config.loading import check_settings, given_to_node
from hourglass.cli.config.models import NodeType, model_of
from hourglass.monitoring.alerts.alert_group import Alert, Notice, body
from hourglass.monitoring.alerts.webhook import Webhook

app = typer.Typer()


@app.command(name="test")
async def try_out(
    node: Annotated[
        NodeType, typer.Argument(help="Node type: `agent` or `aggregator`.")
    ] = NodeType.aggregator,
    config: ConfigFile = None,
) -> None:
    """Send a test alert to a node's webhook, then resolve it.

    The alert is a warning named HourglassTest. Exits with 3 if the webhook is unreachable, and with 2 if it rejects the
    alert.
    """
    model: Any = model_of(node)
    settings = check_settings(given_to_node(config, model, os.environ), model)
    alerts_config = getattr(settings, "alerts", None)
    if alerts_config is None:
        raise invalid_config("`alerts` is not configured.")
    webhook = Webhook.from_config(alerts_config)
    for notice in _trial(node, time.time()):
        await webhook.post(body(notice))
    typer.echo(f"{webhook.host} accepted the test alert and its resolution.")


def _trial(node: NodeType, now: float) -> Iterator[Notice]:
    """Yield the two notifications of a test alert: firing, then resolved."""
    labels = {"alertname": "HourglassTest", "severity": "warning", "instance": node.value}
    texts = {
        "summary": f"This is a test of the alerts of an {node.value}.",
        "description": "Nothing is wrong. No action is needed.",
    }
    alert, key = Alert(labels, texts, since=now, held_at=now, fired_at=now), frozenset(labels.items())
    yield Notice({key: alert}, {})
    yield Notice({}, {key: replace(alert, over_at=now)})
