"""Checks each destination chain's RPC endpoints, delivery contract, operator table and aggregator account."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

from aggregator.config import AggregatorConfig
from hourglass.avs.transporter import find_late_root
from hourglass.chain.client import EvmChain
from hourglass.chain.config import (
    AgentChainConfig,
    ChainConfig,
    ConnectionConfig,
    OtherChainConfig,
    WatchedChainConfig,
    destinations_of,
)
from hourglass.chain.transactions.account import open_account
from hourglass.checks.node.account import cost_of_result, evaluate_balance
from hourglass.checks.node.chain import check_endpoints, endpoint_needs
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, fails, warns
from hourglass.checks.table_supply import grade_late_root
from hourglass.checks.verifier_tables import TrustedSet, check_trusted_set
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import (
    EvmRemoteDeliveries,
    open_remote_deliveries,
)
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import receiver_limits
from hourglass.reasons import Reason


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
        shortfalls = await endpoint_needs(resources).probe_other_chain(config)
    except HourglassError as error:
        return [*results, CheckResult.from_error(error, CheckStatus.UNKNOWN)]
    return results + [warns(shortfall.seen, shortfall.reason, shortfall.advice) for shortfall in shortfalls]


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
