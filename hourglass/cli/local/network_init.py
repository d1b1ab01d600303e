"""`hourglass network init`: sets up a development network whose nodes are started separately, on one or more hosts."""

import asyncio
import secrets
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.bus.topology import MONITOR_PORT, Server
from hourglass.cli.bus.saved_options import DEFAULT_HOSTS, LOOPBACK, BusOptions, save_options
from hourglass.cli.common.arguments import parse_assignments
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import out
from hourglass.cli.local.plan import WEIGHTS, operator_sets_of
from hourglass.settings.urls import UrlRule

if TYPE_CHECKING:
    from hourglass.localnet.remote_network import RemoteNetworkPlan


app = typer.Typer()


@app.command()
def init(
    folder: Annotated[
        Path,
        typer.Argument(help="Output directory, with a subdirectory for each node. Existing files are kept."),
    ],
    workflows: Annotated[
        list[str],
        typer.Option(
            "--workflow",
            "-w",
            help="Workflow for the agents to load, as FILE.py:NAME on their hosts. Repeatable.",
        ),
    ],
    chain_url: Annotated[
        str, typer.Option(help="URL at which the nodes can reach a running anvil (`anvil --block-time 1`).")
    ] = "http://127.0.0.1:8545",
    servers: Annotated[
        list[str] | None,
        typer.Option(
            "--server",
            help="Host of a NATS server. Repeat for a cluster. Default: run the bus and all nodes on this "
            "machine.",
        ),
    ] = None,
    operators: Annotated[int, typer.Option(min=1, max=len(WEIGHTS), help="The number of operators.")] = len(
        WEIGHTS
    ),
    aggregators: Annotated[int, typer.Option(min=1, max=9, help="The number of aggregators.")] = 1,
    environment: Annotated[
        list[str] | None,
        typer.Option(
            "--environment",
            "-e",
            help="Environment variable for the handlers, as NAME=VALUE. {name} is replaced with the "
            "operator's name.",
        ),
    ] = None,
    owner: Annotated[
        int | None, typer.Option(help="User ID that runs the nodes and will own the files.")
    ] = None,
    accept_releases: Annotated[
        bool,
        typer.Option(
            "--accept-releases",
            help="Make the agents run every release that the network's user publishes, without a delay. They "
            "install dependencies from the index in PIP_INDEX_URL.",
        ),
    ] = False,
) -> None:
    """Create keys, deploy the contracts on a development chain, and write the settings of all nodes and NATS servers.

    Without --server, everything runs on this machine, and the command prints how to start it. Otherwise, copy each
    node's folder to /etc/hourglass on its host, and each server's folder to /etc/nats. FOLDER/user contains the network
    file for other commands. Use the generated keys only for development: on a production network, operators create
    their own keys.
    """
    from hourglass.localnet.remote_network import RemoteNetworkPlan, chown_recursively
    from hourglass.operations.releases.package_index import find_index

    folder = folder.resolve()
    if (folder / "user" / "network.yaml").exists():
        out.print(
            f"{folder} already contains a network. To start again, delete the folder and the chain's state."
        )
        return
    plan = RemoteNetworkPlan(
        stakes=WEIGHTS[:operators],
        aggregators=aggregators,
        workflows=tuple(workflows),
        operator_sets=operator_sets_of(workflows),
        rpc_url=UrlRule().require(chain_url, "--chain-url"),
        bus=tuple(Server((host,), name=host, monitor_port=MONITOR_PORT) for host in servers or ())
        or (Server(DEFAULT_HOSTS, listens_on=LOOPBACK),),
        environment=parse_assignments(environment or ()),
        console_token=secrets.token_urlsafe() if servers else None,
        on_one_machine=not servers,
        accept_releases=accept_releases,
        index=find_index(None),
    )
    asyncio.run(_write_network_files(plan, folder))
    if owner is not None:
        chown_recursively(folder, owner)
    if servers:
        out.print(
            f"The network's files are in {folder}. The consoles' access token is in user/console.token."
        )
    else:
        _print_start_commands(folder, operators, aggregators)


def _print_start_commands(folder: Path, operators: int, aggregators: int) -> None:
    where = quote(str(folder))
    nodes = [("aggregator", number) for number in range(1, aggregators + 1)]
    nodes += [("agent", number) for number in range(1, operators + 1)]
    lines = [f"nats-server -c {where}/bus/nats.conf"]
    for kind, number in nodes:
        name = f"{'operator' if kind == 'agent' else kind}-{number}"
        lines.append(f"hourglass {kind} run --config {where}/{name}/{kind}.yaml")
    out.print("Run each of these commands in its own terminal:")
    for line in lines:
        out.print(f"  {line}", soft_wrap=True)
    out.print("For all other commands:")
    out.print(f"  export HOURGLASS_NETWORK={where}/user/network.yaml", soft_wrap=True)


async def _write_network_files(plan: RemoteNetworkPlan, folder: Path) -> None:
    from hourglass.localnet.deployment import local_operator_set_id
    from hourglass.localnet.development_chain import DevelopmentChain
    from hourglass.localnet.remote_network import BUS, OBSERVER, write_network

    async with DevelopmentChain.connect(plan.rpc_url) as chain:
        network = await await_with_progress(
            f"Deploying the contracts on {plan.rpc_url}", write_network(plan, chain, folder)
        )
    sets = tuple(str(local_operator_set_id(operator_set)) for operator_set in plan.operator_sets)
    servers = tuple(f"{server.name}={','.join(server.hosts)}" for server in plan.bus if server.name)
    observer = OBSERVER.removeprefix("observer-")
    save_options(
        folder / BUS,
        BusOptions(
            operator_sets=sets,
            servers=servers,
            listen=plan.bus[0].listens_on,
            observers=(observer,),
            observer_creators={observer: str(network.deployment.admin.address)},
        ),
    )
