"""`hourglass bus buckets`: creates the authors' buckets, whose configuration authors must not choose."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.bus.buckets import MIB, Bucket
from hourglass.bus.config import BusConfig, BusTlsConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.secured_bus import NODES
from hourglass.bus.server_files import SEED
from hourglass.bus.server_settings import AUTHORITY
from hourglass.cli.bus.saved_options import load_options
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.output import Format, Output, print_rows
from hourglass.cli.common.progress import show_progress
from hourglass.errors import BusError
from hourglass.settings.usage_errors import invalid_config_error
from messages.node_permissions import bucket_admin_name


async def buckets(
    folder: Annotated[Path, typer.Argument(help="Directory created by `hourglass bus init`.")],
    output: Output = Format.table,
) -> None:
    """Create or resize each author's bucket on the running servers. Stored bundles are kept if they fit.

    Run this command after adding an author or changing `--bucket-mib`, and after the bus has lost its storage.
    """
    if not (folder / NODES).exists():
        raise invalid_config_error(f"{folder} has no bus: `hourglass bus init` sets one up.")
    options = load_options(folder, {})
    topology = options.build_topology()
    rows, failures = [], []
    for creator in map(parse_address_argument, options.authors):
        name = bucket_admin_name(creator)
        seed, authority = folder / "nodes" / name / SEED, folder / AUTHORITY
        if not seed.exists():
            raise invalid_config_error(
                f"{seed} is missing. Restore it, or delete {name} from {folder / NODES}, run `hourglass bus init` "
                "again and reload the servers."
            )
        tls = BusTlsConfig(ca_file=authority if authority.exists() else None)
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
