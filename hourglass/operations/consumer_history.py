"""Finds every consumer that a creator has connected to a workflow's recent versions, even if it was disconnected."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from hourglass.chain.codec import load_contract
from hourglass.chain.decoding import decode_chain_logs
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.errors import ChainError
from hourglass.operations.consumer_lookup import read_consumers
from hourglass.operations.payer import Payer
from hourglass.operations.running_executions import recent_versions
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber


@dataclass(frozen=True, slots=True)
class PastConsumer:
    """A consumer that was connected to a phase of this name."""

    phase_name: str
    chain_id: int
    account: Address


async def read_consumer_history(payer: Payer, name: str, phase_names: Collection[str]) -> list[PastConsumer]:
    """Return the past and present consumers of these phases, on all chains. Raises ChainError.

    A version stores only its last consumer, so the earlier ones come from events. Pruned logs cause a warning.
    """
    if (latest := await payer.chain.latest_workflow(payer.address, name)) is None:
        return []
    versions = [
        version
        for version in await recent_versions(payer.chain, latest)
        if any(phase.name in phase_names for phase in version.definition.phases)
    ]
    found = [
        PastConsumer(version.definition.phases[index].name, chain_id, consumer.account)
        for version in versions
        for (index, chain_id), consumer in (await read_consumers(payer, version)).items()
    ]
    try:
        found += await payer.progress.during("Reading the earlier consumers", _read_events(payer, versions))
    except ChainError as error:
        payer.progress.note(
            f"! Replaced and removed consumers of {name} are not taken into account, because their events cannot be "
            f"read. {error.detail}"
        )
    return [each for each in dict.fromkeys(found) if each.phase_name in phase_names]


async def _read_events(payer: Payer, versions: Sequence[RegisteredWorkflow]) -> list[PastConsumer]:
    """Return the consumers that were set for these versions, which are oldest first."""
    chain, config, found = payer.chain, payer.network.chain, list[PastConsumer]()
    emitters = [str(address) for address in (config.deliveries, config.reports) if address is not None]
    if not versions or not emitters:
        return found
    local = load_contract("Deliveries").event_topic("ConsumerSet")
    remote = load_contract("Reports").event_topic("RemoteConsumerSet")
    phases = {bytes(version.workflow_id): version.definition.phases for version in versions}
    topics = [[f"0x{topic.hex()}" for topic in choices] for choices in ((local, remote), phases)]
    registered = chain.machine.event_topic("WorkflowRegistered"), versions[0].workflow_id

    async def read(first: BlockNumber, last: BlockNumber) -> bool:
        query = {"address": emitters, "fromBlock": hex(first), "toBlock": hex(last), "topics": topics}
        for log in await chain.logs(query, decode_chain_logs):
            phase = phases[log.topics[1]][int.from_bytes(log.topics[2], "big")]
            chain_id = chain.chain_id if log.topics[0] == local else int.from_bytes(log.topics[3], "big")
            if (account := Address(log.data[WORD_BYTES - ADDRESS_BYTES : WORD_BYTES])) != ZERO_ADDRESS:
                found.append(PastConsumer(phase.name, chain_id, account))
        return bool(await chain.logs_matching(chain.state_machine, registered, first, last))

    first, last = await chain.start_block(), (await chain.head()).number
    ranges = read_in_ranges(read, first, last, newest_first=True, size=sparse_search_range_size())
    async for _, has_registration in ranges:
        # A version has no consumer before its registration.
        if has_registration:
            break
    return found
