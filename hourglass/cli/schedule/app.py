"""The commands of `hourglass schedule`."""

from datetime import UTC, datetime
from typing import Annotated

import typer

from hourglass.chain.calls import CallContract
from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.arguments import CreatorOption, address_of, payload_of
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.output import Format, Output, show, show_one
from hourglass.cli.common.progress import during
from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.common.screen import note
from hourglass.cli.schedule.account import with_schedules
from hourglass.cli.schedule.creating import ScheduleCreator, Starts, limits_of
from hourglass.cli.schedule.money import print_shortages_of
from hourglass.cli.schedule.rows import details, row, state, warn
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.schedules.contracts.port import Limits
from hourglass.extensions.schedules.contracts.status import WEI_PER_GWEI
from hourglass.extensions.schedules.contracts.status_reader import inquire
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.events import WorkflowExecutionStarted
from hourglass.workflow.schedules import schedule

app = typer.Typer()

SHOWN_OCCURRENCES = 5
EVERYTHING = 2**256 - 1

ScheduleAddress = Annotated[
    str,
    typer.Argument(metavar="SCHEDULE", help="The schedule's address, as shown by `hourglass schedule list`."),
]
PerDay = Annotated[
    str | None,
    typer.Option(
        help="The maximum ether to spend per day (UTC). Default for a new schedule: a tenth of the deposit."
    ),
]
MaxGasPrice = Annotated[
    float | None,
    typer.Option(
        help="The maximum gas price, in gwei. Default for a new schedule: the network's `max_fee_gwei`."
    ),
]


@app.command()
async def create(
    context: AccountContext,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="WORKFLOW",
            help="FILE.py:NAME, to create the schedules defined in that file; or a registered workflow's "
            "name, with --every.",
        ),
    ],
    deposit: Annotated[
        str,
        typer.Option(
            help="The ether to deposit in each schedule for fees and gas. Any unspent amount can be "
            "withdrawn."
        ),
    ],
    every: Annotated[
        str | None,
        typer.Option(
            help='An interval such as "5m" or "1h30m", or a cron expression in UTC such as "0 8 * * 1-5".'
        ),
    ] = None,
    input: Annotated[
        str, typer.Option("--input", "-i", help="Each execution's payload: text, 0x-prefixed hex, or @FILE.")
    ] = "",
    overlap: Annotated[
        str, typer.Option(help="What to do if the previous execution is still running: skip, wait or start.")
    ] = "skip",
    catch_up: Annotated[
        str,
        typer.Option(
            help="How late a missed occurrence may still start. With 0s, only the latest missed occurrence "
            "is started."
        ),
    ] = "0s",
    runs: Annotated[int | None, typer.Option(min=1, help="The number of occurrences to start.")] = None,
    ends: Annotated[
        datetime | None, typer.Option(help="The date and time at which the schedule ends, in UTC.")
    ] = None,
    creator: CreatorOption = None,
    per_day: PerDay = None,
    max_gas_price: MaxGasPrice = None,
    again: Annotated[
        bool,
        typer.Option("--again", help="Create a schedule even if the account already has an identical one."),
    ] = False,
    output: Output = Format.table,
) -> None:
    """Run the latest version of a workflow on a schedule, until the deposit is used up.

    Each occurrence is started once, normally by an aggregator. Starting is permissionless, and the caller is reimbursed
    for gas.
    """
    # Load the network first, so that the workflow's contract addresses resolve on the network's chain.
    network = context.network
    if every is None:
        loaded = load_workflow(workflow)
        if not loaded.runs_by_itself:
            name = workflow.rpartition(":")[2]
            raise invalid_config(
                f"{workflow} has no schedule: write `{name}.every(…)` in its file, or use --every."
            )
        name, starts = loaded.name, Starts.written_in(loaded)
    else:
        end_time = None if ends is None else ends.replace(tzinfo=ends.tzinfo or UTC)
        name = load_workflow(workflow).name if ".py" in workflow or ":" in workflow else workflow
        timed_schedule = schedule(
            every, payload=payload_of(input), overlap=overlap, catch_up=catch_up, ends=end_time, runs=runs
        )
        starts = Starts((timed_schedule,))
    account = await with_schedules(await context.payer())
    terms = limits_of(network, deposit, per_day, max_gas_price)
    schedule_creator = ScheduleCreator(account, context.address(creator), name, *terms)
    show(output, "", await schedule_creator.create(starts, again))


@app.command(name="list")
async def list_(
    context: Context,
    all: Annotated[
        bool, typer.Option("--all", help="Include ended schedules and other accounts' schedules.")
    ] = False,
    output: Output = Format.table,
) -> None:
    """List the account's schedules with their next occurrence and remaining deposit."""
    account = await with_schedules(await context.payer())
    overviews = *await account.schedules.overview(), *await account.schedules.event_overview()
    shown_schedules = [
        overview
        for overview in overviews
        if all or (overview.owner == account.address and state(overview) != "ended")
    ]
    now = (await account.chain.head()).timestamp
    rows = [row(await account.schedules.named(overview)) for overview in shown_schedules]
    empty_message = "There is no schedule yet: create one with `hourglass schedule create`."
    show(output, "" if rows else empty_message, rows)
    warn(shown_schedules, now)


@app.command(name="show")
async def show_(context: Context, address: ScheduleAddress, output: Output = Format.table) -> None:
    """Show a schedule's settings, next occurrence, recent executions, and missed occurrences with their reasons."""
    account = await with_schedules(await context.payer())
    schedules, deliveries = account.schedules, await open_deliveries(account.chain, account.network.chain)
    found, timed = (
        await during("Querying the chain", inquire(schedules, address_of(address), deliveries)),
        None,
    )
    if not found.stands.is_for_events:
        timed = await schedules.view(found.stands.schedule, SHOWN_OCCURRENCES)
    show_one(output, details(found, timed))


@app.command()
async def pause(context: AccountContext, address: ScheduleAddress) -> None:
    """Pause a schedule until it is resumed."""
    account = await with_schedules(await context.payer())
    await account.as_owner(address, "setPaused", True)
    note("The schedule is paused.")


@app.command()
async def resume(context: AccountContext, address: ScheduleAddress) -> None:
    """Resume a paused schedule at its next occurrence. Occurrences during the pause are skipped."""
    account = await with_schedules(await context.payer())
    await account.as_owner(address, "setPaused", False)
    note("The schedule is active again.")


@app.command(name="run-now")
async def run_now(context: AccountContext, address: ScheduleAddress, output: Output = Format.table) -> None:
    """Start an extra execution now. The account pays for gas, and the fee is paid from the schedule's deposit."""
    account = await with_schedules(await context.payer())
    receipt = await account.as_owner(address, "startNow")
    (started,) = (
        logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)
    )
    show_one(output, {"execution": "0x" + started.execution_id.hex()})


@app.command()
async def deposit(
    context: AccountContext,
    address: ScheduleAddress,
    amount: Annotated[str, typer.Argument(help="The amount in ether.")],
) -> None:
    """Add ether to a schedule's deposit. Any account may do this."""
    account = await with_schedules(await context.payer())
    await account.send(CallContract(address_of(address), b"", ETHER.parsed(amount, "AMOUNT")))
    note("The amount was added.")


@app.command()
async def limit(
    context: AccountContext,
    address: ScheduleAddress,
    per_day: PerDay = None,
    max_gas_price: MaxGasPrice = None,
    runs: Annotated[
        int | None, typer.Option(min=0, help="The remaining number of occurrences to start.")
    ] = None,
) -> None:
    """Change a schedule's spending limits and its number of occurrences."""
    account = await with_schedules(await context.payer())
    current = await account.schedules.limits(address_of(address))
    changed = Limits(
        current.per_day_wei if per_day is None else ETHER.parsed(per_day, "--per-day"),
        current.max_gas_price_wei if max_gas_price is None else int(max_gas_price * WEI_PER_GWEI),
        current.runs if runs is None else runs,
    )
    await print_shortages_of(account, address_of(address), changed)
    await account.as_owner(address, "setLimits", changed.as_tuple())
    note("The schedule's limits were changed.")


@app.command()
async def trust(context: AccountContext, address: ScheduleAddress) -> None:
    """Let your consumer contracts accept executions started by another account's schedule.

    Only the workflow's creator can run this command.
    """
    account = await with_schedules(await context.payer())
    schedule = await account.schedules.one(address_of(address))
    if schedule.creator != account.address:
        raise invalid_config(
            f"{schedule.creator} has registered {schedule.workflow!r}: only that account can do this."
        )
    deliveries = await require_deliveries(account.chain, account.network.chain)
    await account.send(deliveries.trusting(schedule.schedule))
    note("Consumers accept this schedule's executions from now on.")


@app.command()
async def delete(context: AccountContext, address: ScheduleAddress) -> None:
    """End a schedule, and withdraw the rest of its deposit."""
    account = await with_schedules(await context.payer())
    current = await account.schedules.limits(address_of(address))
    ended = Limits(current.per_day_wei, current.max_gas_price_wei, 0)
    await account.as_owner(address, "setLimits", ended.as_tuple())
    await account.as_owner(address, "withdraw", EVERYTHING)
    note(f"The schedule has ended, and {account.address} has received the rest of its deposit.")
