"""Adds to an account's balance in the fee vault, and limits what may be spent from it."""

from hourglass.chain.calls import Receipt
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ConfigError
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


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
    return await payer.send(vault.build_set_budget_call(budget_wei, amount_wei), "Depositing")


async def allow_spender(payer: Payer, vault: FeeVault, spender: Address, per_day_wei: int) -> int:
    """Let a contract spend the payer's credit up to a daily limit. Return the wei that it can still spend today.

    Warns if the allowance pays for nothing yet. Raises ChainError.
    """
    await payer.send(vault.build_allow_call(spender, per_day_wei), "Setting the allowance")
    allowance = await vault.allowance(payer.address, spender)
    remaining_wei = 0 if allowance is None else allowance.available
    if per_day_wei and not (await vault.fee_schedule()).max_gas_price_wei:
        payer.progress.note("The vault refunds no gas until its fee manager sets a `maxGasPrice`.")
    elif per_day_wei and not remaining_wei:
        payer.progress.note(
            f"{payer.address} has no credit to spend today: add some with `hourglass fees deposit`."
        )
    return remaining_wei
