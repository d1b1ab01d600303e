"""Prepares the bus that an AVS's owner runs, so that the first invitation already has its CA certificate."""

from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from hourglass.avs.config import AvsConfig
from hourglass.avs.record import Record
from hourglass.bus.secured_bus import NODES
from hourglass.bus.server_files import ServerFiles
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.topology import PORT
from hourglass.cli.bus.saved_options import load_options, save_options
from hourglass.settings.usage_errors import invalid_config_error


def prepare_bus_folder(config: AvsConfig, record: Record) -> None:
    """Create the CA in `bus.folder`, and save the options for the first `hourglass bus init`. Raises ConfigError."""
    if config.bus is None or (folder := config.bus.folder) is None or (folder / NODES).exists():
        return
    # A second CA would invite new operators to a bus that does not exist.
    if record.avs is not None and not (folder / AUTHORITY).exists():
        raise invalid_config_error(
            f"{folder / AUTHORITY} is missing, and the AVS is already deployed. Copy that certificate from the bus's "
            f"administrator, or create a new bus with `hourglass bus init {folder}`."
        )
    options = load_options(folder, _bus_options(config, config.bus.url))
    try:
        ServerFiles.open(folder, options.build_topology(), datetime.now(UTC))
    except OSError as error:
        raise invalid_config_error(f"`bus.folder`, {folder}: {error.strerror}.") from error
    save_options(folder, options)


def _bus_options(config: AvsConfig, url: str) -> dict[str, Any]:
    servers = [urlsplit(part.strip()) for part in url.split(",")]
    hosts = [str(server.hostname) for server in servers]
    cluster = [f"nats-{number}={host}" for number, host in enumerate(hosts, 1)]
    return {
        "operator_sets": [str(entry.id) for entry in config.operator_sets],
        "authors": list(config.creators),
        "port": servers[0].port or PORT,
        "servers": cluster if len(hosts) > 1 else [],
        "hosts": [] if len(hosts) > 1 else hosts,
    }
