"""Checks each chain's RPC endpoints, contracts and feeds, and a destination's operator table and aggregator account.

It also checks the local clock. The protocol uses chain time, but TLS certificates and logs depend on the local clock.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace

from aggregator.config import AggregatorConfig
from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.avs.membership.roles import Role
from hourglass.avs.transporter import find_late_root
from hourglass.bus.node_health import inspect_server
from hourglass.chain.client import EvmChain
from hourglass.chain.config import (
    AgentChainConfig,
    ChainConfig,
    ConnectionConfig,
    EndpointConfig,
    OtherChainConfig,
    WatchedChainConfig,
    destinations_of,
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
from hourglass.chain.transactions.account import open_account
from hourglass.checks.contracts import find_consumers
from hourglass.checks.node.account import cost_of_result, evaluate_balance
from hourglass.checks.node.resources import NodeResources, ResourceUnavailableError
from hourglass.checks.results import CheckResult, CheckStatus, fails, passes, stops, warns
from hourglass.checks.table_supply import grade_late_root
from hourglass.checks.verifier_tables import TrustedSet, check_trusted_set, read_feed_trust
from hourglass.errors import BusError, ChainError, ConfigError, HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import (
    EvmRemoteDeliveries,
    open_remote_deliveries,
)
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import receiver_limits
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.workflow.identifiers import Address
from messages.node_permissions import STREAM_NAMES

SLOW_LATENCY_S = 1.0
"""The endpoint latency above which the check warns. An agent makes several RPC requests before each signature."""
NO_SUBSCRIPTION_ADVICE = (
    "The endpoint rejects eth_subscribe, so the node polls for new blocks. Use an endpoint that supports "
    "subscriptions."
)


LATENCY_SAMPLES = 3
"""Number of latency samples. The fastest is used, so that local load is not mistaken for a slow endpoint."""


MAX_CLOCK_SKEW_S = 15.0
"""The maximum tolerated clock skew relative to the head block or the bus server."""
MAX_HEAD_AGE_S = 120.0
"""The head block age above which the check warns. Matches the threshold of the chain lag alert."""
STALE_HEAD_ADVICE = "Compare the endpoint with another, and this machine's clock with NTP."


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of probing an RPC endpoint."""

    chain_id: int
    head: Block
    latency_s: float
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
                found = await rpc.request("eth_getBlockByNumber", "latest", False)
                times.append(clock() - sent_at)
            announces = None if is_http(url) else await _supports_subscriptions(rpc)
            head = decoding.decode_block(found)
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


async def check_destination_chains(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check each destination chain in the `chains` setting.

    The worst possible status is `FAILS`, never `STOPS`, because the node can still work on other chains.
    """
    destinations = resources.network_settings.chains
    if not destinations:
        return
    source_chain = resources.chain.get()
    checked = await asyncio.gather(
        *(_check_chain(resources, source_chain, config) for config in destinations)
    )
    for config, results in zip(destinations, checked, strict=True):
        for result in results:
            verdict = CheckStatus.FAILS if result.verdict is CheckStatus.STOPS else result.verdict
            about = ", ".join(filter(None, (f"chain {config.chain_id}", result.about)))
            yield replace(result, verdict=verdict, about=about)


async def _check_chain(
    resources: NodeResources, source_chain: EvmChain, entry: AgentChainConfig | WatchedChainConfig
) -> list[CheckResult]:
    if entry.deliveries is None:
        return await _check_connection(resources, entry)
    (config,) = destinations_of([entry])
    node = resources.network_settings
    settings = config.to_chain_config()
    results = await _check_connection(resources, settings)
    if any(result.verdict is CheckStatus.STOPS for result in results):
        return results
    try:
        async with open_remote_deliveries(settings) as remote:
            results += await _check_transporter(remote)
            results.append(await check_remote_deliveries(source_chain, remote, node.chain))
            if isinstance(node, AggregatorConfig) and isinstance(config, OtherChainConfig):
                account = (await open_account(config.key or node.key)).address
                balance = await remote.chain.balance(account)
                (quote, gas) = await cost_of_result(remote.chain)
                results.append(replace(evaluate_balance(balance, quote, gas, settings), about=str(account)))
                await remote.chain.check_sending()
    except HourglassError as error:
        result = CheckResult.from_error(error, CheckStatus.FAILS)
        results.append(replace(result, seen=result.seen.removeprefix(f"Chain {config.chain_id}: ")))
    return results


async def _check_transporter(remote: EvmRemoteDeliveries) -> list[CheckResult]:
    terms = await remote.read_config()
    if (root := await find_late_root(remote.chain, terms.verifier)) is None:
        return []
    return [grade_late_root(root.under_limits([receiver_limits(terms.limits).max_age_s]))]


async def _check_connection(resources: NodeResources, config: ConnectionConfig) -> list[CheckResult]:
    results = await check_endpoints(resources, config)
    if any(result.verdict is CheckStatus.STOPS for result in results):
        return results
    try:
        found = await endpoint_needs(resources).probe_other_chain(config)
    except HourglassError as error:
        return [*results, CheckResult.from_error(error, CheckStatus.UNKNOWN)]
    return results + [warns(shortfall.seen, shortfall.reason, shortfall.advice) for shortfall in found]


async def check_remote_deliveries(
    source_chain: EvmChain, remote: EvmRemoteDeliveries, config: ChainConfig
) -> CheckResult:
    """Check that `RemoteDeliveries` accepts this network's reports and has a valid table. Raises ChainError."""
    terms = await remote.read_config()
    reports = await open_reports(source_chain, config)
    if reports is None or (terms.source_chain, terms.reports) != (source_chain.chain_id, reports.address):
        message = f"{remote.address} accepts reports of {terms.reports} on chain {terms.source_chain}."
        advice = "Compare `chain.reports`, and this chain's `deliveries` in `chains`, with the network file."
        return fails(message, Reason.CONTRACT_MISSING, advice)
    return await check_trusted_set(
        source_chain,
        TrustedSet(remote.chain, terms.verifier, terms.operator_set, receiver_limits(terms.limits)),
    )


async def check_stream_feeds(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the aggregator's stream feeds have valid operator tables.

    Only feeds of the workflow creators listed in the `feeds_of` setting are checked. Feeds on chains that are not
    configured are skipped.
    """
    settings = resources.settings
    if not isinstance(settings, AggregatorConfig) or not settings.feeds_of:
        return
    source_chain = resources.chain.get()
    consumers = await find_consumers(
        source_chain, settings.chain, {Address.parse(text) for text in settings.feeds_of}
    )
    async with AsyncExitStack() as stack:
        chains = {int(source_chain.chain_id): source_chain}
        for config in settings.chains:
            chains[config.chain_id] = (
                await stack.enter_async_context(open_remote_deliveries(config.to_chain_config()))
            ).chain
        for chain_id, address in consumers:
            about = f"{address} on chain {chain_id}"
            try:
                if chain_id in chains and (trusted := await read_feed_trust(chains[chain_id], address)):
                    yield replace(await check_trusted_set(source_chain, trusted), about=about)
            except HourglassError as error:
                yield CheckResult.from_error(error, CheckStatus.FAILS, about)


async def check_clock(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Compare the local clock with the head block's timestamp and with the bus server's clock."""
    chain = resources.chain.get()
    now = time.time()
    server_at = await read_bus_time(resources)
    head = await chain.head()
    result = evaluate_clock(now, float(head.timestamp), server_at)
    if result.verdict is CheckStatus.WARNS and result.reason is None:
        with suppress(ChainError):
            await chain.check_lag(head, now)
            # A local chain mines on demand, so an old head block is normal.
            result = passes("No newer block is due.")
    yield result


async def read_bus_time(resources: NodeResources) -> float | None:
    """Return the bus server's Unix time, or None if the server is unreachable."""
    with suppress(ResourceUnavailableError, BusError):
        return (await inspect_server(resources.bus.get(), STREAM_NAMES)).clock
    return None


def evaluate_clock(now: float, block_at: float, server_at: float | None) -> CheckResult:
    """Evaluate the local time against the head block's and the bus server's. All arguments are Unix times."""
    if server_at is not None and abs(server_at - now) > MAX_CLOCK_SKEW_S:
        direction = "behind" if server_at > now else "ahead of"
        message = f"This clock is {abs(server_at - now):.0f} s {direction} the bus server's."
        return warns(message, Reason.CLOCK_WRONG)
    if block_at - now > MAX_CLOCK_SKEW_S:
        message = f"This clock is {block_at - now:.0f} s behind the newest block."
        return warns(message, Reason.CLOCK_WRONG)
    if now - block_at > MAX_HEAD_AGE_S:
        message = f"The newest block is {now - block_at:.0f} s old: the endpoint has stopped, or this clock is ahead."
        return warns(message, advice=STALE_HEAD_ADVICE)
    return passes(f"The newest block is {max(0.0, now - block_at):.0f} s old.")
