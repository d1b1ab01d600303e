"""No fault of one attempt to reconnect keeps a node off the bus."""

import asyncio
import ssl
from pathlib import Path

import pytest
from nats.aio.client import Client
from support.folders import ROOT
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_client import _Transport
from hourglass.localnet.nats_server import NatsServer

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("step", ["_connect_to_server", "_process_connect_init"])
@pytest.mark.parametrize("error", [PermissionError(1, "Operation not permitted"), RuntimeError("unforeseen")])
async def test_a_node_returns_after_a_failed_attempt(tmp_path: Path, monkeypatch, step, error) -> None:
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        first = bus.client
        real = getattr(Client, step)
        faults = [error]

        async def fail_once(*arguments):
            if faults:
                raise faults.pop()
            await real(*arguments)

        monkeypatch.setattr(Client, step, fail_once)
        await server.stop()
        await server.start_process()
        await eventually(lambda: not faults)
        await bus.retry(lambda: bus.client.flush(1))
        await eventually(lambda: bus.client.is_connected)
        await bus.client.flush()
        if isinstance(error, PermissionError):
            assert bus.client is first, "the client keeps its subscriptions"


async def test_a_silent_tls_peer_does_not_hold_up_the_next_attempt(monkeypatch) -> None:
    monkeypatch.setattr("hourglass.bus.nats_client.CLOSE_TIMEOUT_S", 0.05)
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(ROOT / "tests/tls/localhost.pem", ROOT / "tests/tls/localhost.key")
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.load_verify_locations(ROOT / "tests/tls/localhost.pem")
    peers = []

    def fall_silent(_reader, writer) -> None:
        writer.transport.pause_reading()
        peers.append(writer)

    server = await asyncio.start_server(fall_silent, "127.0.0.1", 0, ssl=serving)
    port = server.sockets[0].getsockname()[1]
    transport = _Transport()
    _, writer = await asyncio.open_connection(
        "127.0.0.1", port, ssl=trusting, server_hostname="localhost", ssl_shutdown_timeout=10 * TIMEOUT_S
    )
    transport._io_writer = writer
    try:
        await eventually(lambda: peers)
        transport.close()
        async with asyncio.timeout(TIMEOUT_S):
            await transport.wait_closed()
            await writer.wait_closed()
    finally:
        for peer in peers:
            peer.transport.abort()
        server.close()
        await server.wait_closed()
