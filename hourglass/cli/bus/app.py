"""`hourglass bus`: generates node keys, buckets, and NATS server configuration that admits only those nodes."""

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from hourglass.bus.buckets import MIB, Bucket
from hourglass.bus.config import BusConfig, BusTlsConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.node_keys import new_seed, public_key
from hourglass.bus.secured_bus import NODES, BusChanges, BusMember, has_operators, write_bus_config
from hourglass.bus.server_files import MAIN_CONFIG, SEED, has_monitoring_port, server_folder
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.topology import MONITOR_PORT, Topology
from hourglass.cli.bus.members import find_members
from hourglass.cli.bus.renewing import renew
from hourglass.cli.bus.saved_options import BusOptions, load_options, save_options
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.context import Context
from hourglass.cli.common.key_files import write_private_file
from hourglass.cli.common.output import Format, Output, print_rows, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_warning
from hourglass.common.file_presence import is_present
from hourglass.errors import BusError
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from messages.node_permissions import bucket_admin_name

app = typer.Typer()
app.command()(renew)


# A command of the owner, because authors must not choose their buckets' configuration.
@app.command()
async def buckets(
    folder: Annotated[Path, typer.Argument(help="Directory created by `hourglass bus init`.")],
    output: Output = Format.table,
) -> None:
    """Create or resize each author's bucket on the running servers. Stored bundles are kept if they fit.

    Run this command after adding an author or changing `--bucket-mib`, and after the bus has lost its storage.
    """
    if not is_present(folder / NODES):
        raise invalid_config_error(f"{folder} has no bus: `hourglass bus init` sets one up.")
    options = load_options(folder, {})
    topology = options.build_topology()
    rows = []
    failures = []
    for creator in map(parse_address_argument, options.authors):
        name = bucket_admin_name(creator)
        seed = folder / "nodes" / name / SEED
        authority = folder / AUTHORITY
        if not is_present(seed):
            raise invalid_config_error(
                f"{seed} is missing. Restore it, or delete {name} from {folder / NODES}, run `hourglass bus init` "
                "again and reload the servers."
            )
        tls = BusTlsConfig(ca_file=authority if is_present(authority) else None)
        config = BusConfig(url=topology.urls(name), nkey_seed_file=seed, tls=tls)
        try:
            with show_progress(f"Configuring the bucket of {creator}"):
                async with NatsBus.connect(config) as bus:
                    capacity = await NatsStore(bus).configure_bucket(creator)
        except BusError as error:
            # An author can use up their account's connections, which must not keep the others from their buckets.
            failures.append(BusError(error.reason, f"The bucket of {creator}: {error.detail}"))
        else:
            rows.append({"author": str(creator), "bucket": Bucket(creator).name, "mib": capacity // MIB})
    print_rows(output, "Buckets", rows)
    if failures:
        raise BusError(failures[0].reason, " ".join(failure.detail for failure in failures))


@app.command()
def key(
    file: Annotated[Path, typer.Argument(help="Path to the private key file.")],
    output: Output = Format.table,
) -> None:
    """Print the public key for a node's bus key file. Generate the key if the file does not exist.

    Send the public key only to the bus administrator. Keep the private key file on this host, and set
    `bus.nkey_seed_file` to its path.
    """
    if not is_present(file):
        write_private_file(file, f"{new_seed()}\n".encode())
    show_record(output, {"public key": public_key(file)})


@app.command()
async def init(
    context: Context,
    folder: Annotated[Path, typer.Argument(help="Output directory. Existing keys are kept.")],
    operator_sets: Annotated[
        list[str] | None,
        typer.Option(
            "--operator-set",
            help="Operator set, as AVS/NUMBER or as a NUMBER in the state machine's AVS. Required on the "
            "first run, and saved for later runs.",
        ),
    ] = None,
    operators: Annotated[
        list[str] | None,
        typer.Option(
            "--operator",
            help="Operator address to admit. Default: all operators in the latest operator tables, and in the tables "
            "of running executions.",
        ),
    ] = None,
    revoked: Annotated[
        list[str] | None,
        typer.Option(
            "--revoke",
            help="Address of an operator that gets no access, even if a table counts its stake. Name all such "
            "operators, because the option replaces the saved list. Saved for later runs.",
        ),
    ] = None,
    aggregators: Annotated[
        list[str] | None,
        typer.Option(
            "--aggregator",
            help="Aggregator address to admit. Default: the aggregators listed in the state machine.",
        ),
    ] = None,
    stream_admins: Annotated[
        list[str] | None,
        typer.Option(
            "--stream-admin",
            help="Address of an aggregator that may create, reconfigure and replace the NATS streams. Name only "
            "aggregators that you run. Default for a new bus: `first`, which lets only the first aggregator create a "
            "missing stream. `none` lets every aggregator create one, and `all` also reconfigure it. Saved for later "
            "runs.",
        ),
    ] = None,
    observers: Annotated[
        list[str] | None,
        typer.Option(
            "--observer",
            help="Name of a read-only node, which can read all messages but not publish. Saved for later "
            "runs.",
        ),
    ] = None,
    authors: Annotated[
        list[str] | None,
        typer.Option(
            "--author",
            help="Address of a workflow creator who may upload release bundles and read agents' readiness. *",
        ),
    ] = None,
    bucket_mib: Annotated[
        int | None,
        typer.Option(min=1, max=65_536, help="Disk space for each author's bundles, in MiB. Default: 128. *"),
    ] = None,
    public_keys: Annotated[
        list[str] | None,
        typer.Option(
            "--public-key",
            metavar="NODE=KEY",
            help="Public key of a node that generated its own key with `hourglass bus key`. Keys are "
            "generated for all other nodes.",
        ),
    ] = None,
    hosts: Annotated[
        list[str] | None,
        typer.Option(
            "--host",
            help="Host name or address of a standalone server. If you give several, nodes connect to the "
            "first. Default: localhost. Saved for later runs.",
        ),
    ] = None,
    servers: Annotated[
        list[str] | None,
        typer.Option(
            "--server",
            metavar="NAME=HOST",
            help="Name and host of a NATS cluster server. Repeat the option for each of the cluster's "
            "three or five servers. If a server has several host names, separate them with commas. "
            "Saved for later runs.",
        ),
    ] = None,
    leaves: Annotated[
        list[str] | None,
        typer.Option(
            "--leaf",
            metavar="NAME=HOST",
            help="Name and host of a leaf server, which is a site-local NATS server that links to the main "
            "servers. Saved for later runs.",
        ),
    ] = None,
    behind: Annotated[
        list[str] | None,
        typer.Option(
            "--behind",
            metavar="NODE=LEAF",
            help="Connect NODE to the bus through the leaf server LEAF. Saved for later runs.",
        ),
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            min=1, max=65_535, help="Port that nodes connect to. Default: 4222. Saved for later runs."
        ),
    ] = None,
    listen: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="Listen address of a standalone server. Default: 127.0.0.1 if every --host is a loopback "
            "address, otherwise 0.0.0.0. In a container, use 0.0.0.0. Saved for later runs.",
        ),
    ] = None,
    with_former_keys: Annotated[
        bool,
        typer.Option(
            "--with-former-keys",
            help="Keep replaced keys valid until the next run of this command, so that no node is "
            "disconnected.",
        ),
    ] = False,
    installed_in: Annotated[
        Path | None,
        typer.Option(
            "--installed-in",
            help="Directory where each node's files are installed on its host. Default: /etc/hourglass. "
            "Saved for later runs.",
        ),
    ] = None,
    servers_installed_in: Annotated[
        Path | None,
        typer.Option(
            "--servers-installed-in",
            help="Directory where a cluster or leaf server's files are installed. Default: /etc/nats. "
            "Saved for later runs.",
        ),
    ] = None,
) -> None:
    """Generate NATS server configuration that authenticates each node by key and grants it only the permissions it
    needs.

    Run this command again whenever an operator set changes, then reload the servers. Existing nodes keep their keys,
    new nodes get a key, and removed nodes lose access. An operator that has left keeps its access while a running
    execution counts its stake. The command prints the changes.

    Some options are saved for later runs. Omit such an option to keep its saved value, repeat it to give several
    values, or pass an empty value to clear it.
    """
    # Each parameter that has the name of a field of `BusOptions` is saved for later runs.
    given = {name: value for name, value in locals().items() if name in BusOptions.model_fields}
    options = load_options(folder, given)
    if not options.operator_sets:
        raise invalid_config_error(f"{folder} has no operator set yet: name it with --operator-set.")
    topology = options.build_topology()
    with show_progress("Reading the operator sets from the chain"):
        members = await find_members(
            options,
            context.chain,
            operators=operators or (),
            named_aggregators=aggregators or (),
            public_keys=public_keys or (),
            is_new_bus=not has_operators(folder),
            load_network=lambda: context.network,
        )
    # Validate only the options given in this run: saved options may name an operator that has since left.
    leaf_nodes = {assignment.partition("=")[0] for assignment in behind or () if assignment}
    if unknown_nodes := sorted(leaf_nodes - {member.name for member in members}):
        names = ", ".join(member.name for member in members)
        raise unknown_name_error(f"--behind {unknown_nodes[0]}: unknown node; expected one of {names}.")
    if len(topology.servers) > 1 and not any(member.access.deletes for member in members):
        print_warning(
            "No aggregator may replace a stuck stream, so after losing its majority the cluster needs all of its "
            "servers back. Name an aggregator that you run with --stream-admin."
        )
    changes = write_bus_config(folder, members, topology, datetime.now(UTC), with_former_keys)
    save_options(folder, options)
    context.print_rows(f"Nodes of the bus in {folder}", _format_change_rows(changes))
    if context.output is Format.table:
        typer.echo(_format_next_steps(folder, topology, members, changes))
        if options.authors:
            typer.echo(
                f"Keep {folder}/nodes/bucket-* to yourself. Once the servers run with these files, create the "
                f"authors' buckets: hourglass bus buckets {folder}"
            )


def _format_change_rows(changes: BusChanges) -> list[dict[str, str]]:
    return [
        {"node": name, "change": change}
        for change, names in (
            ("added", changes.added),
            ("new key", changes.rekeyed),
            ("removed", changes.removed),
            ("stays", changes.kept),
        )
        for name in names
    ]


def _format_missing_keys(folder: Path, members: Sequence[BusMember]) -> list[str]:
    """Name the nodes whose private key is still in the folder. The keys of the buckets belong there."""
    names = sorted(
        member.name
        for member in members
        if not member.access.configures_bucket and (folder / "nodes" / member.name / SEED).exists()
    )
    if not names:
        return []
    return [
        "These nodes have sent no key of their own:",
        *(f"  {name}" for name in names),
        (
            "If a node joins with the invitation, run this command again with the --public-key that `hourglass avs "
            f"join` prints. Send any other node the files in {folder}/nodes/NODE, and then delete its {SEED} there."
        ),
    ]


def _format_next_steps(
    folder: Path, topology: Topology, members: Sequence[BusMember], changes: BusChanges
) -> str:
    is_standalone = not topology.servers[0].name
    server_dir = folder if is_standalone else topology.servers_in
    lines = [
        f"Start:  nats-server -c {server_dir}/nats.conf",
        f"Reload: nats-server --signal reload={server_dir}/nats.pid",
        *_format_missing_keys(folder, members),
    ]
    if not is_standalone or topology.leaves:
        lines.append(f"Copy each folder in {folder}/servers to its server, as {topology.servers_in}.")
    if len(topology.servers) > 1:
        lines += [
            (
                f"Restart one server at a time: run nats-server --signal ldm={server_dir}/nats.pid, and start it "
                "again after it exits."
            ),
            (
                f"Continue with the next server when http://127.0.0.1:{MONITOR_PORT}/healthz returns 200 on the "
                "restarted host."
            ),
        ]
        lines += [
            f"{server_folder(folder, server.name) / MAIN_CONFIG} has no port for /healthz: add http: "
            f'"127.0.0.1:{MONITOR_PORT}" '
            "just before its next restart."
            for server in topology.servers
            if not has_monitoring_port(folder, server)
        ]
    if changes.needs_restart:
        lines.append("Restart running servers, one by one: a reload does not apply all changes.")
    lines += [
        f"{certificate} expires within 60 days: temporarily restore authority.key, and run `hourglass bus renew`."
        for certificate in changes.expiring_certificates
    ]
    return "\n".join(lines)
