"""`hourglass bus`: creates nodes' keys, and settings of NATS servers that admit only these nodes."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from hourglass.bus.node_keys import new_seed, public_key
from hourglass.bus.secured_bus import BusChanges, write_bus
from hourglass.bus.server_files import OWN, folder_of, has_monitoring_port
from hourglass.bus.topology import MONITOR_PORT, Topology
from hourglass.cli.bus.members import NamedMembers, find_members
from hourglass.cli.bus.renewing import renew
from hourglass.cli.bus.saved_options import load_options, save_options
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, Output, show, show_one
from hourglass.cli.common.progress import working
from hourglass.cli.common.refusals import invalid_config, unknown_name
from hourglass.cli.keys.files import write_new

app = typer.Typer()
app.command()(renew)


@app.command()
def key(
    file: Annotated[Path, typer.Argument(help="The file with the private key.")],
    output: Output = Format.table,
) -> None:
    """Print the public half of a node's bus key. Create the key if the file does not exist.

    Send the public half to whoever runs the bus, and to nobody else. Keep the file on this host, and name it as
    `bus.nkey_seed_file`.
    """
    if not file.exists():
        write_new(file, f"{new_seed()}\n".encode())
    show_one(output, {"public key": public_key(file)})


@app.command()
async def init(
    context: Context,
    folder: Annotated[Path, typer.Argument(help="The folder to write. Existing keys are kept.")],
    operator_sets: Annotated[
        list[str] | None,
        typer.Option(
            "--operator-set",
            help="AVS/NUMBER, or a NUMBER in the state machine's own AVS. Required the first time. *",
        ),
    ] = None,
    operators: Annotated[
        list[str] | None,
        typer.Option(
            "--operator", help="An operator's address. Default: the operators in the sets' newest tables."
        ),
    ] = None,
    aggregators: Annotated[
        list[str] | None,
        typer.Option("--aggregator", help="An aggregator's address. Default: the state machine's list."),
    ] = None,
    observers: Annotated[
        list[str] | None,
        typer.Option("--observer", help="A name for a node that reads everything and publishes nothing. *"),
    ] = None,
    public_keys: Annotated[
        list[str] | None,
        typer.Option(
            "--public-key",
            metavar="NODE=KEY",
            help="NODE=KEY for a node that made its own key with `hourglass bus key`. Others get one.",
        ),
    ] = None,
    hosts: Annotated[
        list[str] | None,
        typer.Option(
            "--host",
            help="The single server's name or address. Nodes connect to the first. Default: this machine. *",
        ),
    ] = None,
    servers: Annotated[
        list[str] | None,
        typer.Option(
            "--server",
            metavar="NAME=HOST",
            help="A server of a cluster of three or five. Further names and addresses follow after commas. *",
        ),
    ] = None,
    leaves: Annotated[
        list[str] | None,
        typer.Option("--leaf", metavar="NAME=HOST", help="A site's own server, linked to the others. *"),
    ] = None,
    behind: Annotated[
        list[str] | None,
        typer.Option("--behind", metavar="NODE=LEAF", help="A node that connects to its site's server. *"),
    ] = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=65_535, help="The servers' port for nodes. Default: 4222. *")
    ] = None,
    listen: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="The address on which the single server listens. Default: 127.0.0.1 without any other --host, else "
            "0.0.0.0. In a container use 0.0.0.0. *",
        ),
    ] = None,
    with_former_keys: Annotated[
        bool,
        typer.Option(
            "--with-former-keys",
            help="Until the next run, also accept the keys that this run replaces, so that no node is cut off.",
        ),
    ] = False,
    installed_in: Annotated[
        Path | None,
        typer.Option(
            "--installed-in", help="The folder of a node's files on its own host. Default: /etc/hourglass. *"
        ),
    ] = None,
    servers_installed_in: Annotated[
        Path | None,
        typer.Option(
            "--servers-installed-in",
            help="The same for a server of a cluster or a site. Default: /etc/nats. *",
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Write settings for NATS servers that know each node by its key, and permit it only its own work.

    Run it again whenever an operator set changes, and reload the servers. Remaining nodes keep their keys, new ones
    get one, and removed ones are no longer admitted. The command prints what has changed.

    It remembers options marked *: omit one to keep it, repeat it for several values, or give an empty value to remove
    it.
    """
    choices = load_options(
        folder,
        {
            "operator_sets": operator_sets,
            "hosts": hosts,
            "port": port,
            "listen": listen,
            "servers": servers,
            "leaves": leaves,
            "behind": behind,
            "observers": observers,
            "installed_in": installed_in,
            "servers_installed_in": servers_installed_in,
        },
    )
    if not choices.operator_sets:
        raise invalid_config(f"{folder} has no operator set yet: name it with --operator-set.")
    place = choices.place()
    wanted = NamedMembers(
        choices.operator_sets,
        tuple(operators or ()),
        tuple(aggregators or ()),
        choices.observers,
        tuple(public_keys or ()),
    )
    with working("Asking the chain for the sets' operators"):
        members = await find_members(wanted, context.chain)
    # Options of earlier runs may name an operator that has left since.
    told = {one.partition("=")[0] for one in behind or () if one}
    if strange := sorted(told - {one.name for one in members}):
        names = ", ".join(one.name for one in members)
        raise unknown_name(f"--behind {strange[0]}: unknown node; there are {names}.")
    changes = write_bus(folder, members, place, datetime.now(UTC), with_former_keys)
    save_options(folder, choices)
    show(output, f"Nodes of the bus in {folder}", _rows(changes))
    if output is Format.table:
        typer.echo(_next_steps(folder, place, changes))


def _rows(changes: BusChanges) -> list[dict[str, str]]:
    return [
        {"node": name, "change": what}
        for what, names in (
            ("added", changes.added),
            ("new key", changes.rekeyed),
            ("removed", changes.removed),
            ("stays", changes.kept),
        )
        for name in names
    ]


def _next_steps(folder: Path, place: Topology, changes: BusChanges) -> str:
    alone = not place.servers[0].name
    there = folder if alone else place.servers_in
    lines = [
        f"Start:  nats-server -c {there}/nats.conf",
        f"Reload: nats-server --signal reload={there}/nats.pid",
        f"Copy each folder in {folder}/nodes to its node.",
    ]
    if not alone or place.leaves:
        lines.append(f"Copy each folder in {folder}/servers to its server, as {place.servers_in}.")
    if len(place.servers) > 1:
        lines += [
            f"Restart one server at a time: nats-server --signal ldm={there}/nats.pid, start it when it has exited,",
            f"and go on when http://127.0.0.1:{MONITOR_PORT}/healthz returns 200 on its host.",
        ]
        lines += [
            f'{folder_of(folder, server.name) / OWN} has no port for /healthz: add http: "127.0.0.1:{MONITOR_PORT}" '
            "just before its next restart."
            for server in place.servers
            if not has_monitoring_port(folder, server)
        ]
    if changes.relinked:
        lines.append("Restart running servers, one by one: a reload does not apply all changes.")
    lines += [
        f"{one} expires within 60 days: put authority.key back for a moment, and run `hourglass bus renew`."
        for one in changes.ending
    ]
    return "\n".join(lines)
