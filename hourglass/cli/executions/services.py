"""The part of `hourglass status` that shows, checks and watches a project's services."""

import asyncio
import json
import logging
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path

import typer
from pydantic import ValidationError

from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.cli.common.output import Format, apply_style, print_error
from hourglass.cli.common.progress import await_with_progress
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import HourglassError, WebhookError
from hourglass.extensions.schedules.contracts.status import format_time
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.health import EventOutcome, ServiceHealth, ServiceState
from hourglass.extensions.services.text import describe_service, describe_state
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.monitoring.config import AlertsConfig
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.settings import find_project
from hourglass.operations.services.alerting import ServiceAlerts
from hourglass.operations.services.monitor import (
    ServiceMonitor,
    list_declared_services,
    unknown_health,
)
from hourglass.secrets.redaction import redact, redact_json
from hourglass.settings.usage_errors import invalid_config_error

POLL_INTERVAL_S = 60.0
"""Seconds between two reads while watching. A read takes several dozen RPC requests for each service."""
LABEL_WIDTH = len("last effect") + 2
MARKS = {
    ServiceState.UNHEALTHY: ("✗", "red"),
    ServiceState.AT_RISK: ("!", "yellow"),
    ServiceState.UNKNOWN: ("?", "yellow"),
    ServiceState.IDLE: ("·", "white"),
    ServiceState.HEALTHY: ("✓", "green"),
}


def format_services(verdicts: Sequence[ServiceHealth]) -> str:
    """Return a paragraph for each service."""
    lines = []
    for health in verdicts:
        mark, colour = MARKS[health.state]
        version = "" if health.version is None else f" v{health.version} by {health.creator}"
        title = f"{mark} {sanitize_for_terminal(health.name)}{version}: {describe_state(health.state)}"
        lines.append(apply_style(title, fg=colour, bold=True))
        lines += [
            f"  {label:{LABEL_WIDTH}}{sanitize_for_terminal(redact(' '.join(text.split())))}"
            for label, text in describe_service(health)
        ]
    return "\n".join(lines)


class ProjectSummary:
    """The paragraphs with which the list of executions begins in a project."""

    def __init__(self, context: Context, creator: str | None) -> None:
        self._context = context
        self._creator = creator
        self._monitor: ServiceMonitor | None = None
        self._text = ""
        self._expires_at = float("-inf")

    async def read(self) -> str:
        """Return the paragraphs, which are read again once per `POLL_INTERVAL_S`. No failure raises an exception."""
        if time.monotonic() >= self._expires_at:
            try:
                self._monitor = self._monitor or await _open_monitor(self._context, None, self._creator)
                verdicts = await self._monitor.read()
            except HourglassError as error:
                verdicts = [unknown_health("this project", None, error)]
            self._text = f"{format_services(verdicts)}\n\n" if verdicts else ""
            self._expires_at = time.monotonic() + POLL_INTERVAL_S
        return self._text


async def _open_monitor(context: Context, workflow: str | None, creator: str | None) -> ServiceMonitor:
    set_up_lazy_logs(logging.ERROR)
    network = context.network
    project = find_project()
    if project is None and workflow is None:
        raise invalid_config_error(
            "This folder is in no project. Run the command in one, or pass --workflow NAME."
        )
    services = [] if project is None else list_declared_services(project, network)
    if workflow is not None:
        # Somebody who asks about a service by name expects it to run.
        services = [service for service in services if service.name == workflow] or [
            DeclaredService(workflow, 1)
        ]
    stack = await context.enter_resource(AsyncExitStack())
    account = parse_address_argument(creator) if creator else None
    return ServiceMonitor(
        stack, network, services, account, names=CallNames.of_loaded(project, network.chain.chain_id)
    )


def open_webhook(url: str, token_file: Path | None) -> Webhook:
    """Return a client for the webhook that the options name. Raises ConfigError."""
    try:
        return Webhook.from_config(AlertsConfig(url=url, token_file=token_file))
    except ValidationError as error:
        # The URL may contain a secret, so the message does not repeat it.
        problem = (
            error.errors()[0]["msg"]
            .removeprefix("Value error, ")
            .replace("token_file", "--webhook-token-file")
        )
        raise invalid_config_error(f"--webhook: {problem}.") from None


async def check_services(
    context: Context, workflow: str | None, creator: str | None, *, watch: bool, webhook: Webhook | None
) -> None:
    """Print the services' health and exit, or with `watch` print each change until the user interrupts."""
    monitor = await _open_monitor(context, workflow, creator)
    alerts = ServiceAlerts()
    shown = None
    if not monitor.services:
        raise invalid_config_error(
            "The project has no workflow with phases, so there is no service to check."
        )
    verdicts = await await_with_progress("Checking the services", monitor.read())
    while True:
        summary = [
            (
                verdict.state,
                verdict.last_effect and verdict.last_effect.at,
                [problem.reason for problem in verdict.problems],
                verdict.events and len(verdict.events.with_outcome(EventOutcome.LOST)),
            )
            for verdict in verdicts
        ]
        if summary != shown:
            shown = summary
            _print(verdicts, context.output, watch)
        if not watch:
            raise typer.Exit(
                Exit.FAILED if any(verdict.state.needs_attention for verdict in verdicts) else Exit.FINE
            )
        if webhook is not None:
            alerts.evaluate(verdicts, time.time())
            try:
                await alerts.notify(webhook)
            except WebhookError as error:
                print_error(f"{error} The alerts are sent again in {POLL_INTERVAL_S:g} s.", "Warning:")
        await asyncio.sleep(POLL_INTERVAL_S)
        verdicts = await monitor.read()


def _print(verdicts: Sequence[ServiceHealth], output: Format, watch: bool) -> None:
    if output is Format.json:
        typer.echo(
            redact_json(json.dumps([verdict.to_json() for verdict in verdicts], indent=None if watch else 2))
        )
    else:
        typer.echo((f"{format_time(int(time.time()))}\n" if watch else "") + format_services(verdicts))
