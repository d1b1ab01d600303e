"""`hourglass fees`: shows prices and bills, and manages balances, allowances and operators' pay in the fee vault."""

from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.fees.at_cost import MAX_BUDGET_WEI, AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.amounts import parse_ether_to_wei
from hourglass.cli.common.arguments import (
    ExecutionArgument,
    parse_address_argument,
    parse_execution_id,
)
from hourglass.cli.common.completion import complete_executions
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.fees.show import show
from hourglass.cli.fees.vaults import (
    NO_TOKEN,
    VaultOption,
    find_all_vaults,
    find_paid_vault,
    find_vault,
    find_vault_with_allowances,
)
from hourglass.common.timestamps import format_timestamp
from hourglass.extensions.fees.earlier.shares import PhaseShares
from hourglass.extensions.fees.earlier.stream_bills import (
    EarnedShare,
    StreamBill,
    decline_unprofitable,
    find_unclaimed,
    read_claims,
)
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.declared.top_up import TopUp, top_up_destination, top_up_project
from hourglass.operations.feeds.site import open_site
from hourglass.operations.pay.bills import ExecutionBill
from hourglass.operations.pay.claims import collect, refund_stream
from hourglass.operations.pay.credit import (
    allow_spender,
    deposit_to_balance,
    find_reachable_vaults,
)
from hourglass.operations.pay.earnings import PendingShare, find_pending_shares, pay_if_overdue
from hourglass.operations.pay.lower_budget import warn_if_lowered_too_far
from hourglass.operations.pay.withdrawal import Withdrawal
from hourglass.operations.project.settings import find_project
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex

app = typer.Typer()

app.command()(show)


async def deposit(
    context: AccountContext,
    amount: Annotated[
        str, typer.Argument(help="The amount in ether, such as 0.5. Use 0 to change only the budget.")
    ],
    per_day: Annotated[
        str | None,
        typer.Option(
            help="The balance's budget per day (UTC) in ether, such as 0.1. A day can cost three budgets. With "
            "0, the balance pays for no new execution. Default: the budget stays as it is."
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
) -> None:
    """Add ether to an account's balance in the fee vault, and set its daily budget.

    Within the budget, the balance pays for the account's executions, and for the schedules and deliveries that it
    sponsors. The account can withdraw the balance at any time.

    In a project with `funding.deposit`, the amounts are split as `release publish` split them, so that the feeds' gas
    deposit is topped up too. The emptier accounts get more. With --to or --vault, only the vault gets them.
    """
    account = context.address(to)
    amount_wei = parse_ether_to_wei(amount)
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
        async with warn_if_lowered_too_far(payer):
            parts = await top_up_project(payer, folder, amount_wei, budget_wei)
    if parts and (chain not in (None, payer.chain.chain_id) or await FeeVault.find(payer.chain) is None):
        context.show_record(
            {"deposited": ETHER.format_amount(amount_wei), "account": str(account)} | _split_fields(parts),
        )
        return
    fee_vault = await find_vault_with_allowances(payer.chain, vault)
    if not parts:
        async with warn_if_lowered_too_far(payer):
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
    context.show_record(fields | _split_fields(parts))


def _split_fields(parts: list[TopUp]) -> dict[str, Any]:
    def describe(part: TopUp) -> str:
        limit = "" if part.per_day is None else f", up to {ETHER.format_amount(part.per_day)} a day"
        return f"{part.account}: {ETHER.format_amount(part.deposited)}{limit}"

    return {"split": "; ".join(map(describe, parts))} if parts else {}


@app.command()
async def claim(
    context: AccountContext,
    execution: Annotated[
        str | None,
        typer.Argument(
            help="The execution's ID. Default: every execution with an unclaimed share.",
            autocompletion=complete_executions,
        ),
    ] = None,
    phase: Annotated[
        str | None, typer.Argument(help="The phase's name or zero-based index. Default: all phases.")
    ] = None,
    operator: Annotated[
        str | None,
        typer.Option(
            help="The operator's address. Default: the operator of an agent's settings, or the sending account."
        ),
    ] = None,
    from_block: Annotated[
        int | None, typer.Option(min=0, help="Search only the shares that were settled from this block on.")
    ] = None,
    vault: VaultOption = None,
) -> None:
    """Collect an operator's pay that has not arrived by itself.

    Aggregators pay operators weekly. This command lists the pending shares, and sends any payout that is still missing
    after 35 days.

    An earlier vault pays nothing by itself. There, the command claims the shares of phases and ticks, and adds them to
    the operator's credit. Without EXECUTION, it claims them in batches, which costs much less gas for each.

    Without EXECUTION, a share that is worth less than its gas is left for later. Anyone may claim on behalf of any
    operator. Exits with 1 if there was nothing to claim.
    """
    operator_address = context.operator(operator)
    if execution is not None and from_block is not None:
        raise invalid_config_error("--from-block searches all executions: omit it, or omit EXECUTION.")
    execution_id = None if execution is None else parse_execution_id(execution)
    payer = await context.payer()
    chain = payer.chain
    claims = list[EarnedShare]()
    pending = list[tuple[AtCostVault, PendingShare]]()
    with show_progress("Finding the shares"):
        gas_price_wei = (await chain.fees()).price_wei
        first = await chain.start_block() if from_block is None else BlockNumber(from_block)
        if execution_id is None:
            vaults = await find_all_vaults(chain, vault)
        else:
            vaults = [await find_paid_vault(chain, vault, execution_id)]
        for open_vault in vaults:
            if isinstance(open_vault, AtCostVault):
                pending += [
                    (open_vault, share)
                    for share in await find_pending_shares(open_vault, operator_address, first)
                ]
            elif execution_id is None:
                unclaimed = await find_unclaimed(open_vault, operator_address, first)
                claims += decline_unprofitable(unclaimed, gas_price_wei)
            else:
                claims += await _find_claims(PhaseShares(open_vault, execution_id, operator_address), phase)
    rows = [
        claim.as_row() if execution else {"execution": f"0x{claim.execution.hex()}"} | claim.as_row()
        for claim in await collect(payer, claims, gas_price_wei)
    ]
    for at_cost, share in pending:
        row = _share_row(
            share, await pay_if_overdue(payer, at_cost, share, 0 if execution else gas_price_wei)
        )
        rows.append(row if execution else {"execution": ""} | row)
    if any(isinstance(open_vault, AtCostVault) for open_vault in vaults):
        print_note("Aggregators send the pay for each operator table weekly, so it needs no claim.")
    if not rows:
        print_note(f"{operator_address} has no unclaimed shares.")
    context.print_rows(f"Shares of {operator_address}", rows)
    raise typer.Exit(Exit.FINE if any(row["claimed"] for row in rows) else Exit.FAILED)


def _share_row(share: PendingShare, obstacle: str) -> dict[str, object]:
    """Return a pool's share as a row in the form of a claim's."""
    return {
        "phase": "",
        "name": f"set {share.table.operator_set}, table of {format_timestamp(share.table.reference_timestamp)}",
        "claimed": not obstacle,
        "share": "" if share.wei is None else ETHER.format_amount(share.wei),
        "outcome": obstacle or "paid out",
    }


async def _find_claims(shares: PhaseShares, phase: str | None) -> list[EarnedShare]:
    """Return an operator's shares of one execution in an earlier vault, or of one of its phases."""
    definition = (await fetch_execution_workflow(shares.vault.chain, shares.execution)).definition
    phases = (
        map(PhaseIndex, range(len(definition.phases)))
        if phase is None
        else [resolve_phase(definition, phase)]
    )
    bill = await StreamBill.find(shares.vault, shares.execution)
    if bill is not None and not bill.streams and not bill.bill.is_closed:
        print_note(f"No ticks are settled yet. Aggregators settle them every {bill.period_s:,} s.")
    return await read_claims(shares, phases, bill)


@app.command()
async def bill(context: Context, execution: ExecutionArgument, vault: VaultOption = None) -> None:
    """Show what an execution has cost so far in fees and gas, and what is left of its deposit.

    With an earlier vault, shows only the cost of streams.
    """
    execution_id = parse_execution_id(execution)
    with show_progress("Querying the fee vault"):
        execution_bill = await _find_bill(await context.chain(), vault, execution_id, context.output)
        fields = await execution_bill.summary()
    context.show_record(fields)


@app.command()
async def ticks(context: Context, execution: ExecutionArgument, vault: VaultOption = None) -> None:
    """Show the ticks of an execution's streams that are due and charged, and what each operator earns with them.

    The weekly payout deducts an operator's absences. With an earlier vault, shows the settled ticks that each operator
    signed and missed.
    """
    execution_id = parse_execution_id(execution)
    with show_progress("Querying the fee vault"):
        bill = await _find_bill(await context.chain(), vault, execution_id, context.output)
        rows = await bill.operator_rows()
    if rows and context.output is Format.json and not isinstance(bill, StreamBill):
        print_warning(
            "This vault records no attendance for a stream, so `missed` is 0 even for an absent operator. To see "
            "absences, run `hourglass operator score`."
        )
    context.print_rows(
        "Settled ticks" if isinstance(bill, StreamBill) else "Ticks, and pay before absences", rows
    )


@app.command()
async def refund(context: AccountContext, execution: ExecutionArgument, vault: VaultOption = None) -> None:
    """Return what an ended execution has not used to its payer, if that has not happened by itself.

    The deposit of a stream that was cancelled, timed out or recounted is held for a while, and aggregators then return
    it. An earlier vault also returns the ticks that operators missed.

    Anyone may do this for any payer. Exits with 1 if there was nothing to refund.
    """
    execution_id = parse_execution_id(execution)
    payer = await context.payer()
    with show_progress("Querying the fee vault"):
        bill = await _find_bill(payer.chain, vault, execution_id, context.output)
    rows = await refund_stream(payer, bill) if isinstance(bill, StreamBill) else await bill.refund(payer)
    if not rows:
        print_note(
            "Everything has been refunded. The payer collects any credit with `hourglass fees withdraw`."
        )
    context.print_rows("Credited to the payer", rows)
    raise typer.Exit(Exit.FINE if rows else Exit.FAILED)


@app.command()
async def withdraw(
    context: AccountContext,
    to: Annotated[
        str | None, typer.Option(help="The recipient's address. Default: the sending account.")
    ] = None,
    token: Annotated[
        str | None,
        typer.Option(help="Withdraw only this token: its address, or `ether`. Default: all tokens."),
    ] = None,
    vault: VaultOption = None,
) -> None:
    """Withdraw all of the account's credit from the fee vault, and from every vault that it replaced.

    That includes the balance that pays for the account's schedules and deliveries. If a vault was replaced and the
    account has an active schedule, that balance stays, unless --vault names its vault. So does a balance in a replaced
    vault while executions run there. A balance that is prepared in the next vault goes with the current one. Refunds
    that the account's schedules have in a replaced vault go back into their deposits.

    The command also sends the refunds that are due, collects those of ended schedules, and lists those that are still
    to come.

    Exits with 1 if there was nothing to withdraw.
    """
    receiver = parse_address_argument(to) if to else None
    tokens = None if token is None else (None if token == NO_TOKEN else parse_address_argument(token),)
    payer = await context.payer()
    with show_progress("Finding the credit"):
        vaults = ([] if vault else await find_reachable_vaults(payer)) or [
            await find_vault(payer.chain, vault)
        ]
    withdrawal = Withdrawal(payer, receiver, tokens, is_named=vault is not None)
    outcome = await withdrawal.run(vaults)
    for lock in outcome.pending:
        print_warning(lock.describe())
    if outcome.pending:
        print_note("→ Run this command again then, to collect the refunds.")
    if not outcome.payouts and outcome.emptied:
        print_note(f"{payer.address} has no credit in {' or '.join(map(str, outcome.emptied))}.")
    rows = [{"withdrawn": amount, "to": str(recipient)} for amount, recipient in outcome.payouts]
    context.print_rows("Paid out", rows)
    raise typer.Exit(Exit.FINE if rows else Exit.FAILED)


app.command()(deposit)


@app.command()
async def allow(
    context: AccountContext,
    per_day: Annotated[
        str,
        typer.Argument(
            metavar="PER_DAY", help="The daily limit in ether, such as 0.01. Use 0 to revoke the allowance."
        ),
    ],
    spender: Annotated[
        str | None, typer.Option(help="The contract's address. Default: the network's Deliveries.")
    ] = None,
    vault: VaultOption = None,
) -> None:
    """Allow a contract to spend the account's ether credit on deliveries, up to a daily limit (UTC).

    Whoever delivers a result of the account's workflows is then reimbursed for gas, as far as the credit, the limit
    and any daily budget allow. The limit replaces a sponsorship, under which only the budget applies.
    """
    wei_per_day = parse_ether_to_wei(per_day)
    spender_text = spender or context.network.chain.deliveries
    if spender_text is None:
        raise invalid_config_error("The network file has no `chain.deliveries`: set it, or pass --spender.")
    spender_address = parse_address_argument(spender_text)
    payer = await context.payer()
    fee_vault = await find_vault_with_allowances(payer.chain, vault)
    remaining_wei = await allow_spender(payer, fee_vault, spender_address, wei_per_day)
    fields = {
        "account": str(payer.address),
        "spender": str(spender_address),
        "a day": ETHER.format_amount(wei_per_day),
    }
    context.show_record(fields | {"left now": ETHER.format_amount(remaining_wei)})


async def _find_bill(
    chain: EvmChain, address: str | None, execution: ExecutionId, output: Format
) -> ExecutionBill | StreamBill:
    vault = await find_paid_vault(chain, address, execution)
    if isinstance(vault, AtCostVault):
        return await ExecutionBill.read(vault, execution, with_earlier_fields=output is Format.json)
    return await StreamBill.find_or_raise(vault, execution)
