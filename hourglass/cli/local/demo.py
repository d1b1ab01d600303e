"""`hourglass demo`: runs a project template on a local network of five operators, one of them faulty."""

import ast
import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.console import Group, RenderableType
from rich.live import Live
from rich.markup import escape
from rich.panel import Panel
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from hourglass.cli.common.local_shutdown import run_local_network
from hourglass.cli.common.network import link_network_file, load_network, require_no_running_network
from hourglass.cli.common.screen import err, out, parse_markup
from hourglass.cli.local.plan import (
    SCHEDULE_DEPOSIT_ETHER,
    SHUTDOWN_GRACE_S,
    WEIGHTS,
    network_plan,
    serve_example_prices,
)
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.node_processes import preload
from hourglass.operations.project.templates import complete_template_name, templates, write_project
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.records.phase_rows import phase_rows
from hourglass.records.status_answers import best_snapshot_per_phase, describe_progress
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.streams.actions import ACTION
from hourglass.workflow.streams.series import sends_calls

if TYPE_CHECKING:
    from hourglass.localnet.local_network import LocalNetwork, NetworkPlan
    from hourglass.operations.network_config import NetworkConfig
    from hourglass.operations.project.call_names import CallNames
    from hourglass.workflow.authoring.workflow import Workflow

PRICES_CENTS = tuple(499_500 + 120 * step for step in range(13))
"""The replayed price series, which rises past 5,000 dollars."""
FAULTY_WORKFLOW_SOURCE = """\
import workflow
from hourglass import Workflow
from hourglass.testing.faulty_handlers import make_faulty

broken = make_faulty(next(value for value in vars(workflow).values() if isinstance(value, Workflow)))
"""
AGGREGATOR_TIMING = {"gather_any_s": 0.25, "grace_s": 3.0}
"""The aggregator waits for the faulty operator, whose dissent would otherwise come too late on a busy machine."""
REFRESH_S = 0.2
LINGER_S = 4.0
"""How long to wait for unfinished executions after the project's `story.py` script ends."""
WIDTH = 100
BAR_WIDTH = 20
SPARKLINE_LEVELS = "▁▂▃▄▅▆▇█"
MISSED_TICK_MARK = "·"
SHOWN_TICKS = 20
"""The number of most recent ticks to display. A phase may have more ticks than fit on one line."""
MARKS = {
    "COMPLETED": ("✓", "green"),
    "ACTIVE": ("●", "cyan"),
    "PENDING": ("·", "dim"),
    "SKIPPED": ("–", "dim"),
}
FAILED = ("✗", "red")

StatusRow = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class ExecutionProgress:
    """An execution's phase states, as read from the chain and from an aggregator."""

    name: str
    id: str
    rows: Sequence[StatusRow]
    aggregator_rows: Sequence[StatusRow]
    phases: Sequence[Phase[Any]]

    @property
    def outvoted_operators(self) -> set[str]:
        """The addresses of operators that signed a different value than the quorum."""
        return {address for phase in self.aggregator_rows for address in _outvoted_operators(phase)}


def progress_lines(execution: ExecutionProgress, name_of: Callable[[str], str]) -> RenderableType:
    """Render an execution as a panel with one line per phase."""
    aggregator_rows = best_snapshot_per_phase(execution.aggregator_rows)
    table = Table.grid(padding=(0, 1))
    for row in execution.rows:
        table.add_row(
            *_phase_cells(row, aggregator_rows.get(row["phase"]), execution.phases[row["phase"]], name_of)
        )
    return Panel(
        table,
        title=Text.assemble(f"{execution.name}  ", (f"{execution.id[:10]}…", "dim")),
        title_align="left",
        width=WIDTH,
    )


def _phase_cells(
    row: StatusRow, phase: StatusRow | None, definition: Phase[Any], name_of: Callable[[str], str]
) -> tuple[RenderableType, ...]:
    mark, colour = MARKS.get(row["status"], FAILED)
    prefix = Text(mark, style=colour), Text(row["name"], style="" if phase else "dim")
    if row["status"] == "SKIPPED":
        return *prefix, Text("not needed", style="dim")
    if phase is None:
        return prefix
    if row["status"] == "PENDING":
        return *prefix, Text(describe_progress(phase), style="dim")
    dissenters = ", ".join(map(name_of, _outvoted_operators(phase)))
    dissent = Text(f"but {dissenters}" if dissenters else "", style="red")
    return *prefix, _result_cell(row, phase, definition), *_stake_cells(phase), dissent


def _result_cell(row: StatusRow, phase: StatusRow, definition: Phase[Any]) -> Text:
    ticks = phase.get("ticks")
    if ticks is None:
        text = row["result text"] if row.get("calls") else _format_value(row["result"], definition)
        return Text(text, style="bold")
    if definition.value_type is ACTION:
        return _action_cell(ticks["known"])
    values = {
        tick_row["tick"]: None if tick_row["missed"] else _decode_int(tick_row["value"])
        for tick_row in ticks["known"]
    }
    shown = [values[tick] for tick in sorted(values)[-SHOWN_TICKS:]]
    values_present = [value for value in shown if value is not None]
    if not values_present:
        return Text("")
    line = "".join(
        MISSED_TICK_MARK
        if value is None
        else _sparkline_level(value, min(values_present), max(values_present))
        for value in shown
    )
    return Text.assemble((line, "cyan"), (f" {values_present[-1]:,}", "bold"))


def _action_cell(known: Sequence[StatusRow]) -> Text:
    """Return a mark for each check of a `watch`. An action's value is empty if the check found nothing to do."""
    shown = sorted(known, key=lambda row: row["tick"])[-SHOWN_TICKS:]
    low = SPARKLINE_LEVELS[0]
    high = SPARKLINE_LEVELS[-1]
    line = "".join(
        MISSED_TICK_MARK if row["missed"] else low if row["value"] == "0x" else high for row in shown
    )
    return Text.assemble(
        (line, "cyan"), (f" {line.count(high)} of {len(line)} checks found work" * bool(line), "bold")
    )


def _format_value(raw: str, definition: Phase[Any]) -> str:
    """Decode a hex-encoded result for display. Returns an empty string if there is no result yet."""
    value = definition.result_type.decode(bytes.fromhex(raw[2:])) if raw else ""
    return f"0x{value.hex()}" if isinstance(value, bytes) else str(value)


def _sparkline_level(value: int, low: int, high: int) -> str:
    return SPARKLINE_LEVELS[(value - low) * (len(SPARKLINE_LEVELS) - 1) // max(1, high - low)]


def _decode_int(raw: str) -> int:
    return int.from_bytes(bytes.fromhex(raw[2:]), "big", signed=True)


def _stake_cells(phase: StatusRow) -> tuple[RenderableType, ...]:
    total = int(phase["total_weights"][0])
    # The displayed value is that of the latest certified tick, while `digests` may already be about the next tick.
    certified = [tick for tick in (phase.get("ticks") or {}).get("known", ()) if not tick["missed"]]
    results = certified[-1:] or phase["digests"]
    share = max((int(result["signed_weights"][0]) for result in results), default=0) * 100 / total
    return ProgressBar(total=100, completed=share, width=BAR_WIDTH), Text(f"{share:.0f} % signed")


def _outvoted_operators(phase: StatusRow) -> list[str]:
    return [
        operator["operator"] for operator in phase["operators"] if operator["reason"] == Reason.OUTVOTED.code
    ]


def demo(
    template: Annotated[
        str, typer.Argument(help=f"One of {', '.join(templates())}.", autocompletion=complete_template_name)
    ] = "price-oracle",
) -> None:
    """Run an example service on a local network of five operators, one of them faulty.

    The example is the same project that `hourglass new --template` creates.
    """
    require_no_running_network()
    preload()
    run_local_network(_run_demo(template), SHUTDOWN_GRACE_S)


async def _run_demo(template: str) -> None:
    """Create the project in a temporary folder, run it on a local network, and shut everything down."""
    with TemporaryDirectory(prefix="hourglass-") as name:
        folder = Path(name)
        write_project(folder / template, template)
        project = LocalProject(folder / template, _print_indented)
        code = ast.parse((folder / template / "workflow.py").read_text("utf-8"))
        out.print(f"{ast.get_docstring(code)}\n", style="bold")
        # Import after the first output, because the import takes almost a second.
        from agent.performers.probe import find_missing_sandbox
        from hourglass.localnet.local_network import start_local

        if cause := await find_missing_sandbox():
            message = f"Warning: this system has no sandbox, so handlers run with your permissions. {cause}\n"
            err.print(message, style="yellow")
        async with (
            serve_example_prices(PRICES_CENTS, project.prices) as feed_url,
            start_local(
                _plan_with_faulty_operator(feed_url, folder / template, project.specs),
                lambda message: out.print(parse_markup(f"  [green]✓[/green] {escape(message)}")),
                project.prepare,
            ) as network,
        ):
            with link_network_file(network.network_file):
                await _run(project, network)
    out.print(
        parse_markup(
            f"\n[bold]Next:[/bold] hourglass new my-service --template {template}    creates your own copy"
        )
    )


def _plan_with_faulty_operator(feed_url: str, folder: Path, specs: tuple[str, ...]) -> "NetworkPlan":
    """Build the network plan of `hourglass dev`, with faulty handlers for the last operator."""
    (folder / "broken.py").write_text(FAULTY_WORKFLOW_SOURCE, "utf-8")
    plan = network_plan(feed_url, specs, len(WEIGHTS), {})
    broken = replace(plan.operators[-1], workflows=(f"{folder / 'broken.py'}:broken",))
    return replace(plan, operators=(*plan.operators[:-1], broken), pace=AGGREGATOR_TIMING)


async def _run(project: LocalProject, network: "LocalNetwork") -> None:
    from hourglass.chain.client import EvmChain
    from hourglass.cli.local.declared_schedules import start_declared_schedules
    from hourglass.cli.local.event_messages import EventPrinter

    config = load_network(network.network_file)
    workflow = load_workflow(project.specs[0])
    await start_declared_schedules(config, workflow, SCHEDULE_DEPOSIT_ETHER, project)
    out.print(parse_markup("  [green]✓[/green] the service is registered, and runs by itself\n"))
    async with EvmChain.connect(config.chain) as chain:
        display = ExecutionDisplay(EventLog(chain), config, workflow, project.call_names(network))
        printer = EventPrinter(
            config, [workflow.name], display.names, _print_indented, display.executions.append
        )
        with Live(console=out, auto_refresh=False, vertical_overflow="visible") as live:
            async with asyncio.TaskGroup() as group:
                events_task = group.create_task(printer.run())
                display_task = group.create_task(display.draw(live, network.operator_name))
                await project.run_story_hook("play", network)
                await printer.catch_up((await chain.head()).number)
                await display.wait_until_ended()
                events_task.cancel()
                display_task.cancel()
        outvoted = {
            network.operator_name(address)
            for progress in display.progress.values()
            for address in progress.outvoted_operators
        }
        for name in sorted(outvoted):
            message = "signed another value than the quorum; the phases completed without it."
            out.print(parse_markup(f"\n[red]{escape(name)}[/red] {message}"))
        # In a stream, a faulty operator signs the agreed value or nothing, so no signature shows its fault.
        if (definition := workflow.compile()).has_only_streams and not outvoted:
            message = "observed wrong values, which the stake-weighted median ignored."
            if any(map(sends_calls, definition.phases)):
                message = "computed another call than the quorum, which acted without it."
            out.print(parse_markup(f"\n[red]{escape(network.agents[-1].name)}[/red] {message}"))


@dataclass(slots=True)
class ExecutionDisplay:
    """A live terminal display of the demo's executions."""

    log: EventLog
    network: "NetworkConfig"
    workflow: "Workflow"
    names: "CallNames"
    executions: list[ExecutionId] = field(default_factory=list)
    progress: dict[ExecutionId, ExecutionProgress] = field(default_factory=dict)
    _ended: set[ExecutionId] = field(default_factory=set)

    async def draw(self, live: Live, name_of: Callable[[str], str]) -> None:
        """Update the display until cancelled."""
        while True:
            await self.log.read()
            for execution_id, state in self.log.executions().items():
                if execution_id in self.executions and execution_id not in self._ended:
                    await self._refresh(state)
            live.update(
                Group(*(progress_lines(progress, name_of) for progress in self.progress.values())),
                refresh=True,
            )
            await asyncio.sleep(REFRESH_S)

    async def wait_until_ended(self) -> None:
        """Wait up to `LINGER_S` for all executions to end. Some wait for events that never occur in the demo."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + LINGER_S
        while loop.time() < deadline and self._ended != set(self.executions):
            await asyncio.sleep(REFRESH_S)
        await asyncio.sleep(2 * REFRESH_S)

    async def _refresh(self, state: ExecutionState) -> None:
        # Imported late, so that the fork server starts loading the nodes before this process loads pydantic.
        from hourglass.cli.common.aggregator_reports import fetch_phase_reports

        execution = state.execution_id
        workflow = await self.log.workflow_of(state)
        events = self.log.for_executions({execution}).events
        rows = phase_rows(state, events, workflow.definition, self.log.now, authored=self.names)
        aggregator_rows = await asyncio.to_thread(fetch_phase_reports, self.network, execution)
        self.progress[execution] = ExecutionProgress(
            self.workflow.name, f"0x{execution.hex()}", rows, aggregator_rows, self.workflow.phases
        )
        if state.status is not ExecutionStatus.RUNNING:
            self._ended.add(execution)


def _print_indented(message: str) -> None:
    out.print(parse_markup(f"  {message}"))
