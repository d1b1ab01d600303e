"""`hourglass admin`: pauses the state machine, and manages its roles, trusted starters and timelock operations."""

from functools import partial
from typing import Annotated, Any

import typer

from hourglass.chain.contracts.roles import ROLES, logs_since_start, role_holders, role_name
from hourglass.chain.executions.dismissals import is_dismissal
from hourglass.cli.admin.operations import cancel, execute, operations
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.progress import await_with_progress
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.operations.admin.roles import describe_account, set_paused, set_role, set_starter
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

app = typer.Typer()

RoleArgument = Annotated[str, typer.Argument(metavar="ROLE", help=f"One of: {', '.join(ROLES)}.")]
AccountArgument = Annotated[str, typer.Argument(metavar="ADDRESS", help="The account.")]


@app.command()
async def pause(context: AccountContext, yes: YesOption = False) -> None:
    """Pause the state machine's registrations, executions, triggers and results. Needs the pauser role.

    Deadlines keep running. To stop feeds and the delivery of existing results, use `hourglass guardian stop`.
    """
    context.show_record(await _set_paused(await context.payer(), True, yes))


@app.command()
async def unpause(context: AccountContext) -> None:
    """End a pause of the state machine. Needs the pauser role."""
    context.show_record(await _set_paused(await context.payer(), False, yes=True))


@app.command()
async def roles(context: Context) -> None:
    """List the accounts that have a role in the state machine, and show whether each is a key, Safe or timelock."""
    chain = await context.chain()
    holders = await await_with_progress("Reading the roles", role_holders(chain))
    kinds = {
        account: await describe_account(chain, account) for account in {account for _, account in holders}
    }
    rows = [
        {"role": role_name(role), "account": str(holder), "kind": kinds[holder]} for role, holder in holders
    ]
    context.print_rows("", sorted(rows, key=lambda row: row["role"]))


@app.command()
async def grant(
    context: AccountContext, role: RoleArgument, account: AccountArgument, yes: YesOption = False
) -> None:
    """Give an account a role in the state machine. Needs the admin role.

    If a timelock has the admin role, the first run schedules the change, and a run after the delay executes it.
    """
    context.show_record(await _set_role(context, role, parse_address_argument(account), True, yes))


@app.command()
async def revoke(
    context: AccountContext, role: RoleArgument, account: AccountArgument, yes: YesOption = False
) -> None:
    """Take a role from an account. Needs the admin role, and refuses to remove the last admin.

    If a timelock has the admin role, the first run schedules the change, and a run after the delay executes it.
    """
    context.show_record(await _set_role(context, role, parse_address_argument(account), False, yes))


@app.command()
async def starters(
    context: Context,
    creator: Annotated[
        str | None, typer.Option(help="The workflow creator. Default: the network file's account.")
    ] = None,
) -> None:
    """List the accounts whose executions a creator's consumers accept as the creator's own."""
    chain = await context.chain()
    address = context.address(creator)
    deliveries = await require_deliveries(chain, context.network.chain)
    topics = deliveries.contract.event_topic("StarterSet"), bytes(address).rjust(WORD_BYTES, b"\0")
    logs = await await_with_progress(
        "Reading the starters", logs_since_start(chain, deliveries.address, topics)
    )
    rows = [
        {"starter": str(starter), "kind": await describe_account(chain, starter)}
        for starter in dict.fromkeys(Address(log.topics[2][-ADDRESS_BYTES:]) for log in logs)
        if not is_dismissal(starter) and await deliveries.is_sponsored_starter(address, starter)
    ]
    context.print_rows("" if rows else f"{address} trusts no starter.", rows)


@app.command(name="add-starter")
async def add_starter(context: AccountContext, account: AccountArgument) -> None:
    """Trust an account to start your workflows.

    Your consumers then accept the results of its executions, and your deposit pays for their delivery.
    """
    context.show_record(await _set_starter(context, parse_address_argument(account), True))


@app.command(name="remove-starter")
async def remove_starter(context: AccountContext, account: AccountArgument) -> None:
    """Stop trusting an account to start your workflows."""
    context.show_record(await _set_starter(context, parse_address_argument(account), False))


app.command()(operations)
app.command()(execute)
app.command()(cancel)


async def _set_paused(payer: Payer, paused: bool, yes: bool) -> dict[str, Any]:
    if (step := await set_paused(payer, paused, partial(require_consent, yes=yes))) is None:
        return {"paused": paused, "state": "unchanged"}
    return {"paused": paused if step.is_done else not paused, **step.fields()}


async def _set_role(
    context: Context, name: str, account: Address, granted: bool, yes: bool
) -> dict[str, Any]:
    if name not in ROLES:
        raise unknown_name_error(f"{name!r} is not a role: expected one of {', '.join(ROLES)}.")
    step = await set_role(await context.payer(), name, account, granted, partial(require_consent, yes=yes))
    return {"role": name, "account": str(account)} | (
        {"state": "unchanged"} if step is None else step.fields()
    )


async def _set_starter(context: Context, starter: Address, trusted: bool) -> dict[str, Any]:
    payer = await context.payer()
    await set_starter(payer, starter, trusted)
    return {"creator": str(payer.address), "starter": str(starter), "trusted": trusted}
