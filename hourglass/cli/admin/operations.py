"""`hourglass admin operations`, `execute` and `cancel`: the operations that wait in a timelock."""

from typing import Annotated

import typer

from hourglass.chain.block_time import first_block_since
from hourglass.chain.call_descriptions import describe_call
from hourglass.chain.roles import role_holders
from hourglass.chain.timelock import DONE, Operation, Timelock
from hourglass.cli.admin.every_chain import Site, payer_on
from hourglass.cli.common.arguments import parse_address_argument, parse_since
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.cli.common.progress import await_with_progress
from hourglass.common.timestamps import format_timestamp
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime

ChainOption = Annotated[
    int | None,
    typer.Option("--chain", metavar="ID", help="The timelock's chain. Default: the state machine's chain."),
]
TimelockOption = Annotated[
    str | None,
    typer.Option(
        metavar="ADDRESS",
        help="The timelock. Default: those that own the guard or have a role in the state machine.",
    ),
]
SinceOption = Annotated[
    str,
    typer.Option(
        help="Find operations whose minimum delay ended after this time, such as 90d or 2026-01-31."
    ),
]
OperationArgument = Annotated[
    str, typer.Argument(metavar="OPERATION", help="The operation's ID, from `hourglass admin operations`.")
]


async def operations(
    context: Context,
    chain: ChainOption = None,
    timelock: TimelockOption = None,
    since: SinceOption = "30d",
    output: Output = Format.table,
) -> None:
    """List the timelock's operations that are waiting or ready, whoever scheduled them."""
    site = await Site.connect(context, chain)
    now = (await site.chain.head()).timestamp
    rows = [
        {
            "operation": "0x" + operation.id.hex(),
            "timelock": str(contract.address),
            "state": "ready" if operation.ready_at <= now else "waiting",
            "ready at": format_timestamp(operation.ready_at),
            "calls": _describe(contract, operation),
        }
        for contract in await _timelocks(site, timelock)
        for operation in await _open_operations(contract, since)
    ]
    print_rows(output, "" if rows else f"No operation is open within --since {since}.", rows)


async def execute(
    context: AccountContext,
    operation: OperationArgument,
    chain: ChainOption = None,
    timelock: TimelockOption = None,
    since: SinceOption = "30d",
    yes: YesOption = False,
    output: Output = Format.table,
) -> None:
    """Execute a timelock operation whose delay has passed."""
    site = await Site.connect(context, chain)
    contract, operation_id = await _timelock_with(site, timelock, operation)
    found = next((each for each in await _open_operations(contract, since) if each.id == operation_id), None)
    if found is None:
        raise invalid_config_error(
            f"Operation {operation} is older than --since {since}: pass an earlier time."
        )
    if found.ready_at > (await site.chain.head()).timestamp:
        raise invalid_config_error(
            f"Operation {operation} is not ready until {format_timestamp(found.ready_at)}."
        )
    calls = _describe(contract, found)
    require_consent(f"Execute {calls}?", yes)
    receipt = await payer_on(site).send(await contract.build_execute_call(found), "Executing the operation")
    show_record(output, {"executed": operation, "calls": calls, "gas used": receipt.gas_used})


async def cancel(
    context: AccountContext,
    operation: OperationArgument,
    chain: ChainOption = None,
    timelock: TimelockOption = None,
    output: Output = Format.table,
) -> None:
    """Cancel a timelock operation. The account needs the timelock's canceller role, which proposers have."""
    site = await Site.connect(context, chain)
    contract, operation_id = await _timelock_with(site, timelock, operation)
    receipt = await payer_on(site).send(
        contract.build_call("cancel", operation_id), "Cancelling the operation"
    )
    show_record(output, {"cancelled": operation, "gas used": receipt.gas_used})


async def _timelocks(site: Site, given: str | None) -> list[Timelock]:
    if given is not None:
        accounts = [parse_address_argument(given)]
    else:
        guard = await site.guard()
        accounts = [] if guard is None else [await guard.read_one("owner")]
        if site.is_source:
            holders = await await_with_progress("Reading the roles", role_holders(site.chain))
            accounts += [account for _, account in holders]
    found = [await Timelock.find(site.chain, account) for account in dict.fromkeys(accounts)]
    if not any(found):
        raise invalid_config_error(
            f"{given} is not a timelock on chain {site.chain.chain_id}."
            if given
            else f"No timelock owns the guard or has a role on chain {site.chain.chain_id}. Pass --timelock."
        )
    return [timelock for timelock in found if timelock is not None]


async def _timelock_with(site: Site, given: str | None, operation: str) -> tuple[Timelock, bytes]:
    """Return the timelock in which an operation is open, and the operation's ID. Raises ConfigError."""
    operation_id = parse_hex_option(operation, "OPERATION")
    if len(operation_id) != WORD_BYTES:
        raise invalid_config_error(
            f"{operation!r} is not an operation ID: expected 0x and 64 hexadecimal digits."
        )
    for timelock in await _timelocks(site, given):
        if await timelock.read_one("getTimestamp", operation_id) > DONE:
            return timelock, operation_id
    raise invalid_config_error(
        f"Operation {operation} is not open on chain {site.chain.chain_id}. See `hourglass admin operations`."
    )


async def _open_operations(timelock: Timelock, since: str) -> list[Operation]:
    head = await timelock.chain.head()
    earliest = ChainTime(max(0, parse_since(since, head.timestamp) - await timelock.delay_s()))
    first = await first_block_since(timelock.chain, head, earliest)
    return await await_with_progress("Reading the operations", timelock.open_operations(first, head.number))


def _describe(timelock: Timelock, operation: Operation) -> str:
    return "; ".join(describe_call(call, timelock.chain)[1] for call in operation.calls)
