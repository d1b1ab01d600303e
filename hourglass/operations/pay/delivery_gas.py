"""Lets a creator's balance in an `AtCostVault` pay for its deliveries, which aggregators do not make for free."""

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.sponsoring import lacks_allowance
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
    if allowance is not None and allowance.per_day:
        return 0
    if not await lacks_allowance(vault, payer.address, deliveries):
        return 0
    receipt = await payer.sender.send(vault.build_sponsor_call([deliveries]))
    payer.progress.note(
        "Your balance in the fee vault now pays for the gas of deliveries, within its daily budget. Aggregators "
        "deliver only while it does: see `hourglass fees deposit`."
    )
    return receipt.gas_used


async def explain_unpaid_deliveries(payer: Payer, deliveries: Address) -> str:
    """Return a warning if the creator's balance would pay for no delivery, or "". Raises ChainError."""
    if (vault := await AtCostVault.current(payer.chain)) is None:
        return ""
    account, allowance = await vault.account(payer.address), await vault.allowance(payer.address, deliveries)
    has_limit = account.budget or (allowance is not None and allowance.per_day)
    if account.balance and has_limit:
        return ""
    return (
        f"! Aggregators may not deliver this release's results, because {payer.address} has no "
        f"{'daily budget' if account.balance else 'balance'} in the fee vault. A schedule's own deposit does not pay "
        "for deliveries. Declare `funding.deposit`, or run `hourglass fees deposit ETHER --per-day ETHER`."
    )
