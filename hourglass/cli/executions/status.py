"""`hourglass status`: lists executions, or shows the phases of a single execution."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from hourglass.cli.common.arguments import data_of, execution_known, one_of, operator_of, since_of
from hourglass.cli.common.completion import executions, operators
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import token_of
from hourglass.cli.common.output import Format, Output, listing, readable, show
from hourglass.cli.common.progress import during, got_to
from hourglass.errors import HourglassError

# Each code path imports its own dependencies, to keep shell completion and the list view fast.
if TYPE_CHECKING:
    from rich.console import RenderableType

    from hourglass.chain.client import EvmChain
    from hourglass.cli.common.network_config import NetworkConfig
    from hourglass.records.event_log import EventLog
    from hourglass.workflow.definition import PhaseDefinition
    from hourglass.workflow.identifiers import ExecutionId

LATEST = 20
WATCH_S = 0.5
LONGEST_PAUSE_S = 5.0
PATIENCE_S = 60.0
"""How long `--watch` tolerates errors. Users may watch for hours, and the endpoint may be briefly down or rate-limited.
"""
T = TypeVar("T")
Seen = tuple[str, str, list[dict[str, Any]]]
"""A status snapshot: the title, the execution's state (empty for a list), and the rows."""
ENDED = {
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

    workflow: str | None = None
    state: State | None = None
    since: str | None = None
    operator: str | None = None
    limit: int = LATEST


async def status(
    context: Context,
    execution: Annotated[
        str | None,
        typer.Argument(
            help="Execution ID, or a unique prefix. Omit it to list executions.", autocompletion=executions
        ),
    ] = None,
    execution_id: Annotated[
        str | None,
        typer.Option(
            help="The execution ID, given as an option instead of an argument.", autocompletion=executions
        ),
    ] = None,
    workflow: Annotated[
        str | None,
        typer.Option(
            help="List only executions of this workflow: all versions by name, or one version by ID."
        ),
    ] = None,
    state: Annotated[State | None, typer.Option(help="List only executions in this state.")] = None,
    since: Annotated[
        str | None,
        typer.Option(
            help="List only executions started after this time: a duration such as 90m, 24h or 7d, or a "
            "date such as 2026-01-31. With the `cursor` from earlier JSON output, list the executions "
            "that have changed since."
        ),
    ] = None,
    operator: Annotated[
        str | None,
        typer.Option(
            help="List only executions assigned to this operator, by name or address.",
            autocompletion=operators,
        ),
    ] = None,
    limit: Annotated[
        int, typer.Option(min=1, help="Maximum number of executions to list, latest first.")
    ] = LATEST,
    watch: Annotated[
        bool,
        typer.Option(
            "--watch", "-w", help="Keep refreshing until the execution ends, or until Ctrl-C for a list."
        ),
    ] = False,
    output: Output = Format.table,
) -> None:
    """List executions, or show one execution's phases with their state, signers, stake and transactions.

    States are read from the chain. Aggregators report which operators have responded, and why others have not.
    EXECUTION may also be the hash of a TaskMailbox task. Exits with 1 if the execution failed or was cancelled, or if
    the task expired.

    In JSON output, the list contains complete results and its last object has a `cursor`. Pass the cursor to --since to
    get the executions that have changed since, oldest change first, up to --limit at a time and without gaps.
    """
    network = context.network
    filters = Filters(workflow, state, since, operator, limit)
    execution_text = one_of(execution, execution_id)
    if execution_text is not None and filters != Filters():
        raise typer.BadParameter(
            "Filters apply only to the list of executions: remove either the filters or the execution ID."
        )
    resolved_id = None if execution_text is None else await execution_known(execution_text, network.chain)
    from hourglass.chain.client import EvmChain
    from hourglass.extensions.delivery.contracts.execution_numbers import executions_until
    from hourglass.records.event_log import EventLog

    chain = await context.opened(EvmChain.connect(network.chain))
    log = EventLog(chain, on_progress=got_to, count=partial(executions_until, chain))

    def look() -> Awaitable[Seen]:
        return (
            _list(network, output, filters, log)
            if resolved_id is None
            else _phases(network, resolved_id, chain, log)
        )

    first = await during("Querying the chain", look())
    is_plain = output is Format.json or not (watch or first[1])
    with nullcontext() if is_plain else _screen(watch) as draw:
        async for title, current_state, rows in repeated(look, first):
            if draw is None:
                show(output, title, rows)
            else:
                draw(_picture(title, current_state, rows))
            if not watch or current_state in ENDED:
                raise typer.Exit(ENDED.get(current_state, Exit.FINE))


def _screen(live: bool) -> "AbstractContextManager[Callable[[RenderableType], None]]":
    from hourglass.cli.common.screen import screen

    return screen(live)


def _picture(title: str, state: str, rows: list[dict[str, Any]]) -> "RenderableType":
    """Render a list of executions as text, or a single execution as a tree."""
    from rich.text import Text

    from hourglass.cli.executions.phase_tree import tree_of

    if not state:
        return Text.from_ansi(listing(title, rows))
    return tree_of(title, [{**row, "result": readable(row["result"])} for row in rows])


async def repeated(fetch: Callable[[], Awaitable[T]], snapshot: T) -> AsyncIterator[T]:
    """Yield the initial snapshot, then poll `fetch` and yield each result, backing off on errors.

    Raises HourglassError if polling keeps failing for `WATCH_ERROR_TIMEOUT_S`.
    """
    delay_s, failing_s = WATCH_S, 0.0
    yield snapshot
    while True:
        await asyncio.sleep(delay_s)
        try:
            snapshot = await fetch()
        except HourglassError:
            failing_s += delay_s
            if failing_s >= PATIENCE_S:
                raise
            delay_s = min(2 * delay_s, LONGEST_PAUSE_S)
            continue
        delay_s, failing_s = WATCH_S, 0.0
        yield snapshot


async def _list(network: "NetworkConfig", output: Format, filters: Filters, log: "EventLog") -> Seen:
    """Read the executions that match the filters."""
    from hourglass.chain.execution_events import block_at
    from hourglass.records.executions import ExecutionFilter, listed, page_of
    from hourglass.records.read_position import ReadPosition, with_cursor
    from hourglass.workflow.execution import ExecutionStatus
    from hourglass.workflow.identifiers import BlockNumber, WorkflowId

    workflow, since = filters.workflow, filters.since
    position = None if since is None else ReadPosition.parse(since)
    is_id = workflow is not None and workflow.startswith("0x")
    execution_filter = ExecutionFilter(
        WorkflowId(data_of(workflow, "--workflow")) if workflow and is_id else workflow,
        None if filters.state is None else ExecutionStatus[filters.state.name.upper()],
        None if since is None or position else since_of(since, (await log.chain.head()).timestamp),
        None if filters.operator is None else operator_of(filters.operator, network.names),
    )

    async def is_enough(log: "EventLog") -> bool:
        return len(await listed(log, execution_filter)) >= filters.limit

    if position is not None:
        await log.read_since(BlockNumber(position.block))
    elif execution_filter.since is not None:
        await log.read_since(await block_at(log.chain, execution_filter.since))
    else:
        await log.read_latest(is_enough)
    found = await listed(log, execution_filter)
    shown, cursor = page_of(found, log, position, filters.limit)
    rows = [summary.row(await log.time_of(summary.events[0].block)) for summary in shown]
    if output is Format.json:
        full_rows = [row | {"result": summary.result} for summary, row in zip(shown, rows, strict=True)]
        rows = with_cursor(full_rows, cursor)
    is_complete = log.is_whole or since is not None
    title = f"{len(rows)} of {len(found)} executions" if is_complete else f"The latest {len(rows)} executions"
    return title, "", rows


async def _phases(
    network: "NetworkConfig", execution_id: "ExecutionId", chain: "EvmChain", log: "EventLog"
) -> Seen:
    """Read the phases of an execution, or the state of a TaskMailbox task."""
    from hourglass.chain.tasks.mailbox import open_mailbox
    from hourglass.chain.tasks.values import TaskHash
    from hourglass.cli.executions.delivery_states import delivery_states
    from hourglass.records.phase_rows import phase_rows, task_row

    aggregator_phases = await asyncio.to_thread(ask_aggregators, network, execution_id)
    mailbox = await open_mailbox(chain, network.chain)
    task = None if mailbox is None else await mailbox.task(TaskHash(execution_id))
    if task is not None:
        row = task_row(task, aggregator_phases, network.names)
        return f"Task 0x{execution_id.hex()}: {task.status.name}", task.status.name, [row]
    await log.read_execution(execution_id)
    execution = log.execution(execution_id)
    workflow = await log.workflow_of(execution)
    rows = phase_rows(execution, log.events, workflow.definition, log.now, aggregator_phases, network.names)
    await _add_approvals(rows, network, execution_id, workflow.definition.phases)
    states = await delivery_states(chain, log, network, execution_id)
    if states is not None:
        rows = [row | {"delivery": "; ".join(map(str, states.get(row["phase"], ())))} for row in rows]
    return f"Execution 0x{execution_id.hex()}: {execution.status.name}", execution.status.name, rows


async def _add_approvals(
    rows: list[dict[str, Any]],
    network: "NetworkConfig",
    execution_id: "ExecutionId",
    phases: "Sequence[PhaseDefinition]",
) -> None:
    """Add the approval state to the rows of open phases that have a MULTI_SIG condition."""
    from hourglass.records.approvals import approval_states, approvals_of, given_in

    waiting = [row for row in rows if row["seconds left"] != "" and approvals_of(phases[row["phase"]])]
    approvals = await asyncio.to_thread(ask_for_approvals, network, execution_id) if waiting else []
    for row in waiting:
        states = approval_states(phases[row["phase"]], given_in(approvals, row["phase"]))
        row["approvals"] = [state.as_dict(network.names) for state in states]


def ask_for_approvals(network: "NetworkConfig", execution_id: "ExecutionId") -> list[dict[str, Any]]:
    """Fetch the approvals that any of the network's aggregators has received for the execution."""
    from hourglass.monitoring.status_client import ask_approvals

    token = token_of(network)
    return [approval for url in network.aggregators for approval in ask_approvals(url, execution_id, token)]


def ask_aggregators(network: "NetworkConfig", execution_id: "ExecutionId") -> list[dict[str, Any]]:
    """Fetch the execution's phase reports from all aggregators, because each phase may have a different leader.

    The first configured aggregator's reports come last in the result.
    """
    from concurrent.futures import ThreadPoolExecutor

    from hourglass.monitoring.status_client import ask_phases

    token, urls = token_of(network), network.aggregators[::-1]
    with ThreadPoolExecutor() as executor:
        responses = executor.map(lambda url: ask_phases(url, execution_id, token), urls)
        return [phase for phases in responses for phase in phases or ()]
