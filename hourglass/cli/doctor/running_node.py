"""Queries a running node's readiness checks, which cover runtime state such as whether the node is signing."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

from agent.config import SignerConfig
from aggregator.config import AggregatorConfig
from aggregator.console.access import ConsoleAccess
from hourglass.cli.doctor.resources import NodeResources, Settings
from hourglass.cli.doctor.results import CheckResult, CheckStatus, passes
from hourglass.errors import ConfigError
from hourglass.monitoring.status_client import fetch_readiness, fetch_status
from hourglass.reasons import Fault, reason_by_code


async def check_running_node(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Yield each failing readiness check of the running node, as `hourglass health` reports them.

    Yields nothing if the node is not running or has no `api` setting.
    """
    settings = resources.settings
    if isinstance(settings, SignerConfig) or settings.api is None or not settings.api.port:
        return
    url = f"http://{settings.api.host}:{settings.api.port}"
    status = await asyncio.to_thread(fetch_status, url, _console_token(settings)) or {}
    if str(resources.keys.get().address) not in (status.get("agent"), status.get("aggregator")):
        return
    checks = await asyncio.to_thread(fetch_readiness, url)
    failing = [check for check in checks.values() if not check["passes"]]
    for check in failing:
        reason = reason_by_code(str(check["reason"]))
        is_transient = reason is not None and reason.fault is Fault.NOBODY
        message = str(check["says"]).partition(" → ")[0]
        yield CheckResult(CheckStatus.WARNS if is_transient else CheckStatus.FAILS, message, reason)
    if checks and not failing:
        yield passes("The running node is ready.")


def _console_token(settings: Settings) -> str:
    """Return the console token that an aggregator requires for its status API, or an empty string."""
    if isinstance(settings, AggregatorConfig) and settings.console is not None:
        with suppress(ConfigError):  # the token check reports this error
            return (ConsoleAccess.read(settings.console.token_file).token or b"").decode()
    return ""
