"""Checks the chain's endpoints and the contracts."""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

from aggregator.config import AggregatorConfig
from hourglass.chain.endpoints.probe import EndpointSeen, look_at_endpoint
from hourglass.chain.endpoints.urls import masked
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.cli.doctor.clock import bus_clock
from hourglass.cli.doctor.resources import NodeResources, OutOfReachError
from hourglass.cli.doctor.results import CheckResult, CheckStatus, fails, passes, stops, warns
from hourglass.errors import ChainError, ConfigError, HourglassError
from hourglass.reasons import UNANSWERED, Reason

SLOW_S = 1.0
"""An agent sends several requests before it signs."""
SILENT = "It refuses eth_subscribe, so the node polls for new blocks. Use an endpoint that announces them."


async def endpoints_answer(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Checks each endpoint: reachable, on this chain, up to date and fast; and whether enough agree for the quorum."""
    chain = examined.on_network.chain
    # By a clock that is ahead every endpoint would lag.
    now = min(time.time(), await bus_clock(examined) or float("inf"))
    outcomes = await asyncio.gather(
        *(
            look_at_endpoint(one, chain.request_timeout_s, chain.max_lag_blocks, now)
            for one in chain.endpoints
        ),
        return_exceptions=True,
    )
    newest = _newest([one for one in outcomes if isinstance(one, EndpointSeen)])
    well = sum(
        isinstance(one, EndpointSeen) and one.chain_id == chain.chain_id and one.lag is None
        for one in outcomes
    )
    if_bad = CheckStatus.WARNS if well >= chain.quorum else CheckStatus.STOPS
    follows = isinstance(examined.settings, AggregatorConfig)
    for endpoint, one in zip(chain.endpoints, outcomes, strict=True):
        name = masked(endpoint.url)
        match one:
            case ChainError():
                yield CheckResult(if_bad, one.detail.removeprefix(f"{name}: "), one.reason, about=name)
            case ConfigError():
                yield CheckResult.from_error(one, CheckStatus.STOPS, name)
            case EndpointSeen(lag=ChainError() as lag) if one.chain_id == chain.chain_id:
                yield CheckResult(if_bad, lag.detail.removeprefix(f"{name}: "), lag.reason, about=name)
            case EndpointSeen():
                found = _judged(name, one, chain.chain_id, newest - chain.max_lag_blocks)
                is_silent = follows and one.announces is False and found.verdict is CheckStatus.PASSES
                yield replace(found, verdict=CheckStatus.WARNS, advice=SILENT) if is_silent else found
            case error:
                raise error


def _newest(seen: Sequence[EndpointSeen]) -> int:
    """Ignores a single endpoint that claims to be far ahead of two or more others."""
    heads = sorted((int(one.head.number) for one in seen), reverse=True)
    return heads[min(len(heads) - 1, 1 if len(heads) > 2 else 0)] if heads else 0


def _judged(name: str, seen: EndpointSeen, chain_id: int, oldest: int) -> CheckResult:
    if seen.chain_id != chain_id:
        told = f"It serves chain {seen.chain_id}, but the settings name {chain_id}."
        advice = "Correct `chain.chain_id`, or use another endpoint."
        return stops(told, Reason.WRONG_CHAIN, advice, name)
    told = f"Block {seen.head.number}, in {seen.latency_s * 1_000:.0f} ms."
    if seen.head.number < oldest:
        return warns(told, Reason.ENDPOINT_LAGS, about=name)
    if seen.latency_s > SLOW_S:
        return warns(told, advice="Use an endpoint that is nearer or less busy.", about=name)
    return passes(told, about=name)


async def contract_is_there(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Whether the state machine, and the mailbox if configured, exist and accept work."""
    try:
        chain = examined.chain.own()
    except HourglassError as error:
        if isinstance(error, ConfigError) or error.reason in UNANSWERED | {Reason.WRONG_CHAIN}:
            raise OutOfReachError(examined.chain.what) from error
        raise
    await open_mailbox(chain, examined.on_network.chain)
    (paused,) = await chain.view(chain.machine, chain.state_machine, "paused")
    if paused:
        yield warns(f"{chain.state_machine} is paused.", Reason.PAUSED)
    else:
        yield passes(f"{chain.state_machine} accepts work.")


async def history_is_there(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """An aggregator reads all of the state machine's events; some endpoints lack old ones."""
    chain = examined.chain.get()
    first = await chain.start_block()
    if await chain.logs_matching(chain.state_machine, (), first, first):
        yield passes(f"The endpoint has events since block {first}.")
    else:
        seen = f"The endpoint lacks the events of block {first}, the state machine's first."
        yield stops(seen, advice="Use an endpoint that keeps all logs.")


async def aggregator_is_listed(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Whether the contract lists this aggregator: only listed ones may propose."""
    chain, me = examined.chain.get(), examined.keys.get().address
    if me in await chain.aggregators():
        yield passes(f"The contract lists {me}.")
    else:
        seen = f"The contract does not list {me}: agents refuse its proposals."
        yield fails(seen, Reason.AGGREGATOR_UNLISTED)
