"""Prints the summary and the messages of `hourglass dev`."""

from collections.abc import Mapping
from datetime import datetime
from shlex import quote
from typing import TYPE_CHECKING, assert_never

from hourglass.cli.common.screen import err, out, parse_markup
from hourglass.cli.local.payload_use import reads_payload
from hourglass.cli.local.plan import DEFAULT_WORKFLOW
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind

if TYPE_CHECKING:
    from hourglass.extensions.schedules.contracts.port import ScheduleOverview
    from hourglass.localnet.local_network import LocalNetwork
    from hourglass.workflow.authoring.workflow import Workflow

EXAMPLE_NOTE = (
    "This network serves only Hourglass's example workflow, as it does in any folder without a project. To run your "
    "own, create a project with `hourglass new NAME` and run `hourglass dev` in its folder, or pass --workflow FILE.py."
)
RELOAD_NOTE = (
    "Until you publish a release, the operators load each saved change to a workflow. A line here says when."
)


def print_with_time(message: str) -> None:
    """Print a message with Rich markup after the time of day."""
    out.print(parse_markup(f"[dim]{datetime.now():%H:%M:%S}[/dim]  {message}"), soft_wrap=True)


def print_handler_text(text: str) -> None:
    """Print a handler's output literally, after the time of day."""
    out.print(f"{datetime.now():%H:%M:%S}  {text}", soft_wrap=True)


def warn(message: str) -> None:
    """Print a warning on standard error."""
    err.print(message, style="yellow")


def describe_timing(overview: ScheduleOverview) -> str:
    """Describe in words when a schedule runs. The overview must have been read from the chain."""
    match overview.kind:
        case ScheduleKind.TIMED:
            assert overview.usage is not None
            assert overview.usage.timing is not None
            return _describe_timer(overview.usage.timing)
        case ScheduleKind.EVENT:
            return f"with each {overview.starts}"
        case _:
            assert_never(overview.kind)


def _describe_timer(timing: Schedule) -> str:
    from hourglass.records.verdict_text import format_duration

    if timing.cron is not None:
        return f"at '{timing.cron}' (UTC)"
    return f"every {format_duration(timing.interval_s)}"


def print_network_summary(
    network: LocalNetwork, workflows: Mapping[str, Workflow], is_confined: bool
) -> None:
    """Print the ready line, the network's addresses, and the commands to try."""
    running = "[bold green]The local network is running.[/bold green]"
    out.print(parse_markup(f"{running} Press Ctrl-C to stop it and remove its files.\n"))
    out.print(f"  chain            {network.anvil.rpc_url} (id {network.anvil.chain_id})")
    if network.upstream is not None:
        out.print(f"  fork of          chain {network.upstream.chain_id} at block {network.upstream.block}")
    out.print(f"  bus              {network.nats.url}")
    out.print(f"  state machine    {network.deployment.state_machine}")
    out.print(f"  operator table   {network.deployment.operator_table}")
    out.print(f"  deliveries       {network.deployment.deliveries}")
    out.print(f"  creator          {network.deployment.admin.address}")
    out.print(f"  guard            {network.deployment.guard}")
    if network.deployment.fee_vault is not None:
        out.print(f"  fee vault        {network.deployment.fee_vault}")
    if network.second is not None:
        second_chain = network.second.anvil
        out.print(f"  second chain     {second_chain.rpc_url} (id {second_chain.chain_id})")
    for other in network.read_chains:
        out.print(f"  declared chain   {other.rpc_url} (id {other.chain_id})")
    out.print(f"  console          {network.api_url}/console/")
    out.print(f"  status API       {network.api_url}/status")
    out.print(f"  network file     {network.network_file}")
    out.print(f"  settings, logs   {network.folder}, a folder for each node")
    out.print(f"  handlers         {'confined, as in a release' if is_confined else 'not confined'}")
    for node in network.agents:
        out.print(f"  {node.name:16} {node.account.address}")
    out.print("\nIn another terminal, from this folder:")
    manual_workflows = {
        spec: workflow.name for spec, workflow in workflows.items() if not workflow.runs_by_itself
    }
    if len(manual_workflows) < len(workflows):
        out.print("  hourglass status\n  hourglass schedule list")
    for spec in manual_workflows:
        out.print(f"  hourglass workflow register {quote(spec)}", soft_wrap=True)
    for command in sorted({execute_command(spec, workflows[spec]) for spec in manual_workflows}):
        out.print(f"  {command}", soft_wrap=True)
    settings = network.folder / network.agents[0].name / "config.yaml"
    out.print(f"  hourglass doctor --config {settings}", soft_wrap=True)
    out.print(f"\n{EXAMPLE_NOTE if DEFAULT_WORKFLOW in workflows else RELOAD_NOTE}", soft_wrap=True)


def execute_command(spec: str, workflow: Workflow) -> str:
    """Return the command that executes a workflow.

    It has `--input` only if the workflow reads its payload, and `--no-wait` if a stream keeps the execution running.
    """
    command = f"hourglass workflow execute {quote(workflow.name)}"
    if any(phase.is_stream for phase in workflow.compile().phases):
        command += " --no-wait"
    if not reads_payload(workflow):
        return command
    return f"{command} --input {'ETH/USD' if spec == DEFAULT_WORKFLOW else 'PAYLOAD'}"
