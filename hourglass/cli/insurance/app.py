"""`hourglass cover`: insurance that pays out ether if an execution fails or misses its deadline."""

from typing import Annotated, Any

import typer

from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.amounts import parse_ether_to_wei
from hourglass.cli.common.arguments import (
    CreatorOption,
    ExecutionArgument,
    parse_address_argument,
    parse_execution_id,
    parse_payload,
)
from hourglass.cli.common.completion import complete_workflows
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.screen import print_note
from hourglass.errors import ConfigError
from hourglass.extensions.insurance.contract import (
    FIRST_VERSION,
    SECOND_VERSION,
    CoverOffer,
    EvmCover,
)
from hourglass.operations.insurance.executions import collect_fee_refunds, settle_execution, withdraw_owed
from hourglass.operations.insurance.offers import close_offers, make_offer, renew_offer
from hourglass.operations.insurance.refused_executions import require_no_event, warn_about_uninsurable
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason

app = typer.Typer()

BPS_PER_PERCENT = 100
MAX_PREMIUM_PERCENT = 100.0

ContractOption = Annotated[
    str | None,
    typer.Option(
        "--contract",
        help="The address of another ExecutionCover contract. Default: the deployment of this release's "
        "contract.",
    ),
]


@app.command(name="list")
async def list_(
    context: AccountContext,
    workflow: Annotated[
        str | None, typer.Argument(metavar="WORKFLOW", help="The workflow's name or id. Default: all.")
    ] = None,
    creator: CreatorOption = None,
    contract: ContractOption = None,
) -> None:
    """List insurance offers for executions, cheapest first."""
    payer = await context.payer()
    cover = await _find_insurance_contract(payer, contract)
    await _warn_about_legacy_offers(payer)
    workflow_id = None if workflow is None else (await context.workflow(workflow, creator)).workflow_id
    offers = await cover.list_offers(workflow_id)
    await warn_about_uninsurable(payer, offers)
    rows = [await _offer_row(cover, cover_offer) for cover_offer in offers]
    context.print_rows(
        "" if rows else "There is no offer yet: create one with `hourglass cover offer`.", rows
    )


@app.command()
async def offer(
    context: AccountContext,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="WORKFLOW", help="The workflow's name, or its id.", autocompletion=complete_workflows
        ),
    ],
    deposit: Annotated[str, typer.Argument(help="The ether to deposit as collateral for payouts.")],
    premium: Annotated[
        float,
        typer.Option(
            min=0, max=MAX_PREMIUM_PERCENT, help="The premium as a percentage of the insured amount."
        ),
    ],
    most: Annotated[
        str | None,
        typer.Option(help="The maximum ether insured at any one time. Default: a tenth of the deposit."),
    ] = None,
    input: Annotated[
        str,
        typer.Option(
            "--input", "-i", help="The payload of insured executions: text, 0x-prefixed hex, or @FILE."
        ),
    ] = "",
    creator: CreatorOption = None,
    contract: ContractOption = None,
) -> None:
    """Offer insurance for a workflow: you earn a premium, and pay out if an insured execution fails or is late.

    An offer applies to executions with one specific payload. After a payout, the offer is suspended until you renew it,
    so an outage costs you at most `--most`. The workflow must define a timeout for the whole execution. Insure only
    workflows whose definitions you have reviewed and whose operators you trust.
    """
    deposit_wei = parse_ether_to_wei(deposit)
    payload = parse_payload(input)
    require_no_event(payload)
    max_insured_wei = deposit_wei // 10 if most is None else parse_ether_to_wei(most)
    payer = await context.payer()
    cover = await _find_insurance_contract(payer, contract)
    await _warn_about_legacy_offers(payer)
    workflow_id = (await context.workflow(workflow, creator)).workflow_id
    made = await make_offer(
        payer,
        cover,
        workflow_id,
        payload,
        deposit_wei=deposit_wei,
        max_insured_wei=max_insured_wei,
        premium_bps=round(premium * BPS_PER_PERCENT),
    )
    context.show_record(await _offer_row(cover, made))


@app.command()
async def renew(
    context: AccountContext,
    offer: Annotated[
        int, typer.Argument(min=0, help="The offer's number, as shown by `hourglass cover list`.")
    ],
    contract: ContractOption = None,
) -> None:
    """Reactivate one of your offers that was suspended after a payout.

    Before renewing, find out why the execution failed with `hourglass why EXECUTION`.
    """
    payer = await context.payer()
    cover = await _find_insurance_contract(payer, contract)
    context.show_record(await _offer_row(cover, await renew_offer(payer, cover, offer)))


@app.command()
async def buy(
    _context: AccountContext,
    execution: ExecutionArgument,
    amount: Annotated[str, typer.Argument(help="The ether to receive if the execution fails or is late.")],
    contract: ContractOption = None,
) -> None:
    """Always fails: insurance can only be bought when an execution starts. Use `hourglass workflow execute --cover`."""
    parse_execution_id(execution)
    raise ConfigError(
        Reason.COVER_TOO_LATE,
        f"To insure a new execution, run `hourglass workflow execute NAME --cover {amount}`.",
    )


@app.command()
async def claim(
    context: AccountContext, execution: ExecutionArgument, contract: ContractOption = None
) -> None:
    """Settle the insurance of an execution that has ended or is late, and withdraw any amount due to the account.

    That includes the unused fees and gas deposits of the account's insured executions. Anyone may settle an
    execution's insurance. Exits with 1 if nothing is due to the account.
    """
    payer = await context.payer()
    covers = await _find_insurance_contracts(payer, contract)
    execution_id = parse_execution_id(execution)
    await settle_execution(payer, covers, execution_id)
    await _withdraw(payer, covers, None, context.output)


@app.command()
async def withdraw(
    context: AccountContext,
    contract: ContractOption = None,
    vault: Annotated[
        str | None,
        typer.Option(
            help="The only fee vault from which to collect the refunds of insured executions. "
            "Default: every vault that has been in use."
        ),
    ] = None,
) -> None:
    """Close the account's offers, and withdraw unused deposits, premiums, and fee refunds of insured executions.

    Deposits that back running executions can be withdrawn after those executions are settled.
    """
    payer = await context.payer()
    covers = await _find_insurance_contracts(payer, contract)
    await close_offers(payer, covers)
    await _withdraw(payer, covers, vault, context.output)


async def _find_insurance_contract(payer: Payer, contract: str | None) -> EvmCover:
    """Return the insurance contract at the given address, or by default this release's deployment."""
    return await EvmCover.find(payer.chain, parse_address_argument(contract) if contract else None)


async def _find_insurance_contracts(payer: Payer, contract: str | None) -> list[EvmCover]:
    """Return the insurance contract at the given address, or by default every deployed version."""
    covers = [] if contract else list((await EvmCover.find_earlier(payer.chain)).values())
    try:
        covers.insert(0, await _find_insurance_contract(payer, contract))
    except ConfigError:
        if not covers:
            raise
    return covers


async def _offer_row(cover: EvmCover, cover_offer: CoverOffer) -> dict[str, Any]:
    covered = await cover.chain.workflow(cover_offer.workflow_id)
    return {
        "offer": cover_offer.number,
        "workflow": "" if covered is None else covered.definition.name,
        "version": None if covered is None else covered.version,
        "premium": f"{cover_offer.premium_bps / BPS_PER_PERCENT:g} %",
        "for one execution": ETHER.format_amount(cover_offer.available_wei),
        "free": ETHER.format_amount(cover_offer.free_wei),
        "underwriter": str(cover_offer.underwriter),
        "payload hash": "0x" + cover_offer.payload_hash.hex(),
        "to be renewed": cover_offer.is_suspended,
    }


async def _warn_about_legacy_offers(payer: Payer) -> None:
    """Warn an underwriter who still has open offers in an earlier version of the insurance contract."""
    earlier = await EvmCover.find_earlier(payer.chain)
    for build, flaw in (
        (FIRST_VERSION, "after an execution has failed"),
        (SECOND_VERSION, "for an execution that is certain to fail"),
    ):
        offers = await earlier[build].list_offers() if build in earlier else ()
        free = sum(cover_offer.free_wei for cover_offer in offers if cover_offer.underwriter == payer.address)
        if free:
            print_note(
                f"{ETHER.format_amount(free)} of your deposit still backs offers in an earlier contract, which buyers "
                f"can accept {flaw}. → hourglass cover withdraw"
            )


async def _withdraw(payer: Payer, covers: list[EvmCover], vault: str | None, output: Format) -> None:
    total_wei = await withdraw_owed(payer, covers)
    refunds = await collect_fee_refunds(payer, parse_address_argument(vault) if vault else None)
    fees = [credit.amount for credit in refunds]
    fields = {"account": str(payer.address), "paid out": ETHER.format_amount(total_wei)}
    show_record(output, fields | ({"fees paid back": ", ".join(fees)} if fees else {}))
    if not total_wei and not fees:
        print_note("The account is owed nothing.")
        raise typer.Exit(Exit.FAILED)
