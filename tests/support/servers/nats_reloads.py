"""Reloads the configuration of a running NATS server."""

import asyncio
import signal

from hourglass.localnet.nats_server import PROBE_INTERVAL_S, START_TIMEOUT_S, NatsServer
from hourglass.settings.usage_errors import invalid_config_error

RELOADED, NOT_RELOADED = "Reloaded server configuration", "Failed to reload"
"""The messages that nats-server logs after a successful or failed configuration reload."""


async def reload_server(server: NatsServer) -> None:
    """Reload the server's configuration and wait for the outcome. Raises ConfigError if the configuration is
    rejected.
    """
    before = len(server.log.read_text())
    if server.process is not None:
        server.process.send_signal(signal.SIGHUP)
    async with asyncio.timeout(START_TIMEOUT_S):
        while RELOADED not in (new_output := server.log.read_text()[before:]):
            if NOT_RELOADED in new_output:
                raise invalid_config_error(f"nats-server: {new_output[-1000:]}")
            await asyncio.sleep(PROBE_INTERVAL_S)
