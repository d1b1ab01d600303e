"""`hourglass fees deposit`: adds to an account's balance in the fee vault, and sets its daily budget."""

from typing import Annotated, Any

import typer

from hourglass.chain.fees.at_cost import MAX_BUDGET_WEI, AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.amounts import parse_ether_to_wei
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.screen import print_note
from hourglass.cli.fees.vaults import VaultOption, find_vault_with_allowances
from hourglass.operations.declared.top_up import TopUp, top_up_destination, top_up_project
from hourglass.operations.feeds.site import open_site
from hourglass.operations.pay.balances import deposit_to_balance
from hourglass.operations.project.settings import find_project
from hourglass.settings.usage_errors import invalid_config_error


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
    chain: Annotated[
        int | None,
        typer.Option(
            help="The ID of a destination chain, whose gas deposit gets the amounts. Default: the source chain."
        ),
    ] = None,
    vault: VaultOption = None,
    output: Output = Format.table,
) -> None:
    """Add ether to an account's balance in the fee vault, and set its daily budget.

    Within the budget, the balance pays for the account's executions, and for the schedules and deliveries that it
    sponsors. The account can withdraw the balance at any time.

    In a project with `funding.deposit`, the amounts are split as `release publish` split them, so that the feeds' gas
    deposit is topped up too. The emptier accounts get more. With --to or --vault, only the vault gets them.
    """
    account, amount_wei = context.address(to), parse_ether_to_wei(amount)
    budget_wei = None if per_day is None else parse_ether_to_wei(per_day)
    payer = await context.payer()
    if (budget_wei or 0) > MAX_BUDGET_WEI:
        raise invalid_config_error(
            f"--per-day is {per_day}, but a budget is at most {MAX_BUDGET_WEI // 10**18:,} ETH."
        )
    parts: list[TopUp] = []
    if chain not in (None, payer.chain.chain_id):
        if to is not None or vault is not None:
            raise invalid_config_error("--chain tops up your own gas deposit: omit --to and --vault.")
        async with open_site(payer, chain) as site:
            parts = await top_up_destination(site, find_project(), amount_wei, budget_wei)
    elif to is None and vault is None and (folder := find_project()) is not None:
        parts = await top_up_project(payer, folder, amount_wei, budget_wei)
    if parts and (chain not in (None, payer.chain.chain_id) or await FeeVault.find(payer.chain) is None):
        show_record(
            output,
            {"deposited": ETHER.format_amount(amount_wei), "account": str(account)} | _split_fields(parts),
        )
        return
    fee_vault = await find_vault_with_allowances(payer.chain, vault)
    if not parts:
        await deposit_to_balance(payer, fee_vault, account, amount_wei, budget_wei)
    fields: dict[str, Any] = {
        "deposited": ETHER.format_amount(amount_wei),
        "account": str(account),
        "credit in ether": ETHER.format_amount(await fee_vault.credit(None, account)),
    }
    if isinstance(fee_vault, AtCostVault):
        budget = await fee_vault.budget(account)
        fields["daily budget"] = ETHER.format_amount(budget)
        if not budget and budget_wei is None:
            print_note(
                f"{account} has no daily budget, so its balance pays for no execution. → It sets one with "
                "`hourglass fees deposit 0 --per-day AMOUNT`."
            )
    show_record(output, fields | _split_fields(parts))


def _split_fields(parts: list[TopUp]) -> dict[str, Any]:
    def describe(part: TopUp) -> str:
        limit = "" if part.per_day is None else f", up to {ETHER.format_amount(part.per_day)} a day"
        return f"{part.account}: {ETHER.format_amount(part.deposited)}{limit}"

    return {"split": "; ".join(map(describe, parts))} if parts else {}
