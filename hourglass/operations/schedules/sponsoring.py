"""Lets an owner's balance in an `AtCostVault` pay for its schedules, its renewal account and its deliveries."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault_switch import SPONSORED
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.extensions.schedules.contracts.budget import default_event_limit, is_default_event_limit
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.pay.payer_history import PayerHistory, has_emitted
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


@dataclass(frozen=True, slots=True)
class DeliveryGrant:
    """The permission to spend an owner's balance that `Deliveries` is about to get."""

    deliveries: Address
    carried_wei: int | None = None
    """The daily limit that carries over from the replaced vault, or None if only the budget limits deliveries."""

    @property
    def is_sponsorship(self) -> bool:
        """True if deliveries may spend the whole budget."""
        return self.carried_wei is None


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


async def plan_delivery_grant(
    vault: AtCostVault, owner: Address, deliveries: Address
) -> DeliveryGrant | None:
    """Return the permission that deliveries lack, or None if the owner's own choice stands. Raises ChainError.

    A switch of vaults undoes no choice: a daily limit in a replaced vault carries over, and so does a revocation.
    """
    if await vault.sponsors(owner, deliveries) or await has_emitted(
        vault, "SpenderAllowed", owner, deliveries
    ):
        return None
    limit = await PayerHistory(vault, owner).find_spender_limit(deliveries)
    if limit in (None, SPONSORED):
        return DeliveryGrant(deliveries)
    return DeliveryGrant(deliveries, limit) if limit else None


async def sponsor(
    payer: Payer, vault: AtCostVault, spenders: Sequence[Address], grant: DeliveryGrant | None = None
) -> int:
    """Sponsor the spenders that are not sponsored yet, also in a prepared next vault, and apply a planned grant.

    Return the gas used in `vault`. Raises ChainError.
    """
    gas_used = 0
    if grant is not None:
        if grant.carried_wei is None:
            spenders = [*spenders, grant.deliveries]
        else:
            gas_used += await _carry_over_limit(payer, vault, grant.deliveries, grant.carried_wei)
    gas_used += await sponsor_in(payer, vault, spenders)
    if spenders and (successor := await find_prepared_vault(payer, vault)) is not None:
        await sponsor_in(payer, successor, spenders)
    return gas_used


async def _carry_over_limit(payer: Payer, vault: AtCostVault, deliveries: Address, per_day_wei: int) -> int:
    """Set the daily limit that deliveries had in the replaced vault, and return the gas used."""
    payer.progress.note(
        f"Deliveries keep their daily limit from the replaced vault: {ETHER.format_amount(per_day_wei)}."
    )
    return (await payer.send(vault.build_allow_call(deliveries, per_day_wei))).gas_used


async def sponsor_in(payer: Payer, vault: AtCostVault, spenders: Sequence[Address]) -> int:
    """Sponsor the spenders that are not sponsored yet, in this vault only. Return the gas used. Raises ChainError."""
    new = [spender for spender in dict.fromkeys(spenders) if not await vault.sponsors(payer.address, spender)]
    if not new:
        return 0
    return (await payer.send(vault.build_sponsor_call(new))).gas_used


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
    if (grant := await plan_delivery_grant(vault, payer.address, deliveries)) is None:
        return 0
    gas_used = await sponsor(payer, vault, [], grant)
    if grant.is_sponsorship:
        payer.progress.note(
            "Your balance in the fee vault now pays for the gas of deliveries, within its daily budget. Aggregators "
            "deliver only while it does: see `hourglass fees deposit`."
        )
    return gas_used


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
