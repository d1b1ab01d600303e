"""`hourglass admin operations`, `execute` and `cancel`: the operations that wait in a timelock."""

from collections.abc import AsyncIterator
from typing import Annotated

import typer

from hourglass.avs.history import LogHistory
from hourglass.avs.log_cache import LogCache
from hourglass.chain.block_time import first_block_since
from hourglass.chain.contracts.timelock import DONE, Operation, Timelock
from hourglass.cli.admin.every_chain import AdminSite, payer_on
from hourglass.cli.common.arguments import chain_option, parse_address_argument, parse_since
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.pending_check import CheckOption, require_complete_view
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.admin.guard import open_guard
from hourglass.operations.admin.timelocks import OpenOperation, describe_operation, earliest_scheduling
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import WORD_BYTES, Address

ChainOption = Annotated[
    int | None, chain_option(help="The timelock's chain. Default: the state machine's chain.")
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
    check: CheckOption = False,
) -> None:
    """List the timelock's operations that are waiting or ready, whoever scheduled them."""
    site = await AdminSite.connect(context, chain)
    now = (await site.chain.head()).timestamp
    history = LogHistory(site.chain, LogCache.of_user(print_note))
    rows = [
        {
            "operation": "0x" + operation.id.hex(),
            "timelock": str(contract.address),
            "state": "ready" if operation.ready_at <= now else "waiting",
            "ready at": format_timestamp(operation.ready_at),
            "calls": describe_operation(contract, operation),
        }
        async for contract in _timelocks(site, timelock, history)
        for operation in await _open_operations(contract, since, history)
    ]
    context.print_rows("" if rows else f"No operation is open within --since {since}.", rows)
    if check:
        if rows:
            raise typer.Exit(Exit.PENDING)
        first = await first_block_since(site.chain, await site.chain.head(), parse_since(since, now))
        await require_complete_view(site.chain, first)


async def execute(
    context: AccountContext,
    operation: OperationArgument,
    chain: ChainOption = None,
    timelock: TimelockOption = None,
    since: SinceOption = "30d",
    salt: Annotated[
        str | None,
        typer.Option(
            metavar="HEX",
            help="The operation's salt, if the timelock is older than OpenZeppelin 4.9 and logs none.",
        ),
    ] = None,
    yes: YesOption = False,
) -> None:
    """Execute a timelock operation whose delay has passed."""
    given_salt = None if salt is None else _parse_word(salt, "--salt", "a salt")
    site = await AdminSite.connect(context, chain)
    waiting = await _find_open(site, timelock, operation)
    now = (await site.chain.head()).timestamp
    if (
        ready := await waiting.find_ready(now, parse_since(since, now), given_salt, context.progress)
    ) is None:
        raise invalid_config_error(
            f"Operation {operation} is older than --since {since}: pass an earlier time."
        )
    calls = describe_operation(waiting.timelock, ready)
    require_consent(f"Execute {calls}?", yes)
    receipt = await waiting.execute(payer_on(site), ready)
    context.show_record({"executed": operation, "calls": calls, "gas used": receipt.gas_used})


async def cancel(
    context: AccountContext,
    operation: OperationArgument,
    chain: ChainOption = None,
    timelock: TimelockOption = None,
) -> None:
    """Cancel a timelock operation. The account needs the timelock's canceller role, which proposers have."""
    site = await AdminSite.connect(context, chain)
    waiting = await _find_open(site, timelock, operation)
    receipt = await waiting.cancel(payer_on(site))
    context.show_record({"cancelled": operation, "gas used": receipt.gas_used})


async def _timelocks(site: AdminSite, given: str | None, history: LogHistory) -> AsyncIterator[Timelock]:
    """Yield the given timelock, or else the chain's timelocks. Raises ConfigError if there is none."""
    timelocks: set[Address] = set()
    async for account in _candidates(site, given, history):
        if account not in timelocks and (timelock := await Timelock.find(site.chain, account)):
            timelocks.add(account)
            yield timelock
    if not timelocks:
        raise invalid_config_error(
            f"{given} is not a timelock on chain {site.chain.chain_id}."
            if given
            else f"No timelock owns the guard or has a role on chain {site.chain.chain_id}. Pass --timelock."
        )


async def _candidates(site: AdminSite, given: str | None, history: LogHistory) -> AsyncIterator[Address]:
    """Yield the accounts that may be timelocks. The guard's owner comes first, because it takes no log search."""
    if given is not None:
        yield parse_address_argument(given)
        return
    if (guard := await open_guard(site.chain, site.config)) is not None:
        yield await guard.read_one("owner")
    if site.is_source:
        holders = await await_with_progress(
            "Reading the roles", history.role_holders(site.chain.state_machine)
        )
        for account in dict.fromkeys(account for _, account in holders):
            yield account


def _parse_word(text: str, name: str, kind: str) -> bytes:
    if len(word := parse_hex_option(text, name)) != WORD_BYTES:
        raise invalid_config_error(f"{text!r} is not {kind}: expected 0x and 64 hexadecimal digits.")
    return word


async def _find_open(site: AdminSite, given: str | None, operation: str) -> OpenOperation:
    """Find the timelock in which an operation is open. Raises ConfigError."""
    operation_id = _parse_word(operation, "OPERATION", "an operation ID")
    # With --safe, the chain is a simulation, whose logs must not be cached.
    async for timelock in _timelocks(site, given, LogHistory(site.chain)):
        if await timelock.read_one("getTimestamp", operation_id) > DONE:
            return OpenOperation(timelock, operation_id)
    raise invalid_config_error(
        f"Operation {operation} is not open on chain {site.chain.chain_id}. See `hourglass admin operations`."
    )


async def _open_operations(timelock: Timelock, since: str, history: LogHistory) -> list[Operation]:
    head = await timelock.chain.head()
    earliest = await earliest_scheduling(timelock, parse_since(since, head.timestamp))
    first = await first_block_since(timelock.chain, head, earliest)
    logs = await await_with_progress("Reading the operations", history.timelock_logs(first, timelock.address))
    return await timelock.open_operations(logs)
