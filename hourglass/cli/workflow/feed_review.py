"""Finds phases whose `deliver_to` names the wrong kind of contract."""

from collections.abc import AsyncIterator

from hourglass.chain.client import EvmChain
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_kinds import (
    ConsumerKind,
    identify_consumer,
)
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.network_config import NetworkConfig
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.streams.series import keyed_plan_of, sends_calls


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
        if await chain.has_code(address) and (
            problem := await _mismatch(chain, definition.phases[phase], address)
        ):
            yield Finding(
                Severity.WARNING, "wrong_feed", f"{address} on chain {chain.chain_id} {problem}", phase
            )


async def _mismatch(chain: EvmChain, phase: PhaseDefinition, address: Address) -> str:
    """Explain why the contract cannot take the phase's values, or return ""."""
    consumer = await identify_consumer(chain, address)
    if sends_calls(phase) or (consumer is not None and consumer.is_forwarder):
        return ""  # `review_deployed_forwarders` checks these.
    is_feed = consumer is not None and consumer.takes_stream
    if not phase.is_stream:
        return (
            "is a stream feed, but this phase is not a stream. Use `hourglass deploy price-feed`."
            if is_feed
            else ""
        )
    is_keyed = keyed_plan_of(phase) is not None
    if is_feed and is_keyed == (consumer is ConsumerKind.KEYED_FEED):
        return ""
    kind = "keyed" if is_keyed else "stream"
    actual = "is a keyed feed" if is_feed and not is_keyed else f"is not a {kind} feed"
    return f"{actual}, so it never receives this stream's values. Use `hourglass deploy {kind}-feed`."
