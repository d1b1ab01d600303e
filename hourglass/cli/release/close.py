"""`hourglass release close`: stops a service on every chain, and returns its money."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.exit_codes import Exit, exit_code
from hourglass.cli.common.output import (
    Format,
    YesOption,
    print_error,
    print_wrapped,
    require_consent,
)
from hourglass.common.timestamps import format_timestamp

if TYPE_CHECKING:
    from hourglass.operations.closing.outcome import Closing, Money


async def close(
    context: AccountContext,
    workflows: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[WORKFLOW]...",
            help="The names of registered workflows, which need no project. Default: the project's workflows.",
        ),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan, and send nothing.")] = False,
    yes: YesOption = False,
) -> None:
    """Stop a service on every chain, and return all its money.

    The command shows its plan and asks for confirmation. It ends the schedules, cancels the running executions, and
    withdraws the deposits, refunds, fee balance, gas deposits and insurance offers. Money that the account's other
    services share stays.

    A cancelled stream's lock is held for a while. The command lists such money with its date. Run it again then, or
    after an interruption.

    Exits with 5 while money is pending, and with 3 if a chain is unreachable. The other chains are still closed.
    """
    from hourglass.operations.closing.service import close_workflows

    payer = await context.payer()
    closing = await close_workflows(
        payer,
        workflows or (),
        dry_run=dry_run,
        confirm=lambda: require_consent("Close, and apply this plan?", yes),
    )
    if context.output is Format.json:
        context.show_record(_closing_fields(closing, dry_run))
    else:
        chain_ids = [payer.chain.chain_id, *(other.chain_id for other in payer.network.chains)]
        _print_closing(closing, dry_run, chain_ids)
    for chain_id, error in closing.failures:
        print_error(f"Chain {chain_id} is not closed, so run the command again after fixing this. {error}")
    if closing.failures:
        raise typer.Exit(max(exit_code(error) for _, error in closing.failures))
    raise typer.Exit(Exit.PENDING if closing.pending and not dry_run else Exit.FINE)


def _closing_fields(closing: "Closing", dry_run: bool) -> dict[str, Any]:
    from hourglass.secrets.redaction import redact

    return {
        "workflows": list(closing.workflows),
        "dry run": dry_run,
        "plan": [{"chain id": chain_id, "step": text} for chain_id, text in closing.plan],
        "returned": [_money_fields(money) for money in closing.returned],
        "pending": [_money_fields(money) for money in closing.pending],
        "kept": [_money_fields(money) for money in closing.kept],
        "collect at": closing.collect_at and format_timestamp(closing.collect_at),
        "failures": [
            {"chain id": chain_id, "reason": error.reason.code, "detail": redact(error.detail)}
            for chain_id, error in closing.failures
        ],
    }


def _money_fields(money: "Money") -> dict[str, Any]:
    return {
        "chain id": money.chain_id,
        "contract": str(money.contract),
        "what": money.description,
        "amount": money.currency.format_amount(money.amount),
        "units": str(money.amount),
        "token": money.currency.token and str(money.currency.token),
        "until": money.until and format_timestamp(money.until),
        "why": money.reason,
    }


def _print_closing(closing: "Closing", dry_run: bool, chain_ids: list[int]) -> None:
    from hourglass.operations.closing.outcome import format_total

    sections = {"Returned": closing.returned, "Pending": closing.pending, "Stays": closing.kept}
    for title, amounts in sections.items():
        if amounts:
            print_wrapped(f"{title}: {format_total(amounts)}", bold=True)
        for money in amounts:
            until = f", until {format_timestamp(money.until)}" if money.until else ""
            print_wrapped(
                f"  {money.currency.format_amount(money.amount)} on chain {money.chain_id} in {money.contract}: "
                f"{money.description}{until}. {money.reason}"
            )
    names = ", ".join(closing.workflows)
    if dry_run:
        print_wrapped("This was a dry run, so nothing was sent.")
    elif closing.pending:
        when = f"from {format_timestamp(closing.collect_at)}" if closing.collect_at else "later"
        print_wrapped(f"→ To collect what is pending, run this command again {when}.")
    elif not closing.failures:
        rest = "Only shared money remains" if closing.kept else "No money remains"
        chains = " or ".join(map(str, chain_ids))
        print_wrapped(f"Closed: {names}. {rest} on chain {chains}.")
