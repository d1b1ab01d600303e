"""`hourglass fees deposit`: adds to an account's balance in the fee vault, and sets its daily budget."""

from typing import Annotated

import typer

from hourglass.chain.fees.at_cost import MAX_BUDGET_WEI, AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.amounts import parse_ether_to_wei
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.screen import print_note
from hourglass.cli.fees.vaults import VaultOption, find_vault_with_allowances
from hourglass.errors import ConfigError
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


async def deposit(
    context: AccountContext,
    amount: Annotated[
        str, typer.Argument(help="The amount in ether, such as 0.5. Use 0 to change only the budget.")
    ],
    per_day: Annotated[
        str | None,
        typer.Option(
            help="The most ether that the balance pays per day (UTC), such as 0.1. With 0, it pays for no new "
            "execution. Default: the budget stays as it is."
        ),
    ] = None,
    to: Annotated[
        str | None, typer.Option(help="The account that gets the credit. Default: the paying account.")
    ] = None,
    vault: VaultOption = None,
    output: Output = Format.table,
) -> None:
    """Add ether to an account's balance in the fee vault, and set its daily budget.

    Within the budget, the balance pays for the account's executions, and for the schedules and deliveries that it
    sponsors. The account can withdraw the balance at any time.
    """
    account, amount_wei = context.address(to), parse_ether_to_wei(amount)
    budget_wei = None if per_day is None else parse_ether_to_wei(per_day)
    payer = await context.payer()
    fee_vault = await find_vault_with_allowances(payer.chain, vault)
    if budget_wei is None:
        await payer.send(fee_vault.build_deposit_call(amount_wei, account), "Depositing")
    else:
        await _deposit_with_budget(payer, fee_vault, account, amount_wei, budget_wei)
    fields = {
        "deposited": ETHER.format_amount(amount_wei),
        "account": str(account),
        "credit in ether": ETHER.format_amount(await fee_vault.credit(None, account)),
    }
    if isinstance(fee_vault, AtCostVault):
        budget = (await fee_vault.account(account)).budget
        fields["daily budget"] = ETHER.format_amount(budget)
        if not budget and budget_wei is None:
            print_note(
                f"{account} has no daily budget, so its balance pays for no execution. → It sets one with "
                "`hourglass fees deposit 0 --per-day AMOUNT`."
            )
    show_record(output, fields)


async def _deposit_with_budget(
    payer: Payer, vault: FeeVault, account: Address, amount_wei: int, budget_wei: int
) -> None:
    if account != payer.address:
        raise invalid_config_error(f"Only {account} itself can set its budget: omit --per-day, or omit --to.")
    if budget_wei > MAX_BUDGET_WEI:
        raise invalid_config_error(
            f"--per-day is {ETHER.format_amount(budget_wei)}, but a budget is at most {MAX_BUDGET_WEI // 10**18:,} ETH."
        )
    if not isinstance(vault, AtCostVault):
        error = ConfigError(Reason.CONTRACT_OUTDATED, f"The fee vault {vault.address} has no daily budgets.")
        error.advice = "Omit --per-day. With this vault, `hourglass fees allow` limits what deliveries cost."
        raise error
    await payer.send(vault.build_set_budget_call(budget_wei, amount_wei), "Depositing")
