"""`hourglass deploy load-pricer` and `execution-cover`: deploy the dynamic pricing and insurance contracts."""

from dataclasses import replace
from typing import Annotated, Any

import typer

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import MAX_PHASE_FEE_WEI, AtCostVault
from hourglass.chain.fees.tokens import read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.screen import print_note
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.extensions.insurance.contract import creation_code
from hourglass.settings.usage_errors import invalid_config_error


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
    output: Output = Format.table,
) -> None:
    """Deploy a dynamic pricing contract that raises prices while operators are busy.

    An open phase raises the price only after 10 to 20 minutes. Starting executions and cancelling them at once
    therefore has no effect. Amounts are in the fee vault's currency, which is ether or a token. With an earlier vault,
    which pays for gas out of the fee, the price also rises while gas is expensive.
    """
    payer = await context.payer()
    vault = await FeeVault.find_or_raise(payer.chain)
    schedule, contract = await vault.fee_schedule(), load_contract("LoadPricer")
    currency = await read_currency(payer.chain, schedule.token)
    lowest, highest = currency.parse_amount(floor, "--floor"), currency.parse_amount(ceiling, "--ceiling")
    if highest < lowest or highest == 0:
        raise invalid_config_error("--ceiling must be above 0 and at least --floor.")
    at_cost = await AtCostVault.at(payer.chain, vault.address)
    if at_cost is not None and highest > MAX_PHASE_FEE_WEI:
        raise invalid_config_error(
            f"--ceiling is {ceiling}, but a phase costs at most {MAX_PHASE_FEE_WEI // 10**18} ETH in this vault."
        )
    # With gas in the price, the payer would pay for it twice, and a quote would change with the base fee.
    priced_gas = gas if at_cost is None else 0
    code = contract.encode_creation_code(str(vault.address), lowest, highest, busy * highest, priced_gas)
    address, gas_used = await payer.deploy("LoadPricer", code)
    if charge and schedule.pricer != address:
        # Keep the rest of the fee schedule unchanged.
        if at_cost is None:
            call = EarlierVault.of(vault).build_set_schedule_call(replace(schedule, pricer=address))
        else:
            call = at_cost.build_set_terms_call(replace(await at_cost.terms(), pricer=address))
        await payer.send(call, "Changing the price")
    (phase_price,) = await payer.chain.view(contract, address, "perPhase")
    fields: dict[str, Any] = {"load pricer": str(address), "fee vault": str(vault.address)}
    show_record(
        output, fields | {"a phase costs now": currency.format_amount(phase_price), "gas used": gas_used}
    )
    if not charge:
        print_note(
            "→ The fee vault does not use this pricer yet: a fee manager must run the same command with "
            "--charge."
        )


async def execution_cover(context: AccountContext, output: Output = Format.table) -> None:
    """Deploy the insurance contract that `hourglass cover` uses.

    The contract only reads from the state machine. No settings need to change.
    """
    payer = await context.payer()
    address, gas_used = await payer.deploy("ExecutionCover", creation_code(payer.chain))
    fields = {"execution cover": str(address), "state machine": str(payer.chain.state_machine)}
    show_record(output, fields | {"gas used": gas_used})
