"""`hourglass fees claim`: sends overdue payouts, and claims an operator's shares in earlier vaults."""

from typing import Annotated

import typer

from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.arguments import parse_execution_id
from hourglass.cli.common.completion import complete_executions
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note
from hourglass.cli.fees.vaults import VaultOption, find_all_vaults, find_paid_vault
from hourglass.common.timestamps import format_timestamp
from hourglass.extensions.fees.earlier.shares import PhaseShares
from hourglass.extensions.fees.earlier.stream_bills import (
    Claim,
    StreamBill,
    decline_unprofitable,
    find_unclaimed,
    read_claims,
)
from hourglass.operations.arguments import resolve_phase
from hourglass.operations.pay.claims import collect, read_gas_price_wei
from hourglass.operations.pay.earnings import (
    PayoutAttempt,
    PendingShare,
    find_pending_shares,
    pay_if_overdue,
)
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex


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
    chain, claims, pending = payer.chain, list[Claim](), list[tuple[AtCostVault, PendingShare]]()
    with show_progress("Finding the shares"):
        gas_price_wei = await read_gas_price_wei(chain)
        first = await chain.start_block() if from_block is None else BlockNumber(from_block)
        if execution_id is None:
            vaults = await find_all_vaults(chain, vault)
        else:
            vaults = [await find_paid_vault(chain, vault, execution_id)]
        for found in vaults:
            if isinstance(found, AtCostVault):
                pending += [
                    (found, share) for share in await find_pending_shares(found, operator_address, first)
                ]
            elif execution_id is None:
                unclaimed = await find_unclaimed(found, operator_address, first)
                claims += decline_unprofitable(unclaimed, gas_price_wei)
            else:
                claims += await _find_claims(PhaseShares(found, execution_id, operator_address), phase)
    rows = [
        claim.as_row() if execution else {"execution": f"0x{claim.execution.hex()}"} | claim.as_row()
        for claim in await collect(payer, claims, gas_price_wei)
    ]
    for at_cost, share in pending:
        row = _share_row(
            share, await pay_if_overdue(payer, at_cost, share, 0 if execution else gas_price_wei)
        )
        rows.append(row if execution else {"execution": ""} | row)
    if any(isinstance(found, AtCostVault) for found in vaults):
        print_note("Aggregators send the pay for each operator table weekly, so it needs no claim.")
    if not rows:
        print_note(f"{operator_address} has no unclaimed shares.")
    context.print_rows(f"Shares of {operator_address}", rows)
    raise typer.Exit(Exit.FINE if any(row["claimed"] for row in rows) else Exit.FAILED)


def _share_row(share: PendingShare, attempt: PayoutAttempt) -> dict[str, object]:
    """Return a pool's share as a row in the form of a claim's."""
    return {
        "phase": "",
        "name": f"set {share.table.operator_set}, table of {format_timestamp(share.table.reference_timestamp)}",
        "claimed": attempt.is_paid,
        "share": "" if share.wei is None else ETHER.format_amount(share.wei),
        "outcome": attempt.outcome,
    }


async def _find_claims(shares: PhaseShares, phase: str | None) -> list[Claim]:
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
