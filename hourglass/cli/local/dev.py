"""`hourglass dev`: runs a complete local network for development."""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from datetime import datetime
from itertools import cycle, islice
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.common.arguments import parse_assignments
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.network import DEFAULT_NETWORK_FILE, load_network
from hourglass.cli.common.screen import err, out, parse_markup, print_note
from hourglass.cli.common.signals import run_until_signal
from hourglass.cli.local.code_changes import ReloadWatcher
from hourglass.cli.local.fork import FORK_URL, ForkOptions, choose_fork, open_fork, warn_about_placeholders
from hourglass.cli.local.handler_output import print_handler_output
from hourglass.cli.local.payload_use import reads_payload
from hourglass.cli.local.preview import call_in_child
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.forked_nodes import preload
from hourglass.project.contract_addresses import FORK_CHAIN
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error

if TYPE_CHECKING:
    from hourglass.localnet.deployment import OperatorSetRef
    from hourglass.localnet.local_network import LocalNetwork, NetworkPlan
    from hourglass.operations.project.outlines import Outlines
    from hourglass.operations.project.settings import ProjectConfig
    from hourglass.workflow.authoring.workflow import Workflow
    from hourglass.workflow.handler.permissions import Permissions

WEIGHTS = (400, 250, 150, 120, 80)
"""The operators' stake weights. The first three hold 80 %. The last operator, which is faulty in the demo, holds 8 %.
Larger networks repeat the weights.
"""
MAX_OPERATORS = 25
"""Maximum number of operators on a local network. Each runs two processes, so more would overload a laptop."""
SHUTDOWN_GRACE_S = 10.0
"""The time that a local network's nodes are given to shut down."""
FEED_SEED = 7
SCHEDULE_DEPOSIT_ETHER = "10"
"""The deposit of each schedule on a local network in ether, or the creator's balance if the network has fees."""
EXAMPLES = Path(__file__).parents[2] / "examples"
DEFAULT_WORKFLOW = f"{EXAMPLES}/price_agreement/workflow.py:oracle"


def dev(
    workflow: Annotated[
        list[str] | None,
        typer.Option(
            "--workflow",
            "-w",
            help="The workflow to serve, as FILE.py:NAME. Repeatable. Default: the project's workflows, or "
            "an example workflow outside a project.",
        ),
    ] = None,
    operators: Annotated[int, typer.Option(min=1, max=MAX_OPERATORS, help="The number of operators.")] = len(
        WEIGHTS
    ),
    chain_port: Annotated[
        int | None, typer.Option(help="The port of the local chain (anvil). Default: a free port.")
    ] = None,
    bus_port: Annotated[
        int | None, typer.Option(help="The port of the message bus (NATS). Default: a free port.")
    ] = None,
    streams_port: Annotated[
        list[int] | None,
        typer.Option(
            min=1,
            help="A port on which web pages can read the streams. Repeat it to run an aggregator for each port. "
            "Default: no such port.",
        ),
    ] = None,
    block_time: Annotated[
        float | None,
        duration_option(
            min=0.1,
            max=60,
            help="The block time in seconds, such as 12 for Ethereum or 0.2 for Base. Default: mine a "
            "block immediately for each transaction.",
        ),
    ] = None,
    environment: Annotated[
        list[str] | None,
        typer.Option(
            "--environment",
            "-e",
            help="An environment variable for the handlers, as NAME=VALUE. {name} is replaced by the "
            "operator's name. Repeatable.",
        ),
    ] = None,
    secret: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME[=VALUE]",
            help="A secret for `ctx.secret`. Without a value, it is read from the environment variable NAME. "
            "Repeatable.",
        ),
    ] = None,
    mock: Annotated[
        list[str] | None,
        typer.Option(
            metavar="HOST=URL",
            help="Send the `ctx.http` requests for a host to a local server, such as "
            "api.example.com=http://127.0.0.1:8080. {name} is replaced by the operator's name. Repeatable.",
        ),
    ] = None,
    sandbox: Annotated[
        bool | None,
        typer.Option(
            "--sandbox/--no-sandbox",
            help="Confine the handlers as operators confine a release. Default: `dev.sandbox` in hourglass.yaml.",
        ),
    ] = None,
    index: Annotated[
        str | None,
        typer.Option(
            metavar="URL",
            envvar="PIP_INDEX_URL",
            help="The package index or folder of wheels from which operators install a published release's "
            "dependencies. Default: the index that the project's packages were locked from.",
        ),
    ] = None,
    chains: Annotated[
        int,
        typer.Option(
            min=1,
            max=2,
            help="The number of chains. 2 adds a destination chain with the same operator tables, for "
            "cross-chain delivery.",
        ),
    ] = 1,
    ecdsa_sets: Annotated[
        list[int] | None,
        typer.Option(
            "--ecdsa-set",
            help="The ID of an operator set that signs with ECDSA instead of BN254 keys. Repeatable.",
        ),
    ] = None,
    stake: Annotated[
        list[str] | None,
        typer.Option(
            metavar="SET=STAKES",
            help="The stakes in one operator set, in operator order. For example, 2=0,100,100 excludes "
            "operator-1 from set 2. Repeatable.",
        ),
    ] = None,
    collector: Annotated[
        str | None,
        typer.Option(
            metavar="URL",
            help="The URL of an OTLP/HTTP trace collector, such as a local Jaeger at http://127.0.0.1:4318.",
        ),
    ] = None,
    fees: Annotated[
        bool,
        typer.Option(
            "--fees",
            help="Charge the default fees of an AVS, and gas at cost. The creator's balance pays for the scheduled "
            "workflows. It has the project's `funding`, or else 10 ether and the advised daily budget. See "
            "`hourglass fees show`.",
        ),
    ] = False,
    fork_url: Annotated[
        str | None,
        typer.Option(
            metavar="URL",
            envvar=FORK_URL,
            help="Fork the chain of this HTTP endpoint, with the chain ID 31339 and new accounts. The contracts that "
            "addresses.json lists for that chain replace their `stand_ins`. Nothing is sent to the endpoint's chain. "
            "If the URL has an API key, use the variable, because other users can read command lines.",
        ),
    ] = None,
    fork_block: Annotated[
        int | None, typer.Option(min=0, help="The number of the block to fork. Default: the latest block.")
    ] = None,
) -> None:
    """Run a local network until Ctrl-C: chain, message bus, contracts, operators and aggregator.

    Other commands run in this folder connect to the network automatically. In a project created by `hourglass new`, the
    command first deploys the project's contracts and feeds, and starts scheduled workflows immediately. The operators
    accept your releases without a delay, so you can try `hourglass release publish`.
    """
    require_no_running_network()
    streams_ports = tuple(dict.fromkeys(streams_port or ()))
    for option, port in (
        ("--chain-port", chain_port),
        ("--bus-port", bus_port),
        *(("--streams-port", port) for port in streams_ports),
    ):
        _require_free_port(option, port)
    fork = choose_fork(fork_url, fork_block)
    preload()
    # Import late, so that the checks above fail fast and the import overlaps with the network's startup.
    from hourglass.cli.common.missing_sandbox import waive_missing_sandbox
    from hourglass.cli.local.handler_access import parse_secrets, with_access, with_sandbox
    from hourglass.operations.project.dev_settings import DevConfig
    from hourglass.operations.project.outlines import Outlines
    from hourglass.operations.project.resolved import ResolvedProject
    from hourglass.operations.project.settings import find_project, load_project
    from hourglass.operations.releases.package_index import find_index

    served = tuple(
        str(Path(spec).resolve()) if ".py:" in spec or spec.endswith(".py") else spec
        for spec in workflow or ()
    )
    folder = find_project()
    project = None if folder is None else LocalProject(folder, _print_with_time)
    if project is not None:
        served = served or project.specs
    served = served or (DEFAULT_WORKFLOW,)
    given, stakes = parse_assignments(environment or ()), parse_stakes(stake or (), operators)
    settings = DevConfig() if folder is None else load_project(folder).dev
    secrets, mocks = parse_secrets(secret or ()), parse_assignments(mock or ())
    index = index or find_index(folder)

    def read_declarations() -> "tuple[tuple[OperatorSetRef, ...], list[Permissions], int, Outlines | None]":
        loaded = [load_workflow(spec) for spec in served]
        required, outlines = 0, None
        if folder is not None:
            resolved = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
            required = required_stake_of(loaded, resolved.config)
            outlines = replace(resolved.load_outlines(), reuses_imports=False)
        return operator_sets_of(served), [each.permissions for each in loaded], required, outlines

    # A project's addresses are not final yet, and a module that this process imported would keep its placeholders.
    sets, declared, required, outlines = (
        read_declarations() if folder is None else call_in_child(read_declarations)
    )
    project = project and replace(project, outlines=outlines)

    async def plan(feed_url: str) -> "NetworkPlan":
        resolved_plan = network_plan(feed_url, served, operators, given, stakes, sets, required)
        require_known_operator_sets(resolved_plan, ecdsa_sets or (), stakes)
        resolved_plan = with_access(resolved_plan, declared, settings, secrets, mocks)
        for name in sorted(
            {name for permissions in declared for name in permissions.secrets} - secrets.keys()
        ):
            _warn(f"Operators lack the secret {name}: pass --secret {name}=VALUE.")
        if settings.sandbox if sandbox is None else sandbox:
            resolved_plan = await with_sandbox(resolved_plan, folder, _warn)
        if resolved_plan.sandbox is None:
            await waive_missing_sandbox()
        accepting = (replace(operator, releases={"index": index}) for operator in resolved_plan.operators)
        resolved_plan = replace(resolved_plan, operators=tuple(accepting))
        resolved_plan = replace(
            resolved_plan,
            chain_port=chain_port,
            bus_port=bus_port,
            streams_ports=streams_ports,
            aggregators=max(1, len(streams_ports)),
            block_s=block_time,
            chains=chains,
            fees=fees,
        )
        return replace(resolved_plan, ecdsa_sets=tuple(ecdsa_sets or ()), collector=collector, reload=True)

    asyncio.run(run_until_signal(_run_dev_network(plan, served, project, fork), SHUTDOWN_GRACE_S))


async def _run_dev_network(
    plan: "Callable[[str], Awaitable[NetworkPlan]]",
    served: tuple[str, ...],
    project: LocalProject | None,
    fork: ForkOptions | None,
) -> None:
    from hourglass.localnet.local_network import start_local
    from hourglass.localnet.server_exits import supervise

    folder = None if project is None else project.folder
    async with serve_example_prices() as feed_url, open_fork(fork, folder, _warn) as upstream:
        resolved_plan = await plan(feed_url)
        if upstream is not None:
            resolved_plan = replace(resolved_plan, upstream=upstream, chain_id=FORK_CHAIN)
        print_note("Starting a local network …")
        async with (
            start_local(
                resolved_plan,
                lambda message: err.print(f"  {message}", style="dim"),
                None if project is None else project.prepare,
            ) as network,
            supervise(network, _warn),
        ):
            with link_network_file(network.network_file):
                logs = {
                    node.name: (node.process.log, node.process.log.stat().st_size) for node in network.agents
                }
                # After the ready line, the user may be saving a file, so read the workflows before it.
                workflows = {spec: load_workflow(spec) for spec in served}
                if upstream is not None:
                    warn_about_placeholders(upstream.chain_id, _warn)
                # An event starts nothing before its schedule exists, so create the schedules before the ready line.
                schedules, descriptions = await _create_schedules(network, workflows, project)
                deposit = None if resolved_plan.fees and schedules else SCHEDULE_DEPOSIT_ETHER
                changes = ReloadWatcher(network, workflows, schedules, deposit)
                _print_network_summary(network, workflows, resolved_plan.sandbox is not None)
                for description in descriptions:
                    out.print(f"\n{description}")
                async with asyncio.TaskGroup() as group:
                    group.create_task(_print_workflow_events(network, workflows, project))
                    group.create_task(print_handler_output(logs, _print_handler_text))
                    group.create_task(changes.watch())
                    if project is not None:
                        group.create_task(project.watch_contracts(network))
                        # The story waits for the project's workflows, and times out if none of them is served.
                        if _files(served) & _files(project.specs):
                            group.create_task(project.try_run_story_script(network))


def _files(specs: Iterable[str]) -> set[str]:
    return {spec.partition(":")[0] for spec in specs}


async def _create_schedules(
    network: "LocalNetwork", workflows: Mapping[str, "Workflow"], project: LocalProject | None
) -> tuple[dict[str, set[str]], list[str]]:
    """Create the schedules that the workflow files define, and the feeds that the project declares for them.

    Returns the schedules' addresses by workflow, and a sentence for the user about each schedule.
    """
    from hourglass.cli.common.sending import open_silent_payer
    from hourglass.cli.local.declared_schedules import start_declared_schedules

    schedules: dict[str, set[str]] = {}
    descriptions = []
    for spec, workflow in workflows.items():
        if workflow.runs_by_itself:
            schedules[spec] = set()
            for schedule in await start_declared_schedules(
                load_network(network.network_file), workflow, SCHEDULE_DEPOSIT_ETHER, project
            ):
                schedules[spec].add(schedule["schedule"])
                descriptions.append(
                    f"{workflow.name} runs {_describe_timing(schedule['every'])}, by schedule {schedule['schedule']}."
                )
        elif project is not None and project.has_feeds_for(workflow):
            async with open_silent_payer(load_network(network.network_file)) as payer:
                await project.register(payer, workflow)
    if project is not None and set(project.specs) <= workflows.keys():
        for name in project.missing_feeds():
            _warn(f"The feed {name} is not deployed: check its `chains`, and the `workflow` of its policy.")
    return schedules, descriptions


def _describe_timing(every: str) -> str:
    """Describe in words when a schedule runs. `every` comes from the `every` column of `hourglass schedule list`."""
    from hourglass.records.verdict_text import format_duration
    from hourglass.workflow.schedules.terms import parse_uint32_seconds

    if every.startswith(("event of ", "result of ")):
        return f"with each {every}"
    return (
        f"at '{every}' (UTC)"
        if " " in every
        else f"every {format_duration(parse_uint32_seconds(every, every))}"
    )


async def _print_workflow_events(
    network: "LocalNetwork", workflows: Mapping[str, "Workflow"], project: LocalProject | None
) -> None:
    """Print deliveries, actions and failures of executions while the network runs."""
    from hourglass.cli.local.event_messages import print_events
    from hourglass.operations.project.call_names import CallNames

    known = CallNames.of_loaded() if project is None else project.call_names(network)
    names = [workflow.name for workflow in workflows.values()]
    await print_events(load_network(network.network_file), names, known, _print_with_time)


def _print_with_time(message: str) -> None:
    out.print(parse_markup(f"[dim]{datetime.now():%H:%M:%S}[/dim]  {message}"), soft_wrap=True)


def _print_handler_text(text: str) -> None:
    out.print(
        f"{datetime.now():%H:%M:%S}  {text}", markup=False, emoji=False, highlight=False, soft_wrap=True
    )


def _warn(message: str) -> None:
    err.print(message, style="yellow")


def _print_network_summary(
    network: "LocalNetwork", workflows: Mapping[str, "Workflow"], is_confined: bool
) -> None:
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
    out.print(
        "\nWhen you save a change to a workflow's file, the operators run it at once, until you publish a release."
    )


def execute_command(spec: str, workflow: "Workflow") -> str:
    """Return the command that executes a workflow.

    It has `--input` only if the workflow reads its payload, and `--no-wait` if a stream keeps the execution running.
    """
    command = f"hourglass workflow execute {quote(workflow.name)}"
    if any(phase.is_stream for phase in workflow.compile().phases):
        command += " --no-wait"
    if not reads_payload(workflow):
        return command
    return f"{command} --input {'ETH/USD' if spec == DEFAULT_WORKFLOW else 'PAYLOAD'}"


def network_plan(
    feed_url: str,
    workflows: tuple[str, ...],
    operators: int,
    environment: Mapping[str, str],
    stakes: "Mapping[OperatorSetRef, Sequence[int]] | None" = None,
    sets: "tuple[OperatorSetRef, ...] | None" = None,
    required_stake: int = 0,
) -> "NetworkPlan":
    """Build a network plan in which the operators have unequal stakes and each reads its own price feed.

    An operator has the same stake in every operator set, unless `stakes` overrides the stakes of that set. The
    default stakes are scaled up to meet `required_stake`.
    """
    from hourglass.localnet.default_stakes import scale_stakes
    from hourglass.localnet.handler_access import HandlerAccess
    from hourglass.localnet.local_network import NetworkPlan, OperatorPlan
    from hourglass.testing.price_feed import PRICE_HOSTS

    sets = operator_sets_of(workflows) if sets is None else sets
    plans, default_stakes = [], scale_stakes(tuple(islice(cycle(WEIGHTS), operators)), required_stake)
    for number in range(operators):
        name = f"operator-{number + 1}"
        custom_environment = {key: value.replace("{name}", name) for key, value in environment.items()}
        handler_environment = {"PRICE_FEED_URL": f"{feed_url}/{name}"} | custom_environment
        weights = {set_name: (stakes or {}).get(set_name, default_stakes)[number] for set_name in sets}
        access = HandlerAccess(mock_hosts=dict.fromkeys(PRICE_HOSTS, f"{feed_url}/{name}"))
        plans.append(OperatorPlan(name, weights, workflows, handler_environment, access=access))
    return NetworkPlan(tuple(plans), operator_sets=sets)


def required_stake_of(workflows: Iterable["Workflow"], project: "ProjectConfig") -> int:
    """Return the greatest stake that a phase, a policy or a feed requires of an operator set."""
    stakes = [phase.settings.required_stake for workflow in workflows for phase in workflow.phases]
    stakes += [policy.min_stake or 0 for policy in project.policies.values()]
    return max((*stakes, *(feed.min_stake or 0 for feed in project.feeds.values())), default=0)


def require_known_operator_sets(
    plan: "NetworkPlan", ecdsa_sets: "Iterable[OperatorSetRef]", stakes: "Iterable[OperatorSetRef]"
) -> None:
    """Raise ConfigError(UNKNOWN_NAME) if an option refers to an operator set that no workflow uses."""
    for option, set_names in (("--ecdsa-set", ecdsa_sets), ("--stake", stakes)):
        if unknown := [set_name for set_name in set_names if set_name not in plan.operator_sets]:
            raise unknown_name_error(f"{option} {unknown[0]}: no phase of these workflows uses that set.")


def parse_stakes(options: Iterable[str], operators: int) -> "dict[OperatorSetRef, tuple[int, ...]]":
    """Parse the `--stake` options into stakes by operator set. Raises ConfigError."""
    stakes_by_set: dict[OperatorSetRef, tuple[int, ...]] = {}
    for option in options:
        set_id, _, stake_list = option.partition("=")
        numbers = stake_list.split(",")
        if not all(text.isascii() and text.isdecimal() for text in (set_id, *numbers)):
            raise invalid_config_error(f"--stake {option}: expected SET=STAKES, such as 2=0,100,100.")
        stakes = tuple(map(int, numbers))
        if len(stakes) != operators or not any(stakes):
            raise invalid_config_error(
                f"--stake {option}: name a stake for each of the {operators} operators, at least one of them above "
                "zero."
            )
        stakes_by_set[int(set_id)] = stakes
    return stakes_by_set


def operator_sets_of(workflows: Iterable[str]) -> "tuple[OperatorSetRef, ...]":
    """Return all operator sets that these workflows use."""
    from hourglass.workflow.identifiers import OperatorSetId

    set_names = {
        OperatorSetId(phase.options.avs, phase.operator_set_id)
        if phase.options.avs
        else phase.operator_set_id
        for spec in workflows
        for phase in load_workflow(spec).compile().phases
    }
    return tuple(sorted(set_names, key=str))


@asynccontextmanager
async def serve_example_prices(series: Sequence[int] | None = None) -> AsyncIterator[str]:
    """Serve a replayed price series, in cents, for the example workflows. Yields the server's URL."""
    from hourglass.testing.price_feed import SERIES_CENTS, serve_prices

    async with serve_prices(FEED_SEED, series or SERIES_CENTS) as url:
        yield url


def require_no_running_network() -> None:
    """Raise ConfigError(INVALID_CONFIG) if a local network is already running from this folder."""
    pointer = Path.cwd() / DEFAULT_NETWORK_FILE
    if pointer.exists():
        raise invalid_config_error(
            f"{pointer} exists: another local network runs from this folder. Stop it, or use another folder. If it "
            "was killed, delete the file."
        )


def _require_free_port(option: str, port: int | None) -> None:
    if port is None:
        return
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except (OSError, OverflowError) as error:
            raise invalid_config_error(
                f"{option} {port} is not available: {error}. Choose another port, or omit the option to use a free "
                "one."
            ) from error


@contextmanager
def link_network_file(network_file: Path) -> Iterator[None]:
    """Symlink the network file into the current folder while the network runs, so that other commands find it."""
    pointer = Path.cwd() / DEFAULT_NETWORK_FILE
    pointer.parent.mkdir(exist_ok=True)
    if pointer.is_symlink() and not pointer.exists():
        pointer.unlink()
    try:
        pointer.symlink_to(network_file)
    except FileExistsError:
        require_no_running_network()
        raise
    try:
        yield
    finally:
        pointer.unlink(missing_ok=True)
        if not any(pointer.parent.iterdir()):
            pointer.parent.rmdir()
