"""Checks the stream feed contracts that an aggregator updates."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace

from aggregator.config import AggregatorConfig
from hourglass.checks.contracts import find_consumers
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus
from hourglass.checks.verifier_tables import check_trusted_set, read_feed_trust
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import (
    open_remote_deliveries,
)
from hourglass.workflow.identifiers import Address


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
