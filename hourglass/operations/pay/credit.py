"""Finds the fee vaults that can hold the credit of an account or its schedules, and adds to, limits or withdraws that
credit.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from hourglass.chain.calls import Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.operations.pay.prepared_vault import copy_allowance, copy_budget
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.owned import find_owned_accounts, list_schedules
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

AnyVault = AtCostVault | EarlierVault


@dataclass(frozen=True, slots=True)
class Credit:
    """The amount that an account can withdraw from one vault in one token."""

    vault: FeeVault
    account: Address
    token: Address | None
    amount: str
    """The amount with its currency."""


async def resolve_vault(vault: FeeVault) -> AnyVault:
    """Return the client of a vault's kind. Raises ChainError."""
    return await AtCostVault.at(vault.chain, vault.address) or EarlierVault(vault.chain, vault.address)


async def find_vaults(chain: EvmChain) -> list[AnyVault]:
    """Return every fee vault that the state machine has used. Raises ChainError."""
    vaults = await FeeVault.find_installed(chain, await chain.start_block(), (await chain.head()).number)
    current = await FeeVault.find(chain)
    if current is not None and current not in vaults:
        vaults.append(current)
    return [await resolve_vault(vault) for vault in vaults]


async def find_reachable_vaults(payer: Payer) -> list[AnyVault]:
    """Return `find_vaults`, or at most the current vault if the search fails, so that it never blocks a withdrawal."""
    try:
        return await find_vaults(payer.chain)
    except ChainError as error:
        current = await FeeVault.find(payer.chain)
        payer.progress.warn(f"Replaced vaults may hold more credit, but the search for them failed. {error}")
        return [] if current is None else [await resolve_vault(current)]


async def find_balance_in_use(payer: Payer) -> AtCostVault | None:
    """Return the current vault if the payer has a balance there, and an active schedule. Raises ChainError.

    A schedule with its own deposit counts too, because the balance pays for its deliveries.
    """
    vault = await AtCostVault.current(payer.chain)
    if vault is None or not await vault.credit(None, payer.address):
        return None
    overviews = await list_schedules(await open_schedules(payer.chain, payer.network.chain))
    has_schedule = any(overview.is_active and overview.owner == payer.address for overview in overviews)
    return vault if has_schedule else None


async def read_credits(vaults: Iterable[FeeVault], *accounts: Address) -> list[Credit]:
    """Return the accounts' credits in every token of these vaults. Raises ChainError."""
    credits = []
    for vault in vaults:
        for token in await vault.tokens():
            for account in accounts:
                if amount := await vault.credit(token, account):
                    currency = await read_currency(vault.chain, token)
                    credits.append(Credit(vault, account, token, currency.format_amount(amount)))
    return credits


async def withdraw_credit(
    payer: Payer, vault: FeeVault, tokens: Iterable[Address | None], receiver: Address | None = None
) -> list[str]:
    """Withdraw the payer's credit in these tokens, and return the formatted amounts. Raises ChainError."""
    amounts = []
    for token in tokens:
        if amount := await vault.credit(token, payer.address):
            await payer.send(vault.build_withdraw_call(token, receiver), "Paying out")
            amounts.append((await read_currency(payer.chain, token)).format_amount(amount))
    return amounts


async def find_schedule_refunds(
    chain: EvmChain, config: ChainConfig, vaults: Sequence[FeeVault], owner: Address
) -> list[Credit]:
    """Return the credits of the owner's schedules and renewal accounts in these vaults. Raises ChainError.

    A schedule collects its refunds only from the current vault, so those in replaced vaults must be recovered.
    """
    if not vaults:
        return []
    accounts = await find_owned_accounts(chain, config, owner)
    return await read_credits(vaults, *(account.address for account in accounts))


async def collect_schedule_refund(payer: Payer, credit: Credit) -> None:
    """Move a schedule's credit into its deposit. Raises ChainError."""
    arguments = str(credit.vault.address), str(credit.token or ZERO_ADDRESS)
    await payer.send(
        EvmSchedules.build_owner_call(credit.account, "collect", *arguments), "Collecting a refund"
    )


async def deposit_to_balance(
    payer: Payer, vault: FeeVault, account: Address, amount_wei: int, budget_wei: int | None
) -> Receipt:
    """Add ether to an account's balance, and set its daily budget unless `budget_wei` is None.

    Raises ConfigError if the budget is another account's, or if the vault has no budgets. Raises ChainError.
    """
    if budget_wei is None:
        return await payer.send(vault.build_deposit_call(amount_wei, account), "Depositing")
    if account != payer.address:
        raise invalid_config_error(f"Only {account} itself can set its budget: omit --per-day, or omit --to.")
    if not isinstance(vault, AtCostVault):
        error = ConfigError(Reason.CONTRACT_OUTDATED, f"The fee vault {vault.address} has no daily budgets.")
        error.advice = "Omit --per-day. With this vault, `hourglass fees allow` limits what deliveries cost."
        raise error
    receipt = await payer.send(vault.build_set_budget_call(budget_wei, amount_wei), "Depositing")
    await copy_budget(payer, vault, budget_wei)
    return receipt


async def allow_spender(payer: Payer, vault: FeeVault, spender: Address, per_day_wei: int) -> int:
    """Let a contract spend the payer's credit up to a daily limit. Return the wei that it can still spend today.

    Warns if the allowance pays for nothing yet. Raises ChainError.
    """
    await payer.send(vault.build_allow_call(spender, per_day_wei), "Setting the allowance")
    await copy_allowance(payer, vault, spender, per_day_wei)
    allowance = await vault.allowance(payer.address, spender)
    remaining_wei = 0 if allowance is None else allowance.available
    if per_day_wei and not (await vault.fee_schedule()).max_gas_price_wei:
        payer.progress.note("The vault refunds no gas until its fee manager sets a `maxGasPrice`.")
    elif per_day_wei and not remaining_wei:
        payer.progress.note(
            f"{payer.address} has no credit to spend today: add some with `hourglass fees deposit`."
        )
    return remaining_wei
