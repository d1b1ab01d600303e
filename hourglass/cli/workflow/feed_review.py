"""Finds phases whose `deliver_to` names the wrong kind of contract: streams need feeds, other phases need consumers."""

from collections.abc import AsyncIterator

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.cli.common.network_config import NetworkConfig
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.definition_warnings import Finding, Severity
from hourglass.workflow.identifiers import Address, PhaseIndex


async def review_feed_kinds(
    source: EvmChain, definition: WorkflowDefinition, network: NetworkConfig
) -> list[Finding]:
    """Return a warning for each mismatched contract. Raises ChainError only for the source chain."""
    local = {phase: consumer.account for phase, consumer in definition.consumers.items()}
    findings = [finding async for finding in _review(source, definition, local)]
    for destination in network.chains:
        remote = {
            phase: consumer.account
            for phase, consumers in definition.remote_consumers.items()
            for consumer in consumers
            if consumer.chain_id == destination.chain_id
        }
        if not remote:
            continue
        try:
            async with open_remote_deliveries(destination.to_chain_config()) as opened:
                findings += [finding async for finding in _review(opened.chain, definition, remote)]
        except ChainError as error:
            text = f"The contracts on chain {destination.chain_id} were not checked: {error.detail}"
            findings.append(Finding(Severity.WARNING, "unchecked_chain", text))
    return findings


async def _review(
    chain: EvmChain, definition: WorkflowDefinition, contracts: dict[PhaseIndex, Address]
) -> AsyncIterator[Finding]:
    for phase, address in contracts.items():
        is_stream = definition.phases[phase].is_stream
        if not await chain.has_code(address) or is_stream == await _is_stream_feed(chain, address):
            continue
        problem = (
            "is not a stream feed, so it never receives this stream's values. Use `hourglass deploy stream-feed`."
            if is_stream
            else "is a stream feed, but this phase is not a stream. Use `hourglass deploy price-feed`."
        )
        yield Finding(Severity.WARNING, "wrong_feed", f"{address} on chain {chain.chain_id} {problem}", phase)


async def _is_stream_feed(chain: EvmChain, address: Address) -> bool:
    """Probe a view that every stream feed has and no result consumer needs."""
    try:
        await chain.view(load_contract("StreamFeed"), address, "tableOverlap")
    except ChainError as error:
        if isinstance(error, RevertedError) or error.reason is Reason.CONTRACT_MISSING:
            return False
        raise
    return True
