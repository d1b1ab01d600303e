"""Checks the stream feed contracts that an aggregator updates."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Any

from aggregator.config import AggregatorConfig
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.cli.doctor.contracts import find_consumers
from hourglass.cli.doctor.resources import NodeResources
from hourglass.cli.doctor.results import CheckResult, CheckStatus
from hourglass.cli.doctor.verifier_tables import TrustedSet, check_trusted_set
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports_port import RemoteLimits
from hourglass.workflow.identifiers import Address, OperatorSetId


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
                if chain_id in chains and (
                    trusted := await _read_trusted_operator_set(chains[chain_id], address)
                ):
                    yield replace(await check_trusted_set(source_chain, trusted), about=about)
            except HourglassError as error:
                yield CheckResult.from_error(error, CheckStatus.FAILS, about)


async def _read_trusted_operator_set(chain: EvmChain, feed: Address) -> TrustedSet | None:
    """Return the operator set that a `StreamFeed` trusts, or None if the contract is another type of consumer."""
    source = await _read_views(chain, feed, "verifier", "avs", "operatorSetId")
    if source is None:
        return None
    verifier, avs, number = source
    limits = await _read_views(chain, feed, "minStake", "maxTableAge")
    return TrustedSet(chain, verifier, OperatorSetId(avs, number), RemoteLimits(*limits) if limits else None)


async def _read_views(chain: EvmChain, feed: Address, *functions: str) -> list[Any] | None:
    """Call the feed's view functions and return their values, or None if any of the functions is missing."""
    values: list[Any] = []
    for function in functions:
        if (returned := await chain.view_or_none(load_contract("StreamFeed"), feed, function)) is None:
            return None
        values.append(returned)
    return values
