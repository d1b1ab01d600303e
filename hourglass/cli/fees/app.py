"""`hourglass fees`: shows prices, and manages operators' fee shares, credit and allowances in the fee vault."""

from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.tokens import ETHER, read_currency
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
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note
from hourglass.cli.fees.deposit import deposit
from hourglass.cli.fees.vaults import VaultOption, find_paid_vault, find_vault, find_vault_with_allowances
from hourglass.common.amounts import format_gwei
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.pay.claims import (
    Claim,
    collect,
    decline_unprofitable,
    find_unclaimed,
    read_claims,
    read_gas_price_wei,
)
from hourglass.operations.pay.credit import find_vaults, withdraw_credit
from hourglass.operations.pay.shares import PhaseShares
from hourglass.operations.pay.stream_bills import StreamBill
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex

app = typer.Typer()

BPS_PER_PERCENT = 100
NO_TOKEN = "ether"
DAY_S = 86_400


@app.command(name="show")
async def show_(
    context: Context,
    address: Annotated[
        str | None,
        typer.Argument(help="The account's address. Default: the operator or the account in the settings."),
    ] = None,
    vault: VaultOption = None,
    output: Output = Format.table,
) -> None:
    """Show the fee vault's prices, and an account's credit."""
    account = context.operator(address)
    with show_progress("Querying the fee vault"):
        chain = await context.chain()
        fee_vault = await find_vault(chain, vault)
        fields = await _price_fields(fee_vault) | {"account": str(account)}
        for token in await fee_vault.tokens():
            currency = await read_currency(chain, token)
            fields[f"credit in {token or NO_TOKEN}"] = currency.format_amount(
                await fee_vault.credit(token, account)
            )
        fields |= await _allowance_fields(fee_vault, account, context.network.chain.deliveries)
    show_record(output, fields)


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
    output: Output = Format.table,
) -> None:
    """Claim an operator's pay for completed phases and settled stream ticks, and add it to the operator's credit.

    Without EXECUTION, claims all shares in batches, which costs much less gas for each. A share that is worth less
    than its gas is left for later. Any other claim that costs more gas than it pays gets a warning.

    Anyone may claim on behalf of any operator. Exits with 1 if there was nothing to claim.
    """
    operator_address = context.operator(operator)
    if execution is not None and from_block is not None:
        raise invalid_config_error("--from-block searches all executions: omit it, or omit EXECUTION.")
    execution_id = None if execution is None else parse_execution_id(execution)
    payer = await context.payer()
    with show_progress("Finding the shares"):
        gas_price_wei = await read_gas_price_wei(payer.chain)
        if execution_id is None:
            claims = await _find_all_claims(payer.chain, vault, operator_address, from_block)
            claims = decline_unprofitable(claims, gas_price_wei)
        else:
            paid_vault = await find_paid_vault(payer.chain, vault, execution_id)
            claims = await _find_claims(PhaseShares(paid_vault, execution_id, operator_address), phase)
    rows = [
        claim.as_row() if execution else {"execution": f"0x{claim.execution.hex()}"} | claim.as_row()
        for claim in await collect(payer, claims, gas_price_wei)
    ]
    if not rows:
        print_note(f"{operator_address} has no unclaimed shares.")
    print_rows(output, f"Shares of {operator_address}", rows)
    raise typer.Exit(Exit.FINE if any(row["claimed"] for row in rows) else Exit.FAILED)


@app.command()
async def bill(
    context: Context, execution: ExecutionArgument, vault: VaultOption = None, output: Output = Format.table
) -> None:
    """Show what an execution's streams have cost so far, and what is left of its deposit."""
    execution_id = parse_execution_id(execution)
    with show_progress("Querying the stream meter"):
        found = await _find_bill(await context.chain(), vault, execution_id)
        fields = await found.summary()
    show_record(output, fields)


@app.command()
async def ticks(
    context: Context, execution: ExecutionArgument, vault: VaultOption = None, output: Output = Format.table
) -> None:
    """Show how many settled ticks of an execution's streams each operator signed and missed, and what it earned."""
    execution_id = parse_execution_id(execution)
    with show_progress("Querying the stream meter"):
        found = await _find_bill(await context.chain(), vault, execution_id)
        rows = await found.operator_rows()
    print_rows(output, "Settled ticks", rows)


@app.command()
async def refund(
    context: AccountContext,
    execution: ExecutionArgument,
    vault: VaultOption = None,
    output: Output = Format.table,
) -> None:
    """Credit an ended execution's payer with its unused stream deposit, and with the ticks that operators missed.

    Anyone may do this for any payer. Exits with 1 if there was nothing to refund.
    """
    execution_id, payer = parse_execution_id(execution), await context.payer()
    with show_progress("Querying the stream meter"):
        found = await _find_bill(payer.chain, vault, execution_id)
    rows = await found.refund(payer)
    if not rows:
        print_note("Everything has been refunded. The payer collects it with `hourglass fees withdraw`.")
    print_rows(output, "Credited to the payer", rows)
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
    output: Output = Format.table,
) -> None:
    """Withdraw all of the account's credit from the fee vault.

    Exits with 1 if the account has no credit.
    """
    receiver = parse_address_argument(to) if to else None
    selected_tokens = (
        None if token is None else (None if token == NO_TOKEN else parse_address_argument(token),)
    )
    payer = await context.payer()
    fee_vault = await find_vault(payer.chain, vault)
    amounts = await withdraw_credit(payer, fee_vault, selected_tokens or await fee_vault.tokens(), receiver)
    rows = [{"withdrawn": amount, "to": str(receiver or payer.address)} for amount in amounts]
    if not rows:
        print_note(f"{payer.address} has no credit in {fee_vault.address}.")
    print_rows(output, "Paid out", rows)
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
    output: Output = Format.table,
) -> None:
    """Allow a contract to spend the account's ether credit on deliveries, up to a daily limit (UTC).

    Whoever delivers a result of the account's workflows is then reimbursed for gas, as far as the credit and the limit
    allow.
    """
    wei_per_day, spender_text = parse_ether_to_wei(per_day), spender or context.network.chain.deliveries
    if spender_text is None:
        raise invalid_config_error("The network file has no `chain.deliveries`: set it, or pass --spender.")
    spender_address, payer = parse_address_argument(spender_text), await context.payer()
    fee_vault = await find_vault_with_allowances(payer.chain, vault)
    await payer.send(fee_vault.build_allow_call(spender_address, wei_per_day), "Setting the allowance")
    allowance = await fee_vault.allowance(payer.address, spender_address)
    remaining_wei = 0 if allowance is None else allowance.available
    if wei_per_day and not (await fee_vault.fee_schedule()).max_gas_price_wei:
        print_note("The vault refunds no gas until its fee manager sets a `maxGasPrice`.")
    elif wei_per_day and not remaining_wei:
        print_note(f"{payer.address} has no credit to spend: add some with `hourglass fees deposit`.")
    fields = {
        "account": str(payer.address),
        "spender": str(spender_address),
        "a day": ETHER.format_amount(wei_per_day),
    }
    show_record(output, fields | {"left now": ETHER.format_amount(remaining_wei)})


async def _find_claims(shares: PhaseShares, phase: str | None) -> list[Claim]:
    """Return an operator's shares of one execution, or of one of its phases."""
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


async def _find_all_claims(
    chain: EvmChain, address: str | None, operator: Address, from_block: int | None
) -> list[Claim]:
    """Return an operator's unclaimed shares in the vault at `address`, or in every vault that has been in use."""
    start, vaults = await chain.start_block(), [] if address else await find_vaults(chain)
    current = await FeeVault.find(chain) if vaults else await find_vault(chain, address)
    if current is not None and not vaults:
        vaults = [current]
    claims = []
    for vault in vaults:
        found = await find_unclaimed(
            vault, operator, start if from_block is None else BlockNumber(from_block)
        )
        if found and (current is None or vault.address != current.address):
            print_note(
                f"Some shares are in a replaced vault. To withdraw them, pass --vault {vault.address}."
            )
        claims += found
    return claims


async def _price_fields(vault: FeeVault) -> dict[str, Any]:
    schedule = await vault.fee_schedule()
    currency = await read_currency(vault.chain, schedule.token)
    execution = currency.format_amount(schedule.phase_fee)
    meter, streams = await StreamMeter.of_vault(vault), {}
    if meter is not None:
        rate = await meter.rate(schedule.token)
        streams = {
            "to stream, by the day": currency.format_amount(rate.tick_price(1) * DAY_S),
            "of that, for each tick": currency.format_amount(rate.per_tick),
            "and for each second": currency.format_amount(rate.per_second),
            "streams are settled every": f"{rate.period_s:,} s",
            "gas for a settlement, at most": currency.format_amount(rate.gas_allowance),
        }
    return {
        "vault": str(vault.address),
        "fees are in": str(schedule.token or NO_TOKEN),
        "to register a workflow": currency.format_amount(schedule.workflow_fee),
        "to execute, by the phase": f"as {schedule.pricer} says" if schedule.pricer else execution,
        "of it the protocol's": f"{schedule.protocol_bps / BPS_PER_PERCENT:g} %",
        "for submitting a result": currency.format_amount(schedule.submitter_bounty),
        "gas is paid back at up to": format_gwei(schedule.max_gas_price_wei),
        **streams,
    }


async def _allowance_fields(vault: FeeVault, account: Address, deliveries: str | None) -> dict[str, str]:
    """Return the account's daily delivery allowance and the amount left today, as display fields.

    Returns an empty dict if no Deliveries contract is configured or the vault does not support allowances.
    """
    allowance = (
        None if deliveries is None else await vault.allowance(account, parse_address_argument(deliveries))
    )
    if allowance is None:
        return {}
    return {
        "deliveries may cost it a day": ETHER.format_amount(allowance.per_day),
        "of that is left now": ETHER.format_amount(allowance.available),
    }


async def _find_bill(chain: EvmChain, address: str | None, execution: ExecutionId) -> StreamBill:
    return await StreamBill.find_or_raise(await find_paid_vault(chain, address, execution), execution)
