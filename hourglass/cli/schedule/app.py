"""The commands of `hourglass schedule`."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Annotated, Any, assert_never

import typer

from hourglass.chain.fees.tokens import ETHER, Currency, read_currency
from hourglass.cli.common.arguments import (
    CreatorOption,
    parse_address_argument,
    parse_payload,
    require_latest_workflow,
)
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.schedule_rows import (
    schedule_details,
    schedule_row,
    schedule_state,
    warn_about_low_deposits,
)
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.amounts import GWEI_DECIMALS, format_gwei, to_wei
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules, ScheduleView
from hourglass.extensions.schedules.contracts.forecasts import refine_forecasts
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.extensions.schedules.contracts.status_reader import diagnose_schedule
from hourglass.operations.pay.locks import VaultLock
from hourglass.operations.payer import NetworkReader
from hourglass.operations.policies.starters import allow_in_policies
from hourglass.operations.schedules.account import (
    find_abandoned,
    open_schedule_account,
    require_schedules,
)
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules, note_daily_limits
from hourglass.operations.schedules.funding import warn_about_used_limit
from hourglass.operations.schedules.leftovers import Leftovers, read_leftovers
from hourglass.operations.schedules.limit_options import parse_limits, parse_sponsored_limits
from hourglass.operations.schedules.managing import (
    add_funds,
    cancel_started,
    change_limits,
    end_schedule,
    set_schedule_paused,
    start_now,
    trust_schedule,
)
from hourglass.operations.schedules.owned import has_ended
from hourglass.operations.schedules.renewals import (
    explain_missing_cover,
    fund_renewals,
    require_renewals,
    sponsor_renewals,
    warn_about_missing_cover,
)
from hourglass.operations.schedules.sponsoring import (
    find_budgeted_vault,
)
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind, build_schedule

app = typer.Typer()

SHOWN_OCCURRENCES = 5

ScheduleAddress = Annotated[
    str,
    typer.Argument(metavar="SCHEDULE", help="The schedule's address, as shown by `hourglass schedule list`."),
]
CancelOption = Annotated[
    bool,
    typer.Option(
        "--cancel", help="Also cancel the schedule's running executions, even those that have begun to act."
    ),
]
PerDayOption = Annotated[
    str | None,
    typer.Option(
        help="The maximum ether to spend per day (UTC). Default for a new schedule: a tenth of the deposit, "
        "but at least a busy day on a network with fees, or for a stream with `until`. If a balance pays, this "
        "limits only the gas of starts, and only an event schedule has a default."
    ),
]
MaxGasPriceOption = Annotated[
    float | None,
    typer.Option(
        help="The maximum gas price, in gwei. Default for a new schedule: the network's `max_fee_gwei`."
    ),
]


class NoteContext(AccountContext):
    """A context without --output, for the commands that print only notes."""

    options = {name: option for name, option in AccountContext.options.items() if name != "output"}  # noqa: RUF012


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
        str | None,
        typer.Option(
            help="The ether to deposit in each schedule for fees and gas. Any unspent amount can be "
            "withdrawn. Default: the account's balance in the fee vault pays, within its daily budget."
        ),
    ] = None,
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
    per_day: PerDayOption = None,
    max_gas_price: MaxGasPriceOption = None,
    again: Annotated[
        bool,
        typer.Option("--again", help="Create a schedule even if the account already has an identical one."),
    ] = False,
    renewal_deposit: Annotated[
        str | None,
        typer.Option(
            help="For a stream: also add this much ether to the account that replaces executions whose operator "
            "table is rejected."
        ),
    ] = None,
) -> None:
    """Run the latest version of a workflow on a schedule, until its funds are used up.

    Each occurrence is started once, normally by an aggregator. Starting is permissionless, and the caller is reimbursed
    for gas.
    """
    # Load the network first, so that the workflow's contract addresses resolve on the network's chain.
    network = context.network
    if every is None:
        loaded = load_workflow(workflow)
        if not loaded.runs_by_itself:
            name = workflow.rpartition(":")[2]
            raise invalid_config_error(
                f"{workflow} has no schedule: write `{name}.every(…)` in its file, or use --every."
            )
        name = loaded.name
        starts = WorkflowStartRules.from_workflow(loaded)
    else:
        end_time = None if ends is None else ends.replace(tzinfo=ends.tzinfo or UTC)
        name = load_workflow(workflow).name if ".py" in workflow or ":" in workflow else workflow
        timed_schedule = build_schedule(
            every, payload=parse_payload(input), overlap=overlap, catch_up=catch_up, ends=end_time, runs=runs
        )
        starts = WorkflowStartRules((timed_schedule,))
    account = await open_schedule_account(await context.payer())
    renewal_wei = ETHER.parse_amount(renewal_deposit or "0", "--renewal-deposit")
    if deposit is None:
        limits = parse_sponsored_limits(network, per_day, max_gas_price)
        schedule_creator = await ScheduleCreator.for_balance(account, context.address(creator), name, limits)
    else:
        terms = parse_limits(network, deposit, per_day, max_gas_price)
        schedule_creator = ScheduleCreator(account, context.address(creator), name, *terms)
    created = await schedule_creator.create(starts, again=again, renewal_deposit_wei=renewal_wei)
    note_daily_limits(account, created)
    context.print_rows("", [schedule_row(schedule.overview) for schedule in created])


@app.command()
async def renewals(
    context: AccountContext,
    workflow: Annotated[
        str | None,
        typer.Argument(
            help="A registered workflow to check. With --deposit, or if your balance pays, the account is also added "
            "to the workflow's trust policies that list their starters."
        ),
    ] = None,
    deposit: Annotated[
        str | None, typer.Option(help="The ether to add. The account is created if it does not exist.")
    ] = None,
    per_day: Annotated[
        str | None,
        typer.Option(help="The maximum ether to spend per day (UTC). By default, it grows by each deposit."),
    ] = None,
    max_gas_price: MaxGasPriceOption = None,
) -> None:
    """Show or fund the account that replaces your streams when a chain rejects their operator table.

    Aggregators start at most one replacement for each stream and new table. One account covers all your workflows and
    their future versions. The commands `pause`, `resume` and `delete` accept its address.

    If you have a daily budget in the fee vault and name a workflow, the command sets the account up without a deposit,
    and your balance pays for it. For such an account, --deposit adds to your balance.

    Showing the account needs no key.
    """
    if not context.has_account and (deposit, per_day, max_gas_price) == (None, None, None):
        context.show_record(_renewal_row(await _read_renewals_without_key(context, workflow)))
        return
    payer = await context.payer()
    latest = None if workflow is None else await require_latest_workflow(payer.chain, payer.address, workflow)
    account = await require_renewals(payer.chain, payer.network).account_of(payer.address)
    asked, deposit_wei, _ = parse_limits(payer.network, deposit or "0", per_day, max_gas_price)
    per_day_wei = None if per_day is None else asked.per_day_wei
    price_wei = None if max_gas_price is None else asked.max_gas_price_wei
    is_unfunded = account is None or (bool(account.obstacle) and not account.is_paused)
    may_use_balance = deposit is None and latest is not None and is_unfunded
    if may_use_balance and await find_budgeted_vault(payer.chain, payer.address) is not None:
        account = await sponsor_renewals(payer, per_day_wei=per_day_wei, max_gas_price_wei=price_wei)
    elif account is None and deposit is None:
        raise invalid_config_error(
            f"{payer.address} has no renewal account: create it with --deposit ETHER, or name a workflow if your "
            "balance in the fee vault has a daily budget."
        )
    elif account is None or (deposit, per_day, max_gas_price) != (None, None, None):
        account = await fund_renewals(
            payer, deposit_wei, per_day_wei=per_day_wei, max_gas_price_wei=price_wei
        )
    if latest is not None:
        if deposit is not None or account.sponsor is not None:
            await allow_in_policies(payer, latest, account.address)
        await warn_about_missing_cover(payer, latest)
    context.show_record(_renewal_row(account))


@app.command(name="list")
async def list_(
    context: AccountContext,
    all: Annotated[
        bool, typer.Option("--all", help="Include ended schedules and other accounts' schedules.")
    ] = False,
) -> None:
    """List the account's schedules with their next occurrence and remaining deposit, and ended schedules' refunds.

    If the network file has no key and you pass no account, lists every account's schedules.
    """
    schedules = await require_schedules(await context.chain(), context.network.chain)
    owner = context.account.address if context.has_account else None
    overviews = await schedules.list_all_overviews()
    own = [overview for overview in overviews if owner in (None, overview.owner)]
    shown_schedules = await refine_forecasts(
        schedules, overviews if all else [overview for overview in own if schedule_state(overview) != "ended"]
    )
    leftovers = await await_with_progress(
        "Finding refunds", find_ended_leftovers(context, own if all or owner else ())
    )
    refunds = {schedule: describe_leftovers(funds) for schedule, funds in leftovers.items()}
    now = (await schedules.chain.head()).timestamp
    rows = [
        schedule_row(await schedules.add_trigger_names(overview))
        | {"refunds": refunds.get(overview.schedule, "")}
        | ({"owner": str(overview.owner)} if owner is None else {})
        for overview in shown_schedules
    ]
    empty_message = "There is no schedule yet: create one with `hourglass schedule create`."
    context.print_rows("" if rows else empty_message, rows)
    warn_about_low_deposits(shown_schedules, now)
    if owner is None:
        return
    for schedule, funds in leftovers.items():
        if funds.credits or any(lock.payer == schedule for lock in funds.locks):
            remedy = f"`hourglass schedule delete {schedule}` collects them."
        else:
            remedy = "They go to your balance in the fee vault."
        if refunds[schedule]:
            print_note(f"→ The ended schedule {schedule} has refunds: {refunds[schedule]}. {remedy}")
    for overview in await find_abandoned(schedules, owner):
        print_warning(
            f"A schedule of {overview.workflow!r} holds {format_ether(overview.balance_wei)} in an earlier "
            "`Schedules` contract, which the network file does not name. If the network has moved, create the "
            f"schedule again, and run `hourglass schedule delete {overview.schedule}`."
        )


@app.command(name="show")
async def show_(context: AccountContext, address: ScheduleAddress) -> None:
    """Show a schedule's settings, next occurrence, recent executions, and missed occurrences with their reasons."""
    chain = await context.chain()
    config = context.network.chain
    schedules = await require_schedules(chain, config)
    deliveries = await open_deliveries(chain, config)
    report = await await_with_progress(
        "Querying the chain", diagnose_schedule(schedules, parse_address_argument(address), deliveries)
    )
    timed: ScheduleView | None
    match report.stands.kind:
        case ScheduleKind.TIMED:
            timed = await schedules.view(report.stands.schedule, SHOWN_OCCURRENCES)
        case ScheduleKind.EVENT:
            timed = None
        case _:
            assert_never(report.stands.kind)
    leftovers = await find_ended_leftovers(context, [report.stands])
    coming = describe_leftovers(Leftovers(locks=leftovers.get(report.stands.schedule, Leftovers()).locks))
    context.show_record(schedule_details(report, timed) | ({"refunds to come": coming} if coming else {}))


@app.command()
async def pause(context: NoteContext, address: ScheduleAddress, cancel: CancelOption = False) -> None:
    """Pause a schedule until it is resumed. Its running executions continue, unless you pass --cancel."""
    account = await open_schedule_account(await context.payer())
    await set_schedule_paused(account, parse_address_argument(address), True)
    print_note("The schedule is paused.")
    if cancel:
        await cancel_started(account, parse_address_argument(address))


@app.command()
async def resume(context: NoteContext, address: ScheduleAddress) -> None:
    """Resume a paused schedule at its next occurrence. Occurrences during the pause are skipped."""
    account = await open_schedule_account(await context.payer())
    await set_schedule_paused(account, parse_address_argument(address), False)
    print_note("The schedule is active again.")


@app.command(name="run-now")
async def run_now(context: AccountContext, address: ScheduleAddress) -> None:
    """Start an extra execution now. The account pays for gas, and the schedule's funds pay the fee."""
    account = await open_schedule_account(await context.payer())
    execution_id = await start_now(account, parse_address_argument(address))
    context.show_record({"execution": "0x" + execution_id.hex()})


@app.command()
async def deposit(
    context: NoteContext,
    address: ScheduleAddress,
    amount: Annotated[str, typer.Argument(help="The amount in ether.")],
) -> None:
    """Add ether to a schedule's deposit, or to its owner's balance if that pays for it. Any account may do this."""
    account = await open_schedule_account(await context.payer())
    schedule = parse_address_argument(address)
    recipient = await add_funds(account, schedule, ETHER.parse_amount(amount, "AMOUNT"))
    if recipient == schedule:
        print_note("The amount was added.")
    else:
        print_note(
            f"The amount was added to the balance of {recipient} in the fee vault, which pays for the schedule."
        )
    await warn_about_used_limit(account, schedule)


@app.command()
async def limit(
    context: NoteContext,
    address: ScheduleAddress,
    per_day: PerDayOption = None,
    max_gas_price: MaxGasPriceOption = None,
    runs: Annotated[
        int | None, typer.Option(min=0, help="The remaining number of occurrences to start.")
    ] = None,
) -> None:
    """Change a schedule's spending limits and its number of occurrences."""
    account = await open_schedule_account(await context.payer())
    await change_limits(
        account,
        parse_address_argument(address),
        per_day_wei=None if per_day is None else ETHER.parse_amount(per_day, "--per-day"),
        max_gas_price_wei=None if max_gas_price is None else to_wei(max_gas_price, GWEI_DECIMALS),
        runs=runs,
    )
    print_note("The schedule's limits were changed.")


@app.command()
async def trust(context: NoteContext, address: ScheduleAddress) -> None:
    """Let your consumer contracts accept executions started by another account's schedule.

    Only the workflow's creator can run this command.
    """
    account = await open_schedule_account(await context.payer())
    await trust_schedule(account, parse_address_argument(address))
    print_note("Consumers accept this schedule's executions from now on.")


@app.command()
async def delete(context: NoteContext, address: ScheduleAddress, cancel: CancelOption = False) -> None:
    """End a schedule, and withdraw the rest of its deposit. Its running executions continue, unless you pass --cancel.

    Your balance in the fee vault stops sponsoring the schedule. The command lists the refunds that are still to come,
    with their dates. Run it again to collect them. To stop a whole service, use `hourglass release close`.
    """
    account = await open_schedule_account(await context.payer())
    schedule = parse_address_argument(address)
    ended = await end_schedule(account, schedule, cancels=cancel)
    funds = ended.funds
    pending = ended.pending
    vault = ended.sponsoring_vault
    amounts = [
        (await read_currency(account.chain, token)).format_amount(amount) for token, amount in funds.items()
    ]
    received = (
        f"{account.address} has received {' and '.join(amounts)} from it" if funds else "it has no deposit"
    )
    print_note(f"The schedule has ended, and {received}.")
    if vault is not None and (balance_wei := await vault.credit(None, account.address)):
        print_note(
            f"Your balance of {ETHER.format_amount(balance_wei)}, which paid for it, stays in the fee vault. To stop "
            "the whole service and return its money, run `hourglass release close`."
        )
    for lock in pending:
        print_warning(lock.describe())
    if any(lock.payer == schedule for lock in pending):
        print_note(f"→ To collect the refunds, run `hourglass schedule delete {schedule}` again then.")
    elif pending:
        print_note(
            "→ The refunds go to your balance in the fee vault, which `hourglass fees withdraw` pays out."
        )


async def _read_renewals_without_key(context: AccountContext, workflow: str | None) -> RenewalAccount:
    """Return the renewal account of the only creator that fits, and warn if it would not cover the workflow."""
    chain = await context.chain()
    network = context.network
    factory = require_renewals(chain, network)
    creator = await find_only_creator(factory.schedules, workflow)
    if (account := await factory.account_of(creator)) is None:
        raise invalid_config_error(
            f"{creator} has no renewal account: create it with --deposit ETHER, and for a Safe, --safe {creator}."
        )
    if workflow is not None:
        definition = (await require_latest_workflow(chain, creator, workflow)).definition
        reader = NetworkReader(network, chain, context.progress)
        if gap := await explain_missing_cover(reader, creator, definition):
            print_warning(gap)
    return account


def _renewal_row(account: RenewalAccount) -> dict[str, Any]:
    """Return the fields that `hourglass schedule renewals` shows. Programs compare the values of `state`."""
    row = {
        "account": str(account.address),
        "state": account.obstacle or "is active",
        "deposit": format_ether(account.balance_wei),
        "per day": format_ether(account.limits.per_day_wei),
        "max gas price": format_gwei(account.limits.max_gas_price_wei),
    }
    if (sponsor := account.sponsor) is not None:
        row["deposit"] = format_ether(sponsor.balance)
        row["per day"] = format_ether(min(account.limits.per_day_wei, sponsor.budget))
        row["paid from"] = "owner's balance"
    return row


async def find_only_creator(schedules: EvmSchedules, workflow: str | None) -> Address:
    """Return the only creator that has a schedule, of this workflow if one is named. Raises ConfigError."""
    overviews = await schedules.list_all_overviews()
    creators = dict.fromkeys(
        overview.creator
        for overview in overviews
        if overview.is_creator_owned and workflow in (None, overview.workflow)
    )
    if len(creators) != 1:
        raise invalid_config_error(
            f"The network file names no account, and {len(creators)} creators have a schedule"
            f"{'' if workflow is None else f' of {workflow!r}'}. Choose the account with --safe ADDRESS."
        )
    (creator,) = creators
    print_note(
        f"The network file names no account, so this shows the only creator with a schedule: {creator}."
    )
    return creator


async def find_ended_leftovers(
    context: Context, overviews: Sequence[ScheduleOverview]
) -> dict[Address, Leftovers]:
    """Return the leftovers of the ended schedules, or none with a warning if the search fails."""
    ended = {overview.schedule: overview.owner for overview in overviews if has_ended(overview)}
    try:
        return await read_leftovers(await context.chain(), ended)
    except ChainError as error:
        print_warning(f"Ended schedules may have refunds, but the search for them failed. {error}")
        return {}


def describe_leftovers(leftovers: Leftovers) -> str:
    """Return the refunds that are ready and those that are to come, or "" if there are none."""
    parts = [f"{credit.amount} ready" for credit in leftovers.credits]
    by_currency: dict[Currency, list[VaultLock]] = {}
    for lock in leftovers.locks:
        by_currency.setdefault(lock.currency, []).append(lock)
    for currency, locks in by_currency.items():
        dates = [lock.due_at for lock in locks if lock.due_at is not None]
        when = (
            f"from {format_timestamp(max(dates))}" if len(dates) == len(locks) else "after its executions end"
        )
        parts.append(f"up to {currency.format_amount(sum(lock.amount for lock in locks))} {when}")
    return "; ".join(parts)
