"""`hourglass status`: lists executions, or shows the phases of one."""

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

# The command is completed most often, and a list needs little of this: each path imports its own.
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
"""How long errors are tolerated: the endpoint may be down or rate-limited, and users watch for hours."""
T = TypeVar("T")
Seen = tuple[str, str, list[dict[str, Any]]]
"""A title, the state of the execution if it is about a single one, and rows."""
ENDED = {
    "COMPLETED": Exit.FINE,
    "FAILED": Exit.FAILED,
    "CANCELLED": Exit.FAILED,
    "VERIFIED": Exit.FINE,
    "EXPIRED": Exit.FAILED,
}
"""The exit codes for ended executions and plain tasks."""


class State(Enum):
    """The states of executions."""

    running = "running"
    completed = "completed"
    failed = "failed"
    cancelled = "cancelled"


@dataclass(frozen=True, slots=True)
class Filters:
    """The executions that the options ask for."""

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
            help="The execution's id, or its beginning. Without it: a list.", autocompletion=executions
        ),
    ] = None,
    execution_id: Annotated[
        str | None, typer.Option(help="The same, as an option.", autocompletion=executions)
    ] = None,
    workflow: Annotated[
        str | None,
        typer.Option(help="Only executions of this workflow, by its name, or of one version by its id."),
    ] = None,
    state: Annotated[State | None, typer.Option(help="Only those in this state.")] = None,
    since: Annotated[
        str | None,
        typer.Option(
            help="Only those that started since: 90m, 24h or 7d ago, or a day as 2026-01-31. Or the `cursor` of an "
            "earlier answer in JSON: those that have changed since."
        ),
    ] = None,
    operator: Annotated[
        str | None,
        typer.Option(
            help="Only those that this operator was asked to work on, by name or address.",
            autocompletion=operators,
        ),
    ] = None,
    limit: Annotated[int, typer.Option(min=1, help="How many at most, the newest first.")] = LATEST,
    watch: Annotated[
        bool, typer.Option("--watch", "-w", help="Go on until the execution has ended, a list until Ctrl-C.")
    ] = False,
    output: Output = Format.table,
) -> None:
    """List executions, or show one execution's phases with their state, signers, stake and transactions.

    The chain tells states; an aggregator tells who has answered, and why others have not. EXECUTION may also be a plain
    task's hash. Exits with 1 if the execution failed or was cancelled, or the task expired.

    In JSON the list has whole results, and its last object a `cursor`. A program that gives it to --since gets the
    executions that have changed since, the latest change last, up to --limit, and misses none.
    """
    network = context.network
    filters = Filters(workflow, state, since, operator, limit)
    named = one_of(execution, execution_id)
    if named is not None and filters != Filters():
        raise typer.BadParameter("Filters are for the list: leave them out, or the execution.")
    one = None if named is None else await execution_known(named, network.chain)
    from hourglass.chain.client import EvmChain
    from hourglass.extensions.delivery.contracts.execution_numbers import executions_until
    from hourglass.records.event_log import EventLog

    chain = await context.opened(EvmChain.connect(network.chain))
    log = EventLog(chain, on_progress=got_to, count=partial(executions_until, chain))

    def look() -> Awaitable[Seen]:
        return _list(network, output, filters, log) if one is None else _phases(network, one, chain, log)

    first = await during("Asking the chain", look())
    is_plain = output is Format.json or not (watch or first[1])
    with nullcontext() if is_plain else _screen(watch) as draw:
        async for title, stands, rows in repeated(look, first):
            if draw is None:
                show(output, title, rows)
            else:
                draw(_picture(title, stands, rows))
            if not watch or stands in ENDED:
                raise typer.Exit(ENDED.get(stands, Exit.FINE))


def _screen(live: bool) -> "AbstractContextManager[Callable[[RenderableType], None]]":
    from hourglass.cli.common.screen import screen

    return screen(live)


def _picture(title: str, state: str, rows: list[dict[str, Any]]) -> "RenderableType":
    """A list, or one execution, as text or tree."""
    from rich.text import Text

    from hourglass.cli.executions.phase_tree import tree_of

    if not state:
        return Text.from_ansi(listing(title, rows))
    return tree_of(title, [{**row, "result": readable(row["result"])} for row in rows])


async def repeated(look: Callable[[], Awaitable[T]], seen: T) -> AsyncIterator[T]:
    """What was seen first, then each new answer after a pause. Raises HourglassError after PATIENCE_S without any."""
    pause_s, failing_s = WATCH_S, 0.0
    yield seen
    while True:
        await asyncio.sleep(pause_s)
        try:
            seen = await look()
        except HourglassError:
            failing_s += pause_s
            if failing_s >= PATIENCE_S:
                raise
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)
            continue
        pause_s, failing_s = WATCH_S, 0.0
        yield seen


async def _list(network: "NetworkConfig", output: Format, filters: Filters, log: "EventLog") -> Seen:
    """Executions, as the options ask for them."""
    from hourglass.chain.execution_events import block_at
    from hourglass.records.executions import ExecutionFilter, listed, page_of
    from hourglass.records.read_position import ReadPosition, with_cursor
    from hourglass.workflow.execution import ExecutionStatus
    from hourglass.workflow.identifiers import BlockNumber, WorkflowId

    workflow, since = filters.workflow, filters.since
    position = None if since is None else ReadPosition.parse(since)
    is_id = workflow is not None and workflow.startswith("0x")
    wanted = ExecutionFilter(
        WorkflowId(data_of(workflow, "--workflow")) if workflow and is_id else workflow,
        None if filters.state is None else ExecutionStatus[filters.state.name.upper()],
        None if since is None or position else since_of(since, (await log.chain.head()).timestamp),
        None if filters.operator is None else operator_of(filters.operator, network.names),
    )

    async def is_enough(log: "EventLog") -> bool:
        return len(await listed(log, wanted)) >= filters.limit

    if position is not None:
        await log.read_since(BlockNumber(position.block))
    elif wanted.since is not None:
        await log.read_since(await block_at(log.chain, wanted.since))
    else:
        await log.read_latest(is_enough)
    found = await listed(log, wanted)
    shown, cursor = page_of(found, log, position, filters.limit)
    rows = [one.row(await log.time_of(one.events[0].block)) for one in shown]
    if output is Format.json:
        whole = [row | {"result": one.result} for one, row in zip(shown, rows, strict=True)]
        rows = with_cursor(whole, cursor)
    is_whole = log.is_whole or since is not None
    title = f"{len(rows)} of {len(found)} executions" if is_whole else f"The latest {len(rows)} executions"
    return title, "", rows


async def _phases(
    network: "NetworkConfig", execution_id: "ExecutionId", chain: "EvmChain", log: "EventLog"
) -> Seen:
    """An execution's phases, or a plain task."""
    from hourglass.chain.tasks.mailbox import open_mailbox
    from hourglass.chain.tasks.values import TaskHash
    from hourglass.cli.executions.delivery_states import delivery_states
    from hourglass.records.phase_rows import phase_rows, task_row

    known = await asyncio.to_thread(ask_aggregators, network, execution_id)
    mailbox = await open_mailbox(chain, network.chain)
    task = None if mailbox is None else await mailbox.task(TaskHash(execution_id))
    if task is not None:
        row = task_row(task, known, network.names)
        return f"Task 0x{execution_id.hex()}: {task.status.name}", task.status.name, [row]
    await log.read_execution(execution_id)
    execution = log.execution(execution_id)
    workflow = await log.workflow_of(execution)
    rows = phase_rows(execution, log.events, workflow.definition, log.now, known, network.names)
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
    """Add who has approved to phases that wait for approvals."""
    from hourglass.records.approvals import approval_states, approvals_of, given_in

    waiting = [row for row in rows if row["seconds left"] != "" and approvals_of(phases[row["phase"]])]
    told = await asyncio.to_thread(ask_for_approvals, network, execution_id) if waiting else []
    for row in waiting:
        states = approval_states(phases[row["phase"]], given_in(told, row["phase"]))
        row["approvals"] = [one.as_dict(network.names) for one in states]


def ask_for_approvals(network: "NetworkConfig", execution_id: "ExecutionId") -> list[dict[str, Any]]:
    """The approvals that any of the network's aggregators has been handed."""
    from hourglass.monitoring.status_client import ask_approvals

    token = token_of(network)
    return [one for url in network.aggregators for one in ask_approvals(url, execution_id, token)]


def ask_aggregators(network: "NetworkConfig", execution_id: "ExecutionId") -> list[dict[str, Any]]:
    """What all aggregators know of the execution's phases, the first one's last: each may lead another phase."""
    from concurrent.futures import ThreadPoolExecutor

    from hourglass.monitoring.status_client import ask_phases

    token, urls = token_of(network), network.aggregators[::-1]
    with ThreadPoolExecutor() as at_once:
        answers = at_once.map(lambda url: ask_phases(url, execution_id, token), urls)
        return [phase for known in answers for phase in known or ()]
