"""`hourglass demo`: runs a project template on a local network of five operators, one of them faulty."""

import ast
import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Annotated

import typer
from rich.console import Group
from rich.live import Live
from rich.markup import escape

from hourglass.cli.common.local_shutdown import run_local_network
from hourglass.cli.common.network import load_network
from hourglass.cli.common.network_link import link_network_file, require_no_running_network
from hourglass.cli.common.screen import err, out, parse_markup
from hourglass.cli.local.demo_progress import ExecutionProgress, progress_lines
from hourglass.cli.local.plan import (
    SCHEDULE_DEPOSIT_ETHER,
    SHUTDOWN_GRACE_S,
    WEIGHTS,
    network_plan,
    serve_example_prices,
)
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.forked_nodes import preload
from hourglass.operations.project.templates import complete_template_name, templates, write_project
from hourglass.project.workflow_files import load_workflow
from hourglass.records.event_log import EventLog
from hourglass.records.phase_rows import phase_rows
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId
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


def _plan_with_faulty_operator(feed_url: str, folder: Path, specs: tuple[str, ...]) -> NetworkPlan:
    """Build the network plan of `hourglass dev`, with faulty handlers for the last operator."""
    (folder / "broken.py").write_text(FAULTY_WORKFLOW_SOURCE, "utf-8")
    plan = network_plan(feed_url, specs, len(WEIGHTS), {})
    broken = replace(plan.operators[-1], workflows=(f"{folder / 'broken.py'}:broken",))
    return replace(plan, operators=(*plan.operators[:-1], broken), pace=AGGREGATOR_TIMING)


async def _run(project: LocalProject, network: LocalNetwork) -> None:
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
    network: NetworkConfig
    workflow: Workflow
    names: CallNames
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
