"""Describes how a registration would change the consumers of a workflow's latest version."""

from hourglass.operations.consumer_lookup import consumer_slots, read_consumers
from hourglass.operations.payer import Payer
from hourglass.workflow.definition import WorkflowDefinition


async def find_consumer_changes(
    payer: Payer, definition: WorkflowDefinition, search_destinations: bool = False
) -> list[tuple[int, str]]:
    """Return the chain and a description of each consumer that a registration would disconnect or change."""
    if (latest := await payer.chain.latest_workflow(payer.address, definition.name)) is None:
        return []
    slots, changes = consumer_slots(definition, payer.chain.chain_id), []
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
        payer.progress.note(f"! The registration changes a consumer on chain {chain_id}: {text}")
