"""Queries a running node's readiness checks, which cover the state that only the node itself knows."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice

from agent.self_check.missed_ticks import AgentStream, describe_missed_ticks
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from aggregator.console.access import ConsoleAccess
from aggregator.status.stream_report import MAX_WARNINGS
from aggregator.status_types import StreamStatus
from hourglass.checks.node.resources import (
    NodeResources,
    Settings,
)
from hourglass.checks.results import CheckResult, CheckStatus, passes, warns
from hourglass.errors import ConfigError
from hourglass.monitoring.status_client import fetch_readiness, fetch_status, fetch_warnings
from hourglass.reasons import Fault, Reason, reason_by_code
from hourglass.records.stream_health import describe_problems


async def check_running_node(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Yield the running node's failing readiness checks and its streams' problems, as `hourglass health` does.

    Yields nothing if the node is not running or has no `api` setting.
    """
    settings = resources.settings
    if isinstance(settings, SignerConfig) or settings.api is None or not settings.api.port:
        return
    # The images set an empty host, which stands for all addresses.
    url = f"http://{settings.api.host or '127.0.0.1'}:{settings.api.port}"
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
    if isinstance(settings, AggregatorConfig):
        names = {} if settings.console is None else settings.console.names
        for result in islice(check_streams(status.get("streams", ()), names), MAX_WARNINGS):
            yield result
    else:
        for warning in await asyncio.to_thread(fetch_warnings, url):
            if warning["reason"] == Reason.PEER_OUTDATED.code:
                yield warns(str(warning["says"]).partition(" → ")[0], Reason.PEER_OUTDATED)
        for result in check_own_ticks(status.get("streams", ())):
            yield result


def check_own_ticks(streams: Sequence[AgentStream]) -> Iterator[CheckResult]:
    """Yield a warning for each stream in which an agent misses ticks."""
    problems = describe_missed_ticks(streams)
    for problem in problems:
        yield warns(f"{problem.reason.summary} {problem.detail}", problem.reason, problem.advice)
    if streams and not problems:
        yield passes("The agent keeps up with the ticks of its streams.")


def check_streams(streams: Sequence[StreamStatus], names: Mapping[str, str]) -> Iterator[CheckResult]:
    """Yield a warning for each problem of a stream. It is not a failure, because anyone can start a broken stream."""
    problems = [
        (stream, problem) for stream in streams for problem in describe_problems(stream["health"], names)
    ]
    for stream, problem in problems:
        yield warns(f"The stream of execution {stream['execution']}: {problem.text}", problem.reason)
    if streams and not problems:
        yield passes("No stream is stalled, lacks a key or misses an operator.")


def _console_token(settings: Settings) -> str:
    """Return the console token that an aggregator requires for its status API, or an empty string."""
    if isinstance(settings, AggregatorConfig) and settings.console is not None:
        with suppress(ConfigError):  # the token check reports this error
            return (ConsoleAccess.read(settings.console.token_file).token or b"").decode()
    return ""
