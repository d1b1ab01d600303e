"""`hourglass network init`: sets up a development network whose nodes are started one by one, here or elsewhere."""

import asyncio
import secrets
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.bus.topology import MONITOR_PORT, Server
from hourglass.cli.bus.saved_options import HOSTS, LOOPBACK, BusOptions, save_options
from hourglass.cli.common.arguments import assignments
from hourglass.cli.common.progress import during
from hourglass.cli.common.screen import out
from hourglass.cli.local.dev import WEIGHTS, operator_sets_of

if TYPE_CHECKING:
    from hourglass.testing.remote_network import WrittenPlan


app = typer.Typer()


@app.command()
def init(
    folder: Annotated[
        Path,
        typer.Argument(help="The folder to write, with a folder for each node. Existing files are kept."),
    ],
    workflows: Annotated[
        list[str],
        typer.Option(
            "--workflow", "-w", help="The workflow as the agents find it: FILE.py:NAME. Repeat it for more."
        ),
    ],
    chain_url: Annotated[
        str, typer.Option(help="The URL of a running anvil (`anvil --block-time 1`), as the nodes reach it.")
    ] = "http://127.0.0.1:8545",
    servers: Annotated[
        list[str] | None,
        typer.Option(
            "--server",
            help="The host of a NATS server. Repeat it for a cluster. Default: this machine, for all nodes, too.",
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
            help="A NAME=VALUE for the handlers' environment; {name} becomes the operator's name.",
        ),
    ] = None,
    owner: Annotated[
        int | None, typer.Option(help="The id of the user that runs the nodes and will own the files.")
    ] = None,
) -> None:
    """Create keys, deploy the contracts on a development chain, and write all nodes' and servers' settings.

    Without --server everything runs on this machine: the command says how to start it. Otherwise copy each node's
    folder to /etc/hourglass on its host, and each server's to /etc/nats. FOLDER/user is for the other commands. Use
    these keys only for development: on a network with real value, operators create their own.
    """
    from hourglass.testing.remote_network import WrittenPlan, give_to

    folder = folder.resolve()
    if (folder / "user" / "network.yaml").exists():
        out.print(f"{folder} has a network. To start again, delete the folder and the chain's state.")
        return
    plan = WrittenPlan(
        stakes=WEIGHTS[:operators],
        aggregators=aggregators,
        workflows=tuple(workflows),
        operator_sets=operator_sets_of(workflows),
        rpc_url=chain_url,
        bus=tuple(Server((host,), name=host, monitor_port=MONITOR_PORT) for host in servers or ())
        or (Server(HOSTS, listens_on=LOOPBACK),),
        environment=assignments(environment or ()),
        console_token=secrets.token_urlsafe() if servers else None,
        on_one_machine=not servers,
    )
    asyncio.run(_write(plan, folder))
    if owner is not None:
        give_to(folder, owner)
    if servers:
        out.print(
            f"The network's files are in {folder}. The consoles' access token is in user/console.token."
        )
    else:
        _tell_commands(folder, operators, aggregators)


def _tell_commands(folder: Path, operators: int, aggregators: int) -> None:
    where = quote(str(folder))
    nodes = [("aggregator", number) for number in range(1, aggregators + 1)]
    nodes += [("agent", number) for number in range(1, operators + 1)]
    lines = [f"nats-server -c {where}/bus/nats.conf"]
    for kind, number in nodes:
        name = f"{'operator' if kind == 'agent' else kind}-{number}"
        lines.append(f"hourglass {kind} run --config {where}/{name}/{kind}.yaml")
    out.print("Start each in a terminal of its own:")
    for line in lines:
        out.print(f"  {line}", soft_wrap=True)
    out.print("For all other commands:")
    out.print(f"  export HOURGLASS_NETWORK={where}/user/network.yaml", soft_wrap=True)


async def _write(plan: "WrittenPlan", folder: Path) -> None:
    from hourglass.testing.deployment import identified
    from hourglass.testing.development_chain import DevelopmentChain
    from hourglass.testing.remote_network import BUS, OBSERVER, write_network

    async with DevelopmentChain.at(plan.rpc_url) as chain:
        await during(f"Deploying the contracts on {plan.rpc_url}", write_network(plan, chain, folder))
    sets = tuple(str(identified(one)) for one in plan.operator_sets)
    servers = tuple(f"{one.name}={','.join(one.hosts)}" for one in plan.bus if one.name)
    observer = OBSERVER.removeprefix("observer-")
    save_options(
        folder / BUS,
        BusOptions(operator_sets=sets, servers=servers, listen=plan.bus[0].listens_on, observers=(observer,)),
    )
