"""`hourglass bus renew`: renews the TLS certificates of running NATS servers."""

import asyncio
import os
import signal
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from hourglass.bus.certificate_expiry import earliest_certificate_expiry
from hourglass.bus.config import BusConfig, BusTlsConfig
from hourglass.bus.secured_bus import NODES
from hourglass.bus.server_files import ServerFiles
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.tls_certificates import expiry_of
from hourglass.bus.topology import Server
from hourglass.cli.bus.saved_options import load_options
from hourglass.cli.common.output import Format, Output, print_rows
from hourglass.cli.common.progress import show_progress
from hourglass.common.file_presence import is_present
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error

PID_FILE = "nats.pid"
SERVER_PROGRAM = "nats-server"
RELOAD_TIMEOUT_S = 10.0
POLL_INTERVAL_S = 0.1


def renew(
    folder: Annotated[Path, typer.Argument(help="Directory created by `hourglass bus init`.")],
    output: Output = Format.table,
) -> None:
    """Renew the TLS certificates of all servers for one year. Nodes stay connected and need no new files.

    A standalone server that runs from this directory reloads its certificate immediately. For other servers, the
    command prints which files to copy.
    """
    folder = folder.resolve()
    topology = load_options(folder, {}).build_topology()
    if not is_present(folder / NODES):
        raise invalid_config_error(f"{folder} has no bus: `hourglass bus init` sets one up.")
    renewed = ServerFiles.open(folder, topology, datetime.now(UTC)).renew()
    expires_at = int(expiry_of(renewed[0].read_bytes()).timestamp())
    is_standalone = not topology.servers[0].name and not topology.leaves
    server_pid = _find_server_pid(folder) if is_standalone else None
    if server_pid is not None:
        os.kill(server_pid, signal.SIGHUP)
        with show_progress("Waiting for the server to present the new certificate"):
            asyncio.run(_wait_for_certificate(folder, topology.servers[0], expires_at))
    rows = [{"certificate": str(file), "expires": format_timestamp(expires_at)} for file in renewed]
    print_rows(output, "", rows)
    if output is Format.table:
        server_dir = folder if is_standalone else topology.servers_in
        if not is_standalone:
            typer.echo(
                f"Copy each server.pem and server.key to its server, into {server_dir}. Then run there:"
            )
        message = (
            "The server has reloaded it."
            if server_pid
            else f"nats-server --signal reload={server_dir}/{PID_FILE}"
        )
        typer.echo(message)


def _find_server_pid(folder: Path) -> int | None:
    """Return the PID of the NATS server that runs from this directory on this machine, or None."""
    try:
        pid = int((folder / PID_FILE).read_text("ascii"))
        # After a crash, the PID may have been reused by another process.
        return pid if Path(f"/proc/{pid}/comm").read_text("utf-8").strip() == SERVER_PROGRAM else None
    except OSError, ValueError:
        return None


async def _wait_for_certificate(folder: Path, server: Server, expires_at: int) -> None:
    """Wait until the server presents a certificate with the given expiry time. Raises BusError on timeout."""
    url = server.url(server.port)
    config = BusConfig(url=url, tls=BusTlsConfig(ca_file=folder / AUTHORITY))
    try:
        async with asyncio.timeout(RELOAD_TIMEOUT_S):
            while await earliest_certificate_expiry(config) != expires_at:
                await asyncio.sleep(POLL_INTERVAL_S)
    except TimeoutError as error:
        detail = (
            f"{url} still presents its old certificate. Check the server's log to see why the reload failed."
        )
        raise BusError(Reason.INVALID_CONFIG, detail) from error
