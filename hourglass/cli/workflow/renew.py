"""`hourglass workflow renew`: replaces streams whose operator table no longer verifies."""

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.common.arguments import CreatorOption
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output, print_rows
from hourglass.cli.common.safe_mode import is_for_safe
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.usage_errors import invalid_config_error
from hourglass.errors import ChainError

if TYPE_CHECKING:
    from hourglass.cli.workflow.renewal import Renewal, StreamRenewer


async def renew(
    context: AccountContext,
    name: Annotated[str, typer.Argument(help="The name under which the workflow was registered.")],
    creator: CreatorOption = None,
    every_s: Annotated[
        float,
        duration_option("--every", help="Check again at this interval until Ctrl-C. With 0, check once."),
    ] = 0,
    max_fee: Annotated[
        str | None,
        typer.Option(
            help="The maximum fee of each replacement, in ether or in whole units of the fee vault's token."
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Replace the streams whose operator table is disabled, or missing on a chain in the network file.

    The command starts a new execution with the same payload as soon as a better table exists. The account must be the
    creator or a starter that the creator trusts, and pays the fee. The old execution keeps running.

    A single check exits with 1 if a stream is left on a rejected table.
    """
    from hourglass.chain.tables.acceptance import TableCheck, source_chain_accepts
    from hourglass.cli.common.signals import run_until_signal
    from hourglass.cli.workflow.renewal import StreamRenewer

    if every_s and is_for_safe():
        raise invalid_config_error(
            "--every sends transactions for as long as it runs, so it cannot use --safe."
        )
    payer = await context.payer()
    source: TableCheck = partial(source_chain_accepts, payer.chain)
    checks = {payer.chain.chain_id: source}
    for destination in context.network.chains:
        remote = await context.connect_remote_deliveries(destination.chain_id)
        checks[remote.chain_id] = remote.accepts_table
    renewer = StreamRenewer(payer, context.address(creator), name, checks, max_fee)
    outcomes = await renewer.renew()
    _show(outcomes, output)
    if every_s:
        await run_until_signal(_keep_renewing(renewer, outcomes, every_s, output))
    elif any(outcome.state in ("waiting", "failed") for outcome in outcomes):
        raise typer.Exit(Exit.FAILED)


async def _keep_renewing(
    renewer: "StreamRenewer", shown: "list[Renewal]", every_s: float, output: Format
) -> None:
    while True:
        await asyncio.sleep(every_s)
        try:
            outcomes = await renewer.renew()
        except ChainError as error:
            print_note(f"! {error.reason.summary} {error.detail} Trying again in {every_s:g} s.")
            continue
        if outcomes != shown:
            _show(shown := outcomes, output)


def _show(outcomes: "list[Renewal]", output: Format) -> None:
    rows = [
        {
            "execution": f"0x{outcome.execution.hex()}",
            "state": outcome.state,
            "replacement": None if outcome.replacement is None else f"0x{outcome.replacement.hex()}",
            "detail": outcome.detail,
        }
        for outcome in outcomes
    ]
    print_rows(output, "Streams", rows)
