"""Checks a chain's RPC endpoints, and the state machine that they serve."""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace

from aggregator.config import AggregatorConfig
from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.avs.membership.roles import Role
from hourglass.chain.config import (
    ConnectionConfig,
    EndpointConfig,
)
from hourglass.chain.encoding import decoding
from hourglass.chain.endpoints.lag import check_lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.opening import open_endpoint
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import is_http, mask_url
from hourglass.chain.port import Block
from hourglass.chain.reading.history_probes import keeps_logs_since_deployment
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.checks.node.clock import read_bus_time
from hourglass.checks.node.resources import NodeResources, ResourceUnavailableError
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, stops, warns
from hourglass.errors import ChainError, ConfigError, HourglassError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason

SLOW_LATENCY_S = 1.0
"""The endpoint latency above which the check warns. An agent makes several RPC requests before each signature."""
NO_SUBSCRIPTION_ADVICE = (
    "The endpoint rejects eth_subscribe, so the node polls for new blocks. Use an endpoint that supports "
    "subscriptions."
)


LATENCY_SAMPLES = 3
"""Number of latency samples. The fastest is used, so that local load is not mistaken for a slow endpoint."""


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of probing an RPC endpoint."""

    chain_id: int
    head: Block
    latency_s: float
    """Seconds that the endpoint took to return its head block."""
    announces: bool | None = None
    """True if the endpoint accepts `newHeads` subscriptions. None for HTTP, which has no subscriptions."""
    lag: ChainError | None = None
    """The lag error if the endpoint's head block is too old, otherwise None."""


async def probe_endpoint(
    endpoint: EndpointConfig, timeout_s: float, max_lag: LagLimit, now: float
) -> ProbeResult:
    """Probe an endpoint and return its chain ID, head block, latency and lag.

    Raises ChainError with reason CHAIN_UNREACHABLE or ENDPOINT_REFUSED, or the ConfigError of `open_endpoint`.
    """
    clock = asyncio.get_running_loop().time
    url = endpoint.url
    async with open_endpoint(endpoint, timeout_s) as rpc:
        try:
            chain_id = int(str(await rpc.request("eth_chainId")), 16)
            times: list[float] = []
            for _ in range(LATENCY_SAMPLES):
                sent_at = clock()
                block = await rpc.request("eth_getBlockByNumber", "latest", False)
                times.append(clock() - sent_at)
            announces = None if is_http(url) else await _supports_subscriptions(rpc)
            head = decoding.decode_block(block)
            lag = None
            try:
                await check_lag(rpc, head, now, max_lag)
            except ChainError as error:
                lag = error
            return ProbeResult(chain_id, head, min(times), announces, lag)
        except RpcRefusedError as error:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"{mask_url(url)}: {error}") from error
        except decoding.DECODING_ERRORS as error:
            detail = f"{mask_url(url)} returned an invalid response: {type(error).__name__}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error


async def _supports_subscriptions(rpc: RpcConnection) -> bool:
    try:
        return isinstance(await rpc.request("eth_subscribe", "newHeads"), str)
    except RpcRefusedError:
        return False


async def check_source_endpoints(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check the source chain's endpoints."""
    follows_blocks = isinstance(resources.settings, AggregatorConfig)
    for result in await check_endpoints(resources, resources.network_settings.chain, follows_blocks):
        yield result


async def check_endpoints(
    resources: NodeResources, chain: ConnectionConfig, follows_blocks: bool = False
) -> list[CheckResult]:
    """Check that each RPC endpoint is reachable, serves the expected chain, is up to date, and responds quickly.

    A faulty endpoint causes only a warning if enough other endpoints work.
    """
    # If the local clock is ahead, every endpoint would appear to lag, so prefer the bus server's time if earlier.
    now = min(time.time(), await read_bus_time(resources) or float("inf"))
    outcomes = await asyncio.gather(
        *(
            probe_endpoint(endpoint, chain.request_timeout_s, chain.max_lag, now)
            for endpoint in chain.endpoints
        ),
        return_exceptions=True,
    )
    on_chain = [
        seen for seen in outcomes if isinstance(seen, ProbeResult) and seen.chain_id == chain.chain_id
    ]
    has_quorum = sum(seen.lag is None for seen in on_chain) >= chain.quorum
    failure_status = CheckStatus.WARNS if has_quorum else CheckStatus.STOPS
    results = []
    for index, (endpoint, outcome) in enumerate(zip(chain.endpoints, outcomes, strict=True)):
        name = mask_url(endpoint.url)
        match outcome:
            case ConfigError():
                result = CheckResult.from_error(outcome, CheckStatus.STOPS)
            case ProbeResult() if outcome.chain_id != chain.chain_id:
                seen = f"The endpoint serves chain {outcome.chain_id}, but the settings specify {chain.chain_id}."
                result = stops(seen, Reason.WRONG_CHAIN, chain.advice_for(Reason.WRONG_CHAIN))
            case (ChainError() as error) | ProbeResult(lag=ChainError() as error):
                advice = chain.advice_for(error.reason)
                if has_quorum and error.reason is Reason.CHAIN_UNREACHABLE:
                    setting = chain.format_setting_name(
                        f"fallback_rpc_urls[{index - 1}]" if index else "rpc_url"
                    )
                    advice = f"Check {setting}, and that the endpoint is up. The others are used until then."
                result = CheckResult(
                    failure_status, error.detail.removeprefix(f"{name}: "), error.reason, advice
                )
            case ProbeResult():
                result = _evaluate_endpoint(outcome, _reference_head(on_chain), chain.max_lag)
                if follows_blocks and outcome.announces is False and result.verdict is CheckStatus.PASSES:
                    result = replace(result, verdict=CheckStatus.WARNS, advice=NO_SUBSCRIPTION_ADVICE)
            case unexpected:
                raise unexpected
        results.append(replace(result, about=name))
    return results


def _reference_head(seen: Sequence[ProbeResult]) -> Block:
    """Return the head block against which all endpoints are compared.

    This is the highest head that any endpoint reports. With three or more endpoints, the second highest is used, so
    that one wrong endpoint is ignored.
    """
    heads = sorted((endpoint.head for endpoint in seen), key=lambda head: -head.number)
    return heads[1 if len(heads) > 2 else 0]


def _evaluate_endpoint(seen: ProbeResult, latest_head: Block, max_lag: LagLimit) -> CheckResult:
    summary = f"Block {seen.head.number}, in {seen.latency_s * 1_000:.0f} ms."
    if max_lag.is_exceeded(
        latest_head.number - seen.head.number, latest_head.timestamp - seen.head.timestamp
    ):
        return warns(summary, Reason.ENDPOINT_LAGS)
    if seen.latency_s > SLOW_LATENCY_S:
        return warns(summary, advice="Use an endpoint that is closer or less busy.")
    return passes(summary)


async def check_state_machine(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the state machine and, if configured, the TaskMailbox exist. Warn if the state machine is paused."""
    try:
        chain = resources.chain.get_or_raise_cause()
    except HourglassError as error:
        # The endpoint check already reports these errors, except those about `chain.eigenlayer`.
        is_reported = isinstance(error, ConfigError) or error.reason in RETRYABLE_RPC_REASONS | {
            Reason.WRONG_CHAIN
        }
        if is_reported and "`chain.eigenlayer" not in str(error):
            raise ResourceUnavailableError(resources.chain.label) from error
        raise
    await chain.require_table_source()
    await open_mailbox(chain, resources.network_settings.chain)
    (paused,) = await chain.view(chain.machine, chain.state_machine, "paused")
    if paused:
        yield warns(f"{chain.state_machine} is paused.", Reason.PAUSED)
    else:
        yield passes(f"{chain.state_machine} accepts work.")


async def check_sending_endpoint(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that `chain.send_rpc_url`, if set, responds and serves the configured chain."""
    if (chain := resources.chain.get()).sending is not None:
        await chain.check_sending()
        yield passes(f"Transactions go only to {mask_url(chain.sending.url)}.")


async def check_event_history(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the endpoint has logs back to the state machine's deployment.

    An aggregator reads all of the state machine's events, but some endpoints prune old logs.
    """
    chain = resources.chain.get()
    first = await chain.start_block()
    if await keeps_logs_since_deployment(chain):
        yield passes(f"The endpoint has events since block {first}.")
    else:
        seen = f"The endpoint lacks the events of block {first}, in which the state machine was deployed."
        yield stops(seen, advice="Use an endpoint that keeps all logs.")


def endpoint_needs(resources: NodeResources) -> EndpointNeeds:
    """Return the probes for this node's role."""
    role = Role.aggregator if isinstance(resources.settings, AggregatorConfig) else Role.operator
    return EndpointNeeds(role, resources.chain.get(), resources.network_settings.chain)


async def check_endpoint_limits(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Warn if the endpoints keep too little state for operator tables, or serve only short ranges of logs."""
    async for shortfall in endpoint_needs(resources).probe_source():
        yield warns(shortfall.seen, shortfall.reason, shortfall.advice)


async def check_aggregator_allowlisted(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that this aggregator is on the state machine's allowlist. Only allowlisted aggregators may propose."""
    chain = resources.chain.get()
    node_address = resources.keys.get().address
    if node_address in await chain.aggregators():
        yield passes(f"The contract lists {node_address}.")
    else:
        seen = f"The contract does not list {node_address}: agents refuse its proposals."
        yield fails(seen, Reason.AGGREGATOR_UNLISTED)
