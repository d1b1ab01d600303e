"""Reads the consumers that a creator has connected to a version, and describes how a registration would change them."""

from collections.abc import AsyncIterator

from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.operations.payer import Payer, Reader
from hourglass.operations.running_executions import versions_newest_first
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex, WorkflowId


async def read_consumer(
    payer: Payer, version: RegisteredWorkflow, index: PhaseIndex, chain_id: int
) -> Consumer | None:
    """Return the consumer of a version's phase on a chain. Raises ConfigError or ChainError."""
    chain = payer.chain
    config = payer.network.chain
    if chain_id == chain.chain_id:
        if deliveries := await open_deliveries(chain, config):
            return await deliveries.get_consumer(version.workflow_id, index)
    elif reports := await open_reports(chain, config):
        return await reports.get_consumer(version.workflow_id, index, ChainId(chain_id))
    setting = "deliveries" if chain_id == chain.chain_id else "reports"
    raise invalid_config_error(
        f"The consumer on chain {chain_id} cannot be read. Set `chain.{setting}` in the network file, or pass "
        f"`{setting}` to a `Client` that has no such file."
    )


async def read_consumers(
    reader: Reader, version: RegisteredWorkflow, search_destinations: bool = False
) -> dict[tuple[PhaseIndex, int], Consumer]:
    """Return a version's consumers by phase and chain ID. Raises ChainError.

    Without `search_destinations`, only the network's chains are read.
    """
    chain = reader.chain
    config = reader.network.chain
    identifier = version.workflow_id
    destinations = [other.chain_id for other in reader.network.chains]
    if search_destinations:
        destinations += await find_unlisted_destinations(reader, identifier)
    deliveries = await open_deliveries(chain, config)
    reports = await open_reports(chain, config) if destinations else None
    consumers: dict[tuple[PhaseIndex, int], Consumer | None] = {}
    for index in map(PhaseIndex, range(len(version.definition.phases))):
        if deliveries is not None:
            consumers[index, chain.chain_id] = await deliveries.get_consumer(identifier, index)
        if reports is not None:
            for chain_id in map(ChainId, destinations):
                consumers[index, chain_id] = await reports.get_consumer(identifier, index, chain_id)
    return {slot: consumer for slot, consumer in consumers.items() if consumer is not None}


async def consumers_newest_first(
    payer: Payer, workflow: RegisteredWorkflow, chain_id: int
) -> AsyncIterator[tuple[PhaseIndex, Address]]:
    """Yield each phase and its consumer on one chain, for the workflow's recent versions. Raises ChainError."""
    async for version in versions_newest_first(payer.chain, workflow.creator, workflow.definition.name):
        for (index, at), consumer in (await read_consumers(payer, version)).items():
            if at == chain_id:
                yield index, consumer.account


async def find_unlisted_destinations(reader: Reader, workflow_id: WorkflowId) -> list[int]:
    """Return the chains on which a version has had a consumer, and that the network's `chains` lacks.

    Pruned logs cause a warning.
    """
    if (reports := await open_reports(reader.chain, reader.network.chain)) is None:
        return []
    try:
        destinations = await reports.destinations_of(workflow_id)
    except ChainError as error:
        reader.progress.warn(
            "Consumers on chains that `chains` lacks are not taken into account, because their events cannot be "
            f"read. {error.detail}"
        )
        return []
    return sorted(destinations.difference(other.chain_id for other in reader.network.chains))


def consumer_slots(definition: WorkflowDefinition, source_id: int) -> dict[tuple[PhaseIndex, int], Consumer]:
    """Return a definition's consumers by phase and chain ID."""
    return {
        (PhaseIndex(index), consumer.chain_id or source_id): consumer
        for index, phase in enumerate(definition.phases)
        for consumer in filter(None, (phase.consumer, *phase.remote_consumers))
    }


async def find_consumer_changes(
    payer: Payer, definition: WorkflowDefinition, search_destinations: bool = False
) -> list[tuple[int, str]]:
    """Return the chain and a description of each consumer that a registration would disconnect or change."""
    if (latest := await payer.chain.latest_workflow(payer.address, definition.name)) is None:
        return []
    slots = consumer_slots(definition, payer.chain.chain_id)
    changes = []
    kept = {(chain_id, consumer.account): consumer for (_, chain_id), consumer in slots.items()}
    for (index, chain_id), current in (await read_consumers(payer, latest, search_destinations)).items():
        # Phases that share a consumer have their own gas limits.
        own = slots.get((index, chain_id))
        wanted = own if own and own.account == current.account else kept.get((chain_id, current.account))
        if wanted is None:
            text = f"Disconnect {current.account}. It gets no more values of {definition.name}."
        elif wanted.gas_limit != current.gas_limit:
            text = f"Change the gas limit of {current.account} from {current.gas_limit:,} to {wanted.gas_limit:,}."
        else:
            continue
        changes.append((chain_id, text))
    return changes


async def warn_about_consumer_changes(
    payer: Payer, definition: WorkflowDefinition, search_destinations: bool = False
) -> None:
    """Report the changes of `find_consumer_changes`, for a command that shows no plan."""
    for chain_id, text in await find_consumer_changes(payer, definition, search_destinations):
        payer.progress.warn(f"The registration changes a consumer on chain {chain_id}: {text}")
