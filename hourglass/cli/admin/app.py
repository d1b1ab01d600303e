"""`hourglass admin`: pauses the state machine, and manages its roles, trusted starters and timelock operations."""

from typing import Annotated, Any

import typer

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import DELEGATION_PREFIX
from hourglass.chain.contracts.roles import ROLES, has_role, logs_since_start, role_holders, role_name
from hourglass.chain.contracts.safe import SAFE
from hourglass.chain.contracts.timelock import Timelock
from hourglass.cli.admin.operations import cancel, execute, operations
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.cli.common.progress import await_with_progress
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.operations.payer import Payer
from hourglass.operations.timelocked import choose_owner, send_as_owner
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

app = typer.Typer()

RoleArgument = Annotated[str, typer.Argument(metavar="ROLE", help=f"One of: {', '.join(ROLES)}.")]
AccountArgument = Annotated[str, typer.Argument(metavar="ADDRESS", help="The account.")]


@app.command()
async def pause(context: AccountContext, yes: YesOption = False, output: Output = Format.table) -> None:
    """Pause the state machine's registrations, executions, triggers and results. Needs the pauser role.

    Deadlines keep running. To stop feeds and the delivery of existing results, use `hourglass guardian stop`.
    """
    show_record(output, await _set_paused(await context.payer(), True, yes))


@app.command()
async def unpause(context: AccountContext, output: Output = Format.table) -> None:
    """End a pause of the state machine. Needs the pauser role."""
    show_record(output, await _set_paused(await context.payer(), False, yes=True))


@app.command()
async def roles(context: Context, output: Output = Format.table) -> None:
    """List the accounts that have a role in the state machine, and show whether each is a key, Safe or timelock."""
    chain = await context.chain()
    holders = await await_with_progress("Reading the roles", role_holders(chain))
    kinds = {
        account: await _describe_account(chain, account) for account in {account for _, account in holders}
    }
    rows = [{"role": role_name(role), "account": str(each), "kind": kinds[each]} for role, each in holders]
    print_rows(output, "", sorted(rows, key=lambda row: row["role"]))


@app.command()
async def grant(
    context: AccountContext,
    role: RoleArgument,
    account: AccountArgument,
    yes: YesOption = False,
    output: Output = Format.table,
) -> None:
    """Give an account a role in the state machine. Needs the admin role.

    If a timelock has the admin role, the first run schedules the change, and a run after the delay executes it.
    """
    show_record(output, await _set_role(context, role, parse_address_argument(account), True, yes))


@app.command()
async def revoke(
    context: AccountContext,
    role: RoleArgument,
    account: AccountArgument,
    yes: YesOption = False,
    output: Output = Format.table,
) -> None:
    """Take a role from an account. Needs the admin role, and refuses to remove the last admin.

    If a timelock has the admin role, the first run schedules the change, and a run after the delay executes it.
    """
    show_record(output, await _set_role(context, role, parse_address_argument(account), False, yes))


@app.command()
async def starters(
    context: Context,
    creator: Annotated[
        str | None, typer.Option(help="The workflow creator. Default: the network file's account.")
    ] = None,
    output: Output = Format.table,
) -> None:
    """List the accounts whose executions a creator's consumers accept as the creator's own."""
    chain, address = await context.chain(), context.address(creator)
    deliveries = await require_deliveries(chain, context.network.chain)
    topics = deliveries.contract.event_topic("StarterSet"), bytes(address).rjust(WORD_BYTES, b"\0")
    logs = await await_with_progress(
        "Reading the starters", logs_since_start(chain, deliveries.address, topics)
    )
    rows = [
        {"starter": str(starter), "kind": await _describe_account(chain, starter)}
        for starter in dict.fromkeys(Address(log.topics[2][-ADDRESS_BYTES:]) for log in logs)
        if await deliveries.is_sponsored_starter(address, starter)
    ]
    print_rows(output, "" if rows else f"{address} trusts no starter.", rows)


@app.command(name="add-starter")
async def add_starter(
    context: AccountContext, account: AccountArgument, output: Output = Format.table
) -> None:
    """Trust an account to start your workflows.

    Your consumers then accept the results of its executions, and your deposit pays for their delivery.
    """
    show_record(output, await _set_starter(context, parse_address_argument(account), True))


@app.command(name="remove-starter")
async def remove_starter(
    context: AccountContext, account: AccountArgument, output: Output = Format.table
) -> None:
    """Stop trusting an account to start your workflows."""
    show_record(output, await _set_starter(context, parse_address_argument(account), False))


app.command()(operations)
app.command()(execute)
app.command()(cancel)


async def _set_paused(payer: Payer, paused: bool, yes: bool) -> dict[str, Any]:
    chain = payer.chain
    if await chain.view(chain.machine, chain.state_machine, "paused") == (paused,):
        return {"paused": paused, "state": "unchanged"}
    owner = await _acting_holder(payer, "pauser")
    require_consent("Pause the state machine for all workflows?", yes)
    call = CallContract(chain.state_machine, chain.machine.encode_call("pause" if paused else "unpause"))
    step = await send_as_owner(payer, owner, [call])
    return {"paused": paused if step.is_done else not paused, **step.fields()}


async def _set_role(
    context: Context, name: str, account: Address, granted: bool, yes: bool
) -> dict[str, Any]:
    if name not in ROLES:
        raise unknown_name_error(f"{name!r} is not a role: expected one of {', '.join(ROLES)}.")
    payer, role, fields = await context.payer(), ROLES[name], {"role": name, "account": str(account)}
    chain = payer.chain
    if await has_role(chain, role, account) == granted:
        return {**fields, "state": "unchanged"}
    if name == "admin" and not granted and len(await role_holders(chain, role)) == 1:
        raise invalid_config_error(
            f"{account} is the only admin, and without one no role could ever change. Grant the role to another "
            "account first."
        )
    owner = await _acting_holder(payer, "admin")
    question = f"{'Grant' if granted else 'Revoke'} the role {name} {'to' if granted else 'from'} {account}"
    require_consent(f"{question} ({await _describe_account(chain, account)})?", yes)
    data = chain.machine.encode_call("grantRole" if granted else "revokeRole", role, str(account))
    return fields | (await send_as_owner(payer, owner, [CallContract(chain.state_machine, data)])).fields()


async def _acting_holder(payer: Payer, name: str) -> Address:
    """Return the payer if it has the role, or a timelock with the role in which it proposes. Raises ConfigError."""
    if await has_role(payer.chain, ROLES[name], payer.address):
        return payer.address
    pairs = await await_with_progress("Reading the roles", role_holders(payer.chain, ROLES[name]))
    holders = [account for _, account in pairs]
    if (owner := await choose_owner(payer, holders)) is None:
        raise invalid_config_error(
            f"{payer.address} does not have the role {name}, and may not propose to a timelock that has it. The "
            f"role belongs to {', '.join(map(str, holders)) or 'nobody'}. Select the account with --key or --safe."
        )
    return owner


async def _set_starter(context: Context, starter: Address, trusted: bool) -> dict[str, Any]:
    payer = await context.payer()
    deliveries = await require_deliveries(payer.chain, payer.network.chain)
    if await deliveries.is_sponsored_starter(payer.address, starter) != trusted:
        await payer.send(deliveries.build_call("setStarter", starter, trusted))
    return {"creator": str(payer.address), "starter": str(starter), "trusted": trusted}


async def _describe_account(chain: EvmChain, account: Address) -> str:
    code = await chain.code(account)
    if not code or code.startswith(DELEGATION_PREFIX):
        return "key"
    if (timelock := await Timelock.find(chain, account)) is not None:
        return f"timelock, {await timelock.delay_s()} s"
    threshold, owners = [
        await chain.view_or_none(SAFE, account, view) for view in ("getThreshold", "getOwners")
    ]
    if threshold is None or owners is None:
        return "contract"
    return f"Safe, {threshold} of {len(owners)}"
