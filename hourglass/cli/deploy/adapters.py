"""`hourglass deploy load-pricer` and `execution-cover`: deploy the dynamic pricing and insurance contracts."""

from typing import Annotated, Any

import typer

from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.screen import print_note
from hourglass.operations.deploying.extensions import (
    deploy_execution_cover,
    deploy_load_pricer,
)


async def load_pricer(
    context: AccountContext,
    floor: Annotated[str, typer.Option(help="The price per phase when no phases are open, such as 0.001.")],
    ceiling: Annotated[str, typer.Option(help="The maximum price per phase.")],
    busy: Annotated[
        int,
        typer.Option(
            min=1,
            help="The sustained number of open phases at which the price reaches --ceiling.",
            metavar="PHASES",
        ),
    ] = 100,
    gas: Annotated[
        int,
        typer.Option(
            min=0,
            help="The gas per result submission that the price must cover. Ignored if the vault charges gas at cost.",
        ),
    ] = 400_000,
    charge: Annotated[
        bool,
        typer.Option(
            "--charge", help="Make the fee vault use the pricer. The account must be a fee manager."
        ),
    ] = False,
) -> None:
    """Deploy a dynamic pricing contract that raises prices while operators are busy.

    An open phase raises the price only after 10 to 20 minutes. Starting executions and cancelling them at once
    therefore has no effect. Amounts are in the fee vault's currency, which is ether or a token. With an earlier vault,
    which pays for gas out of the fee, the price also rises while gas is expensive.
    """
    payer = await context.payer()
    pricer = await deploy_load_pricer(payer, floor, ceiling, busy, gas, charges=charge)
    fields: dict[str, Any] = {"load pricer": str(pricer.address), "fee vault": str(pricer.vault)}
    context.show_record(fields | {"a phase costs now": pricer.phase_price, "gas used": pricer.gas_used})
    if not charge:
        print_note(
            "→ The fee vault does not use this pricer yet: a fee manager must run the same command with "
            "--charge."
        )


async def execution_cover(context: AccountContext) -> None:
    """Deploy the insurance contract that `hourglass cover` uses.

    The contract only reads from the state machine. No settings need to change.
    """
    payer = await context.payer()
    deployed = await deploy_execution_cover(payer)
    fields = {"execution cover": str(deployed.address), "state machine": str(payer.chain.state_machine)}
    context.show_record(fields | {"gas used": deployed.gas_used})
