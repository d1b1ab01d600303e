"""`hourglass status`: shows a project's services, lists executions, or shows the phases of a single execution."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from enum import Enum
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from hourglass.cli.common.arguments import (
    argument_or_option,
    parse_address_argument,
    parse_since,
    resolve_execution_id,
    resolve_operator,
)
from hourglass.cli.common.completion import complete_executions, complete_operators
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import MAX_RESULT_CHARS, Format, format_rows
from hourglass.cli.common.progress import await_with_progress
from hourglass.errors import HourglassError
from hourglass.project.contract_addresses import PROJECT, project_folder
from hourglass.settings.hex_text import parse_hex_option
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, WorkflowId

# Each code path imports its own dependencies, to keep shell completion and the list view fast.
if TYPE_CHECKING:
    from rich.console import RenderableType

    from hourglass.chain.client import EvmChain
    from hourglass.cli.executions.story import NameReader
    from hourglass.operations.network_config import NetworkConfig
    from hourglass.records.event_log import EventLog

DEFAULT_LIMIT = 20
WATCH_INTERVAL_S = 0.5
MAX_BACKOFF_S = 5.0
WATCH_ERROR_TIMEOUT_S = 60.0
"""How long `--watch` tolerates errors. Users may watch for hours, and the endpoint may be briefly down or rate-limited.
"""
StatusSnapshot = tuple[str, str, list[dict[str, Any]]]
"""A status snapshot: the title, the execution's state (empty for a list), and the rows."""
FINAL_STATE_EXIT_CODES = {
    "COMPLETED": Exit.FINE,
    "FAILED": Exit.FAILED,
    "CANCELLED": Exit.FAILED,
    "VERIFIED": Exit.FINE,
    "EXPIRED": Exit.FAILED,
}
"""The exit code for each final state of an execution or TaskMailbox task."""


class State(Enum):
    """The execution states that `--state` accepts."""

    running = "running"
    completed = "completed"
    failed = "failed"
    cancelled = "cancelled"


@dataclass(frozen=True, slots=True)
class Filters:
    """The command-line options that filter the list of executions."""

    workflow: Annotated[
        str | None,
        typer.Option(
            help="List only executions of this workflow: all versions by name, or one version by ID."
        ),
    ] = None
    creator: Annotated[
        str | None, typer.Option(help="List only executions of workflows that this address registered.")
    ] = None
    state: Annotated[State | None, typer.Option(help="List only executions in this state.")] = None
    since: Annotated[
        str | None,
        typer.Option(
            help="List only executions started after this time: a duration such as 90m, 24h or 7d, or a "
            "date such as 2026-01-31. With the `cursor` from earlier JSON output, list the executions "
            "that have changed since."
        ),
    ] = None
    operator: Annotated[
        str | None,
        typer.Option(
            help="List only executions assigned to this operator, by name or address.",
            autocompletion=complete_operators,
        ),
    ] = None
    limit: Annotated[int, typer.Option(min=1, help="Maximum number of executions to list, latest first.")] = (
        DEFAULT_LIMIT
    )


async def status(
    context: Context,
    execution: Annotated[
        str | None,
        typer.Argument(
            help="Execution ID, or a unique prefix. Omit it to list executions.",
            autocompletion=complete_executions,
        ),
    ] = None,
    execution_id: Annotated[
        str | None,
        typer.Option(
            help="The execution ID, given as an option instead of an argument.",
            autocompletion=complete_executions,
        ),
    ] = None,
    *,
    filters: Filters,
    watch: Annotated[
        bool,
        typer.Option(
            "--watch", "-w", help="Keep refreshing until the execution ends, or until Ctrl-C for a list."
        ),
    ] = False,
    check: Annotated[
        bool,
        typer.Option(
            "--check",
            help="Show only the project's services, or the one that --workflow names. Exit with 1 if one is "
            "unhealthy, at risk or unknown. With --watch, print each change instead.",
        ),
    ] = False,
    webhook: Annotated[
        str | None,
        typer.Option(
            metavar="URL",
            help="Check the services every minute, and post alerts to this URL in Alertmanager's format.",
        ),
    ] = None,
    webhook_token_file: Annotated[
        Path | None, typer.Option(help="A file with the bearer token that the webhook requires.")
    ] = None,
) -> None:
    """Show whether a project's services work and list executions, or show one execution's phases.

    In a project, the table begins with each service: its last check, its last effect, what blocks the next one, and its
    money. The services are those of the network file's account, or of --creator. No key or token is needed.

    States are read from the chain. Aggregators report which operators have responded, and why others have not.
    EXECUTION may also be the hash of a TaskMailbox task. Exits with 1 if the execution failed or was cancelled, or if
    the task expired.

    In JSON output, the list contains complete results and its last object has a `cursor`. Pass the cursor to --since to
    get the executions that have changed since, oldest change first, up to --limit at a time and without gaps.
    """
    network = context.network
    creator = filters.creator
    execution_text = argument_or_option(execution, execution_id)
    if execution_text is not None and filters != Filters():
        raise typer.BadParameter(
            "Filters apply only to the list of executions: remove either the filters or the execution ID."
        )
    if webhook is None and webhook_token_file is not None:
        raise typer.BadParameter("--webhook-token-file needs --webhook.")
    if check or webhook is not None:
        await _check_services(context, execution_text, filters, watch, webhook, webhook_token_file)
    is_overview = execution_text is None and filters == Filters(limit=filters.limit, creator=creator)
    read_summary = _open_summary(context, creator) if is_overview and context.output is Format.table else None
    resolved_id = (
        None if execution_text is None else await resolve_execution_id(execution_text, network.chain)
    )
    from hourglass.chain.endpoints.one_reading import one_reading
    from hourglass.extensions.delivery.contracts.execution_numbers import read_execution_count
    from hourglass.records.event_log import EventLog

    chain = await context.enter_resource(network.connect())
    log = EventLog(chain, count=partial(read_execution_count, chain))

    @cache
    def names() -> NameReader:
        from hourglass.cli.executions.story import NameReader

        return NameReader(network)

    def read_snapshot() -> Awaitable[StatusSnapshot]:
        return (
            _list_executions(network, context.output, filters, log, names)
            if resolved_id is None
            else _read_phases(network, resolved_id, chain, log, names())
        )

    # JSON has no title that could say where a search stopped.
    with one_reading() if context.output is Format.table else nullcontext():
        first = await await_with_progress("Querying the chain", read_snapshot())
        if read_summary is not None:
            await await_with_progress("Checking the services", read_summary())
    await _show_snapshots(context, first, read_snapshot, read_summary, watch=watch)


async def _check_services(
    context: Context,
    execution: str | None,
    filters: Filters,
    watch: bool,
    webhook: str | None,
    token_file: Path | None,
) -> None:
    """Run `--check` or `--webhook`."""
    if execution is not None or filters != Filters(filters.workflow, creator=filters.creator):
        raise typer.BadParameter(
            "--check and --webhook take no execution, and only the filters --workflow and --creator."
        )
    from hourglass.cli.executions.services import check_services, open_webhook

    receiver = None if webhook is None else open_webhook(webhook, token_file)
    await check_services(
        context, filters.workflow, filters.creator, watch=watch or receiver is not None, webhook=receiver
    )


async def _show_snapshots(
    context: Context,
    first: StatusSnapshot,
    fetch: Callable[[], Awaitable[StatusSnapshot]],
    read_summary: Callable[[], Awaitable[str]] | None,
    *,
    watch: bool,
) -> None:
    """Show the first snapshot, and with `watch` the later ones. Exits with the code of the execution's last state."""
    _, first_state, _ = first
    is_plain = context.output is Format.json or not (watch or first_state)
    with nullcontext() if is_plain else _open_screen(watch) as draw:
        async for title, current_state, rows in poll_with_backoff(fetch, first):
            summary = "" if read_summary is None else await read_summary()
            if draw is None:
                typer.echo(summary, nl=False)
                context.print_rows(title, rows)
            else:
                draw(_render_snapshot(title, current_state, rows, summary))
            if not watch or current_state in FINAL_STATE_EXIT_CODES:
                raise typer.Exit(FINAL_STATE_EXIT_CODES.get(current_state, Exit.FINE))


def _open_summary(context: Context, creator: str | None) -> Callable[[], Awaitable[str]] | None:
    """Return a function that describes the current project's services, or None outside a project."""
    if not (project_folder(Path.cwd()) / PROJECT).is_file():
        return None
    from hourglass.cli.executions.services import ProjectSummary

    return ProjectSummary(context, creator).read


def _open_screen(live: bool) -> AbstractContextManager[Callable[[RenderableType], None]]:
    from hourglass.cli.common.screen import open_screen

    return open_screen(live)


def _render_snapshot(title: str, state: str, rows: list[dict[str, Any]], summary: str = "") -> RenderableType:
    """Render a list of executions as text, or a single execution as a tree."""
    from rich.text import Text

    from hourglass.cli.executions.phase_tree import build_phase_tree

    if not state:
        return Text.from_ansi(summary + format_rows(title, rows))
    return build_phase_tree(title, rows)


async def poll_with_backoff[T](fetch: Callable[[], Awaitable[T]], snapshot: T) -> AsyncIterator[T]:
    """Yield the initial snapshot, then poll `fetch` and yield each result, backing off on errors.

    Raises HourglassError if polling keeps failing for `WATCH_ERROR_TIMEOUT_S`.
    """
    yield snapshot
    from tenacity import AsyncRetrying, retry_if_exception_type, wait_exponential

    retrying = AsyncRetrying(
        retry=retry_if_exception_type(HourglassError),
        wait=wait_exponential(multiplier=2 * WATCH_INTERVAL_S, max=MAX_BACKOFF_S),
        stop=lambda state: WATCH_INTERVAL_S + state.idle_for >= WATCH_ERROR_TIMEOUT_S,
        reraise=True,
    )
    while True:
        await asyncio.sleep(WATCH_INTERVAL_S)
        async for attempt in retrying:
            with attempt:
                snapshot = await fetch()
        yield snapshot


async def _list_executions(
    network: NetworkConfig,
    output: Format,
    filters: Filters,
    log: EventLog,
    names: Callable[[], NameReader],
) -> StatusSnapshot:
    from hourglass.chain.events.execution_events import find_block_at_time
    from hourglass.records.executions import ExecutionFilter, list_executions, next_page
    from hourglass.records.read_position import ReadPosition, with_cursor
    from hourglass.records.result_text import truncate
    from hourglass.workflow.execution.state import ExecutionStatus

    workflow = filters.workflow
    since = filters.since
    position = None if since is None else ReadPosition.parse(since)
    is_id = workflow is not None and workflow.startswith("0x")
    execution_filter = ExecutionFilter(
        WorkflowId(parse_hex_option(workflow, "--workflow")) if workflow and is_id else workflow,
        None if filters.state is None else ExecutionStatus[filters.state.name.upper()],
        None if since is None or position else parse_since(since, (await log.chain.head()).timestamp),
        None if filters.operator is None else resolve_operator(filters.operator, network.names),
        None if filters.creator is None else parse_address_argument(filters.creator),
    )

    async def is_enough(log: EventLog) -> bool:
        return len(await list_executions(log, execution_filter)) >= filters.limit

    if position is not None:
        await log.read_since(BlockNumber(position.block))
    elif execution_filter.since is not None:
        await log.read_since(await find_block_at_time(log.chain, execution_filter.since))
    else:
        await log.read_latest(is_enough)
    listed = await list_executions(log, execution_filter)
    shown, cursor = next_page(listed, log, position, filters.limit)
    executions = [summary.execution for summary in shown if summary.execution.payload]
    events = await names().describe_events(executions) if executions else {}
    rows = []
    for summary in shown:
        event = events.get(summary.execution.execution_id, "")
        row = summary.to_row(await log.block_timestamp(summary.events[0].block))
        rows.append(row | {"event": event if output is Format.json else truncate(event, MAX_RESULT_CHARS)})
    if output is Format.json:
        full_rows = [row | {"result": summary.result} for summary, row in zip(shown, rows, strict=True)]
        rows = with_cursor(full_rows, cursor)
    is_complete = log.is_complete or since is not None
    title = (
        f"{len(rows)} of {len(listed)} executions" if is_complete else f"The latest {len(rows)} executions"
    )
    if log.is_cut_short:
        title = f"{len(rows)} executions since block {log.earliest_block_read:,}. Run again to search further back"
    return title, "", rows


async def _read_phases(
    network: NetworkConfig,
    execution_id: ExecutionId,
    chain: EvmChain,
    log: EventLog,
    names: NameReader,
) -> StatusSnapshot:
    """Read the phases of an execution, or the state of a TaskMailbox task."""
    from hourglass.chain.tasks.mailbox import open_mailbox
    from hourglass.chain.tasks.values import TaskHash
    from hourglass.cli.common.aggregator_reports import fetch_phase_reports
    from hourglass.cli.executions.story import Story
    from hourglass.operations.releases.history import short_digest
    from hourglass.records.phase_rows import task_row
    from hourglass.workflow.release import release_of

    aggregator_phases = await asyncio.to_thread(fetch_phase_reports, network, execution_id)
    mailbox = await open_mailbox(chain, network.chain)
    task = None if mailbox is None else await mailbox.task(TaskHash(execution_id))
    if task is not None:
        row = task_row(task, aggregator_phases, network.names)
        return f"Task 0x{execution_id.hex()}: {task.status.name}", task.status.name, [row]
    await log.read_execution(execution_id)
    execution = log.execution(execution_id)
    workflow = await log.workflow_of(execution)
    rows = await (await Story.read(chain, log, names, execution_id)).rows(aggregator_phases, network.names)
    await _add_approvals(rows, network, execution_id, workflow.definition.phases)
    title = f"Execution 0x{execution_id.hex()}: {execution.status.name}"
    if (digest := release_of(workflow.definition)) is not None:
        title += f", version {workflow.version}, release {short_digest(digest)}"
        rows = [row | {"release": f"0x{digest.hex()}"} for row in rows]
    return title, execution.status.name, rows


async def _add_approvals(
    rows: list[dict[str, Any]],
    network: NetworkConfig,
    execution_id: ExecutionId,
    phases: Sequence[PhaseDefinition],
) -> None:
    """Add the approval state to the rows of open phases that have a MULTI_SIG condition."""
    from hourglass.cli.common.aggregator_reports import fetch_reports
    from hourglass.records.approvals import approval_states, multisig_conditions, parse_approvals

    waiting = [row for row in rows if row["seconds left"] != "" and multisig_conditions(phases[row["phase"]])]
    approvals = await asyncio.to_thread(fetch_reports, "approvals", network, execution_id) if waiting else []
    for row in waiting:
        states = approval_states(phases[row["phase"]], parse_approvals(approvals, row["phase"]))
        row["approvals"] = [state.as_dict(network.names) for state in states]
