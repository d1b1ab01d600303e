"""Lets an owner's balance in an `AtCostVault` pay for its schedules, its renewal account and its deliveries."""

from collections.abc import Sequence

from hourglass.chain.calls import Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.extensions.schedules.contracts.budget import default_event_limit, is_default_event_limit
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.pay.prepared_vault import copy_allowance, find_prepared_vault
from hourglass.operations.payer import Payer
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address

NO_DAILY_LIMIT = 2**96 - 1
"""The daily limit of a sponsored timed schedule or renewal account. Its owner's budget limits it instead."""
EARLIER_SCHEDULES_NOTE = (
    "No balance can pay for schedules, because the network's `Schedules` is of release 0.7.0 or earlier. Each "
    "schedule needs its own deposit, and a start's whole deposit for gas counts against its daily limit: see `starts "
    "per day` in `hourglass schedule show`. To change that, the AVS's owner moves the schedules to a new contract."
)


def is_meant_for_sponsorship(limits: SpendingLimits | None) -> bool:
    """Return True for the limits of an account that was set up to have no deposit of its own."""
    return limits is not None and (
        limits.per_day_wei == NO_DAILY_LIMIT or is_default_event_limit(limits.per_day_wei)
    )


async def read_event_limit(chain: EvmChain, definition: WorkflowDefinition) -> int:
    """Return a sponsored event schedule's default daily limit.

    It needs one, because a listed aggregator, or anyone who can emit the event, decides how often it starts.
    """
    return default_event_limit(definition, await read_storage_prices_or_default(chain.rpc))


async def find_sponsoring_vault(chain: EvmChain, owner: Address, account: Address) -> AtCostVault | None:
    """Return the fee vault if the owner sponsors the account there. Raises ChainError."""
    vault = await AtCostVault.current(chain)
    return vault if vault is not None and await vault.sponsors(owner, account) else None


async def find_budgeted_vault(chain: EvmChain, owner: Address) -> AtCostVault | None:
    """Return the fee vault if the owner has a daily budget there. Raises ChainError."""
    vault = await AtCostVault.current(chain)
    return vault if vault is not None and await vault.budget(owner) else None


async def lacks_allowance(vault: AtCostVault, owner: Address, spender: Address) -> bool:
    """Return True if the owner does not sponsor the spender, and has never set its daily limit. Raises ChainError.

    A limit of zero in the replaced vault counts too, so that a switch of vaults undoes no revocation.
    """
    if await vault.sponsors(owner, spender) or await has_emitted(vault, "SpenderAllowed", owner, spender):
        return False
    replaced = await vault.find_replaced()
    return replaced is None or not await _has_revoked(replaced, owner, spender)


async def _has_revoked(vault: AtCostVault, owner: Address, spender: Address) -> bool:
    allowance = await vault.allowance(owner, spender)
    if await vault.sponsors(owner, spender) or (allowance is not None and allowance.per_day):
        return False
    return await has_emitted(vault, "SpenderAllowed", owner, spender)


async def has_emitted(vault: AtCostVault, event: str, *indexed: Address) -> bool:
    """Return True if the vault has ever emitted this event, which tells a limit of zero from none."""
    first = await vault.chain.start_block()
    last = (await vault.chain.head()).number
    return bool([entry async for entry in vault.events(event, first, last, *indexed)])


async def sponsor(payer: Payer, vault: AtCostVault, spenders: Sequence[Address]) -> None:
    """Sponsor the spenders that are not sponsored yet, also in a prepared next vault. Raises ChainError.

    Deliveries that had a daily limit in the replaced vault get that limit instead.
    """
    address = payer.network.chain.deliveries
    deliveries = None if address is None else Address.parse(address)
    if (
        deliveries is not None
        and deliveries in spenders
        and await _carry_over_limit(payer, vault, deliveries)
    ):
        spenders = [spender for spender in spenders if spender != deliveries]
    await sponsor_in(payer, vault, spenders)
    await _copy_sponsorship(payer, vault, spenders)


async def _carry_over_limit(payer: Payer, vault: AtCostVault, deliveries: Address) -> Receipt | None:
    """Set the daily limit that deliveries had in the replaced vault. Return None if they had none.

    Sponsoring them instead would raise that limit to the whole budget.
    """
    replaced = await vault.find_replaced()
    if replaced is None or await replaced.sponsors(payer.address, deliveries):
        return None
    allowance = await replaced.allowance(payer.address, deliveries)
    if allowance is None or not allowance.per_day or await vault.sponsors(payer.address, deliveries):
        return None
    payer.progress.note(
        f"Deliveries keep their daily limit from the replaced vault: {ETHER.format_amount(allowance.per_day)}."
    )
    return await payer.send(vault.build_allow_call(deliveries, allowance.per_day))


async def _copy_sponsorship(payer: Payer, vault: AtCostVault, spenders: Sequence[Address]) -> None:
    if spenders and (successor := await find_prepared_vault(payer, vault)) is not None:
        await sponsor_in(payer, successor, spenders)


async def sponsor_in(payer: Payer, vault: AtCostVault, spenders: Sequence[Address]) -> None:
    """Sponsor the spenders that are not sponsored yet, in this vault only. Raises ChainError."""
    new = [spender for spender in dict.fromkeys(spenders) if not await vault.sponsors(payer.address, spender)]
    if new:
        await payer.send(vault.build_sponsor_call(new))


async def end_sponsorship(payer: Payer, account: Address) -> None:
    """End the payer's sponsorship of an account, if there is one. Raises ChainError."""
    if vault := await find_sponsoring_vault(payer.chain, payer.address, account):
        await payer.send(vault.build_allow_call(account, 0))
        await copy_allowance(payer, vault, account, 0)


async def sponsor_deliveries(payer: Payer, definition: WorkflowDefinition) -> int:
    """Sponsor `Deliveries` if the workflow has a consumer on this chain, and return the gas used.

    A limit that the creator has set with `hourglass fees allow` stays, even a limit of zero. Raises ChainError.
    """
    chain = payer.chain
    address = payer.network.chain.deliveries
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
    if (carried := await _carry_over_limit(payer, vault, deliveries)) is not None:
        return carried.gas_used
    receipt = await payer.sender.send(vault.build_sponsor_call([deliveries]))
    await _copy_sponsorship(payer, vault, [deliveries])
    payer.progress.note(
        "Your balance in the fee vault now pays for the gas of deliveries, within its daily budget. Aggregators "
        "deliver only while it does: see `hourglass fees deposit`."
    )
    return receipt.gas_used


async def explain_unpaid_deliveries(payer: Payer, deliveries: Address) -> str:
    """Return a warning if the creator's balance would pay for no delivery, or "". Raises ChainError."""
    if (vault := await AtCostVault.current(payer.chain)) is None:
        return ""
    account = await vault.account(payer.address)
    allowance = await vault.allowance(payer.address, deliveries)
    has_limit = account.budget or (allowance is not None and allowance.per_day)
    if account.balance and has_limit:
        return ""
    return (
        f"Aggregators may not deliver this release's results, because {payer.address} has no "
        f"{'daily budget' if account.balance else 'balance'} in the fee vault. A schedule's own deposit does not pay "
        "for deliveries. Declare `funding.deposit`, or run `hourglass fees deposit ETHER --per-day ETHER`."
    )
