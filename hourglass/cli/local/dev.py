"""`hourglass dev`: runs a complete local network for development, follows its events and reloads changed code."""

import asyncio
import os
import pickle
import socket
import sys
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer
from typer._click.core import ParameterSource
from typer._click.globals import get_current_context

from hourglass.cli.common.arguments import duration_option, parse_assignments
from hourglass.cli.common.local_shutdown import run_local_network
from hourglass.cli.common.network import link_network_file, load_network, require_no_running_network
from hourglass.cli.common.screen import err, out, print_note
from hourglass.cli.local.code_changes import ReloadWatcher
from hourglass.cli.local.dev_output import (
    describe_timing,
    print_handler_output,
    print_handler_text,
    print_network_summary,
    print_with_time,
    warn,
)
from hourglass.cli.local.fork import FORK_URL, ForkOptions, choose_fork, open_fork, warn_about_placeholders
from hourglass.cli.local.lost_events import print_lost_events
from hourglass.cli.local.plan import (
    DEFAULT_WORKFLOW,
    SCHEDULE_DEPOSIT_ETHER,
    SHUTDOWN_GRACE_S,
    WEIGHTS,
    network_plan,
    operator_sets_of,
    parse_stakes,
    require_known_operator_sets,
    serve_example_prices,
)
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.conventions import MAX_OPERATORS
from hourglass.localnet.default_stakes import required_stake_of
from hourglass.localnet.node_processes import preload
from hourglass.project.contract_addresses import FORK_CHAIN
from hourglass.project.workflow_files import load_workflow
from hourglass.runtime.library_imports import import_aiohttp
from hourglass.settings.urls import INDEX_URL
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.streams.actions import ACTION

if TYPE_CHECKING:
    from hourglass.localnet.deployment import OperatorSetRef
    from hourglass.localnet.local_network import LocalNetwork, NetworkPlan
    from hourglass.operations.project.outlines import Outlines
    from hourglass.workflow.authoring.workflow import Workflow
    from hourglass.workflow.handler.permissions import Permissions

REHEARSAL_OPERATORS = 4
"""The fewest operators with equal stakes of which one may fail."""

T = TypeVar("T")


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
    rehearse: Annotated[
        bool,
        typer.Option(
            "--rehearse",
            help="Take the project through a real network's rules to its first effect: launch an AVS with fees, deploy "
            "the contracts, publish a release and run story.py. Exits with an error if the service cannot act. Has 4 "
            "operators by default, and at most 5.",
        ),
    ] = False,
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
    if rehearse:
        if get_current_context().get_parameter_source("operators") is ParameterSource.DEFAULT:
            operators = REHEARSAL_OPERATORS
        refusals = {
            "--workflow, because it publishes the whole project": workflow,
            "--no-sandbox, because operators confine every release": sandbox is False,
            "--stake, because its operators have equal stakes": stake,
            f"--fork-url or {FORK_URL}, because it launches an AVS on new chains": fork,
            "more than 5 --operators": operators > 5,
            "more than 2 ports in --streams-port": len(streams_ports) > 2,
        }
        if refused := next((text for text, is_given in refusals.items() if is_given), None):
            raise invalid_config_error(f"--rehearse does not work with {refused}. Omit one of them.")
        sandbox = True
    preload()
    # Import late, so that the checks above fail fast and the import overlaps with the network's startup.
    import_aiohttp()
    from hourglass.cli.common.missing_sandbox import waive_missing_sandbox
    from hourglass.cli.local.handler_access import parse_secrets, with_access, with_sandbox
    from hourglass.operations.project.outlines import Outlines
    from hourglass.operations.project.preflight import check_project
    from hourglass.operations.project.resolved import ResolvedProject
    from hourglass.operations.project.settings import DevConfig, find_project, load_project, require_project
    from hourglass.operations.releases.package_index import find_index

    served = tuple(
        str(Path(spec).resolve()) if ".py:" in spec or spec.endswith(".py") else spec
        for spec in workflow or ()
    )
    folder = require_project() if rehearse else find_project()
    project = None if folder is None else LocalProject(folder, print_with_time)
    if project is not None:
        served = served or project.specs
    if not served:
        warn(f"{Path.cwd()} has no project (hourglass.yaml), so an example workflow runs instead.")
        served = (DEFAULT_WORKFLOW,)
    given = parse_assignments(environment or ())
    stakes = parse_stakes(stake or (), operators)
    settings = DevConfig() if folder is None else load_project(folder).dev
    secrets = parse_secrets(secret or ())
    mocks = parse_assignments(mock or ())
    index = INDEX_URL.require(index, "--index") if index else find_index(folder)
    doubts: list[str] = []

    def preview() -> "tuple[tuple[OperatorSetRef, ...], list[Permissions], int, Outlines | None, list[str]]":
        loaded = [load_workflow(spec) for spec in served]
        doubts.extend(text for each in loaded for text in each._doubts)
        required = 0
        outlines = None
        if folder is not None:
            resolved = ResolvedProject.offline(folder, Outlines(folder, reuses_imports=True))
            resolved, config = replace(resolved, is_local=True), resolved.config
            resolved.deployable_policies(lambda _: None)  # loads their outlines
            entries = *config.contracts, *(() if fork else config.stand_ins)
            check_project(resolved, config.all_contracts, entries, doubts.append)
            if chains > 1 and (section := config.destination_contracts):
                check_project(resolved, section, section, lambda _: None)
            required = required_stake_of(loaded, config)
            outlines = replace(resolved.outlines, reuses_imports=False)
        return operator_sets_of(served), [each.permissions for each in loaded], required, outlines, doubts

    # A project's addresses are not final yet, and a module that this process imported would keep its placeholders.
    try:
        sets, declared, required, outlines, doubts = call_in_child(preview) if folder else preview()
    finally:
        for text in doubts:
            warn(text)
    project = project and replace(project, outlines=outlines)

    async def plan(feed_url: str) -> "NetworkPlan":
        resolved_plan = network_plan(feed_url, served, operators, given, stakes, sets, required)
        require_known_operator_sets(resolved_plan, ecdsa_sets or (), stakes)
        resolved_plan = with_access(resolved_plan, declared, settings, secrets, mocks)
        for name in sorted(
            {name for permissions in declared for name in permissions.secrets} - secrets.keys()
        ):
            problem = f"Operators lack the secret {name}: pass --secret {name}=VALUE."
            if rehearse:  # they would never be ready for the release
                raise invalid_config_error(problem)
            warn(problem)
        if settings.sandbox if sandbox is None else sandbox:
            resolved_plan = await with_sandbox(resolved_plan, folder, warn)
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

    if rehearse and project is not None:
        from hourglass.cli.local.rehearsal_run import run_rehearsal

        running = run_rehearsal(plan, project, required)
    else:
        running = run_dev_network(plan, served, project, fork)
    run_local_network(running, SHUTDOWN_GRACE_S)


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


async def run_dev_network(
    plan: "Callable[[str], Awaitable[NetworkPlan]]",
    served: tuple[str, ...],
    project: LocalProject | None,
    fork: ForkOptions | None,
) -> None:
    """Start the network that `plan` returns for the example prices' URL, and report on it until cancelled."""
    from hourglass.localnet.local_network import start_local
    from hourglass.localnet.server_exits import supervise

    folder, prices = (None, None) if project is None else (project.folder, project.prices)
    async with serve_example_prices(prices=prices) as feed_url, open_fork(fork, folder, warn) as upstream:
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
            supervise(
                network.chains,
                network.nats,
                [node.process for node in (*network.aggregators, *network.agents)],
                warn,
            ),
        ):
            with link_network_file(network.network_file):
                logs = {
                    node.name: (node.process.log, node.process.log.stat().st_size) for node in network.agents
                }
                aggregator_log = network.aggregators[0].process.log
                # After the ready line, the user may be saving a file, so read the workflows before it.
                workflows = {spec: load_workflow(spec) for spec in served}
                if upstream is not None:
                    warn_about_placeholders(upstream.chain_id, warn)
                # An event starts nothing before its schedule exists, so create the schedules before the ready line.
                schedules, descriptions = await _create_schedules(network, workflows, project)
                deposit = None if resolved_plan.fees and schedules else SCHEDULE_DEPOSIT_ETHER
                changes = ReloadWatcher(network, workflows, schedules, deposit)
                print_network_summary(network, workflows, resolved_plan.sandbox is not None)
                for description in descriptions:
                    out.print(f"\n{description}")
                async with asyncio.TaskGroup() as group:
                    group.create_task(_print_workflow_events(network, workflows, project))
                    group.create_task(print_handler_output(logs, print_handler_text))
                    group.create_task(print_lost_events(aggregator_log, print_with_time))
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
            is_keeper = any(phase.value_type is ACTION for phase in workflow.phases)
            verb = "keeps checking, and restarts" if is_keeper else "runs"
            for schedule in await start_declared_schedules(
                load_network(network.network_file), workflow, SCHEDULE_DEPOSIT_ETHER, project
            ):
                schedules[spec].add(schedule["schedule"])
                descriptions.append(
                    f"{workflow.name} {verb} {describe_timing(schedule['every'])}, by schedule {schedule['schedule']}."
                )
        elif project is not None and project.has_feeds_for(workflow):
            async with open_silent_payer(load_network(network.network_file)) as payer:
                await project.register(payer, workflow)
    if project is not None and set(project.specs) <= workflows.keys():
        for name in project.missing_feeds():
            warn(f"The feed {name} is not deployed: check its `chains`, and the `workflow` of its policy.")
    return schedules, descriptions


async def _print_workflow_events(
    network: "LocalNetwork", workflows: Mapping[str, "Workflow"], project: LocalProject | None
) -> None:
    """Print deliveries, actions and failures of executions while the network runs."""
    from hourglass.cli.local.event_messages import EventPrinter
    from hourglass.operations.project.call_names import CallNames

    known = CallNames.of_loaded() if project is None else project.call_names(network)
    names = [workflow.name for workflow in workflows.values()]
    await EventPrinter(load_network(network.network_file), names, known, print_with_time).run()


def call_in_child(function: Callable[[], T]) -> T:
    """Return the result of calling the function in a forked process. Call this before starting threads.

    If the child fails, the function runs in this process, so that its exception reaches the caller unchanged.

    `hourglass dev` plans its network before it deploys the project's contracts, and needs the workflows again with the
    deployed addresses. A second execution in one process would repeat side effects, such as registering a metric.
    """
    sys.stdout.flush()
    read_end, write_end = os.pipe()
    if (child := os.fork()) == 0:
        try:
            # The parent shows the output of its own import.
            silent = os.open(os.devnull, os.O_WRONLY)
            os.dup2(silent, 1)
            os.dup2(silent, 2)
            with os.fdopen(write_end, "wb") as pipe:
                pickle.dump(function(), pipe)
        finally:
            os._exit(0)
    os.close(write_end)
    try:
        with os.fdopen(read_end, "rb") as pipe:
            result: T = pickle.load(pipe)
    except (EOFError, pickle.UnpicklingError):
        return function()
    finally:
        os.waitpid(child, 0)
    return result
