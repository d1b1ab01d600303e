"""`hourglass deploy upgrade`: upgrades or rolls back the implementation behind the state machine's proxy."""

from shlex import quote
from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.upgrades import Implementation, UpgradePlan, plan_upgrade
from hourglass.cli.common.arguments import (
    parse_address_argument,
)
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.output import Format
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.amounts import ETHER_DECIMALS, format_gwei, format_units
from hourglass.operations.admin.upgrading import Upgrade, apply_upgrade, choose_upgrader


async def upgrade(
    context: AccountContext,
    to: Annotated[
        str | None,
        typer.Option(
            "--to",
            metavar="ADDRESS",
            help="The address of an already deployed implementation, such as the previous one. Default: "
            "this release's implementation.",
        ),
    ] = None,
    yes: YesOption = False,
) -> None:
    """Upgrade the state machine to this release, or roll back to an earlier implementation.

    First shows what changes, what is preserved, and the cost. If a timelock has the upgrade role, the first run
    schedules the upgrade, and a run after the delay executes it. If the role belongs to another account, the command
    deploys the new implementation and prints the call for that account to send.
    """
    target = None if to is None else parse_address_argument(to)
    command = "hourglass deploy upgrade"
    command += "" if context.explicit_file is None else f" --network {quote(str(context.explicit_file))}"
    payer = await context.payer()
    chain = payer.chain
    plan = await await_with_progress(
        "Reading the state machine's roles and upgrades", plan_upgrade(chain, target)
    )
    fields: dict[str, Any] = {"state machine": str(chain.state_machine), "chain": chain.chain_id}
    if plan.then is None:
        fields["implementation"] = _format_implementation(plan.now)
        context.show_record(fields | _rollback_fields(command, plan.former))
        print_note("The state machine already runs this implementation. Nothing was sent.")
        return
    own_upgrader = await choose_upgrader(payer, plan)
    is_upgrader = own_upgrader is not None
    fields |= {
        "implementation now": _format_implementation(plan.now),
        "implementation then": _format_implementation(plan.then),
        "storage": f"compatible: {plan.then.version} reads what {plan.now.version} has stored",
        "stays": "address, workflows, executions, roles, aggregators, fee vault, deliveries, schedules",
        "may upgrade": "\n".join(map(str, plan.upgraders)),
        "cost": await _estimate_cost(chain, plan),
    }
    if context.output is Format.table:
        context.show_record(fields)
        fields = {}
    if is_upgrader or plan.missing:
        require_consent(
            "Upgrade the state machine?" if is_upgrader else "Deploy the new implementation?", yes
        )
    fields |= _upgrade_fields(await apply_upgrade(payer, plan, own_upgrader))
    context.show_record(fields | _rollback_fields(command, plan.now))
    if plan.is_irreversible:
        print_warning(
            "A rollback is possible only until the new version stores data, such as a result, because "
            f"{plan.now.version} cannot read that data."
        )


def _format_implementation(implementation: Implementation) -> str:
    return f"{implementation.address} (version {implementation.version})"


async def _estimate_cost(chain: EvmChain, plan: UpgradePlan) -> str:
    gas = await plan.estimate_total_gas(chain)
    quote = await chain.fees()
    price = quote.base_fee_wei + quote.priority_fee_wei
    return (
        f"about {format_units(gas * price, ETHER_DECIMALS, 3)} ether: {gas:,} gas at {format_gwei(price, 3)}"
    )


def _upgrade_fields(applied: Upgrade) -> dict[str, Any]:
    if (step := applied.step) is None:
        return {
            "to do": f"Send this call from {applied.upgrader}, then run the command again to verify the upgrade.",
            "to": str(applied.call.to),
            "value": 0,
            "data": "0x" + applied.call.data.hex(),
        }
    if not step.is_done or (receipt := step.receipt) is None:
        return step.fields()
    return {"upgraded in block": receipt.block, "transaction": "0x" + receipt.tx_hash.hex()}


def _rollback_fields(command: str, former: Implementation | None) -> dict[str, str]:
    return {} if former is None else {"way back": f"{command} --to {former.address}"}
