"""`hourglass dev`: runs a complete local network for development, follows its events and reloads changed code."""

import socket
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer
from typer._click.core import ParameterSource
from typer._click.globals import get_current_context

from hourglass.cli.common.arguments import duration_option, parse_assignments
from hourglass.cli.common.local_shutdown import run_local_network
from hourglass.cli.common.network_link import require_no_running_network
from hourglass.cli.local.dev_output import (
    print_with_time,
    warn,
)
from hourglass.cli.local.dev_run import run_dev_network
from hourglass.cli.local.fork import FORK_URL, ForkOptions, choose_fork
from hourglass.cli.local.plan import (
    DEFAULT_WORKFLOW,
    SHUTDOWN_GRACE_S,
    WEIGHTS,
    parse_stakes,
)
from hourglass.cli.local.project import LocalProject
from hourglass.localnet.conventions import MAX_OPERATORS
from hourglass.localnet.forked_nodes import preload
from hourglass.runtime.library_imports import import_aiohttp
from hourglass.settings.urls import INDEX_URL
from hourglass.settings.usage_errors import invalid_config_error

REHEARSAL_OPERATORS = 4
"""The fewest operators with equal stakes of which one may fail."""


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
    _require_free_port("--chain-port", chain_port)
    _require_free_port("--bus-port", bus_port)
    for port in streams_ports:
        _require_free_port("--streams-port", port)
    fork = choose_fork(fork_url, fork_block)
    if rehearse:
        if get_current_context().get_parameter_source("operators") is ParameterSource.DEFAULT:
            operators = REHEARSAL_OPERATORS
        _require_rehearsable(workflow, sandbox, stake, fork, operators, streams_ports)
        sandbox = True
    preload()
    # Import late, so that the checks above fail fast and the import overlaps with the network's startup.
    import_aiohttp()
    from hourglass.cli.local.dev_plan import DevPlanner
    from hourglass.cli.local.handler_access import parse_secrets
    from hourglass.cli.local.preview import preview_workflows
    from hourglass.operations.project.settings import DevConfig, find_project, load_project, require_project
    from hourglass.operations.releases.package_index import find_index

    folder = require_project() if rehearse else find_project()
    project = None if folder is None else LocalProject(folder, print_with_time)
    served = _choose_workflows(workflow or (), project)
    planner = DevPlanner(
        served=served,
        folder=folder,
        operators=operators,
        environment=parse_assignments(environment or ()),
        stakes=parse_stakes(stake or (), operators),
        settings=DevConfig() if folder is None else load_project(folder).dev,
        secrets=parse_secrets(secret or ()),
        mocks=parse_assignments(mock or ()),
        index=INDEX_URL.require(index, "--index") if index else find_index(folder),
        # Last, so that a mistyped option is reported before the workflows are loaded.
        preview=preview_workflows(served, folder, is_fork=fork is not None, has_destination=chains > 1),
        sandbox=sandbox,
        is_rehearsal=rehearse,
        ecdsa_sets=tuple(ecdsa_sets or ()),
        chain_port=chain_port,
        bus_port=bus_port,
        streams_ports=streams_ports,
        block_s=block_time,
        chains=chains,
        fees=fees,
        collector=collector,
    )
    if project is not None:
        project = replace(project, outlines=planner.preview.outlines)
    if rehearse and project is not None:
        from hourglass.cli.local.rehearsal_run import run_rehearsal

        running = run_rehearsal(planner.plan, project, planner.preview.required_stake)
    else:
        running = run_dev_network(planner.plan, served, project, fork)
    run_local_network(running, SHUTDOWN_GRACE_S)


def _require_rehearsable(
    workflow: Sequence[str] | None,
    sandbox: bool | None,
    stake: Sequence[str] | None,
    fork: ForkOptions | None,
    operators: int,
    streams_ports: Sequence[int],
) -> None:
    """Raise ConfigError for the first option that conflicts with `--rehearse`."""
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


def _choose_workflows(given: Sequence[str], project: LocalProject | None) -> tuple[str, ...]:
    """Return the workflows of `--workflow` with absolute paths, or else the project's, or else the example."""
    if given:
        return tuple(
            str(Path(spec).resolve()) if ".py:" in spec or spec.endswith(".py") else spec for spec in given
        )
    if project is not None and project.specs:
        return project.specs
    warn(f"{Path.cwd()} has no project (hourglass.yaml), so an example workflow runs instead.")
    return (DEFAULT_WORKFLOW,)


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
