"""Lets a creator's balance in an `AtCostVault` pay for its deliveries, which aggregators do not make for free."""

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.operations.payer import Payer
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


async def sponsor_deliveries(payer: Payer, definition: WorkflowDefinition) -> int:
    """Sponsor `Deliveries` if the workflow has a consumer on this chain, and return the gas used.

    A limit that the creator has set with `hourglass fees allow` stays, even a limit of zero. Raises ChainError.
    """
    chain, address = payer.chain, payer.network.chain.deliveries
    # A gas deposit pays for a stream's updates.
    has_results = any(not definition.phases[index].is_stream for index in definition.consumers)
    if address is None or not has_results or (vault := await AtCostVault.current(chain)) is None:
        return 0
    deliveries = Address.parse(address)
    allowance = await vault.allowance(payer.address, deliveries)
    if (allowance is not None and allowance.per_day) or await vault.sponsors(payer.address, deliveries):
        return 0
    first, last = await chain.start_block(), (await chain.head()).number
    if [event async for event in vault.events("SpenderAllowed", first, last, payer.address, deliveries)]:
        return 0
    receipt = await payer.sender.send(vault.build_sponsor_call([deliveries]))
    payer.progress.note(
        "Your balance in the fee vault now pays for the gas of deliveries, within its daily budget. Aggregators "
        "deliver only while it does: see `hourglass fees deposit`."
    )
    return receipt.gas_used
