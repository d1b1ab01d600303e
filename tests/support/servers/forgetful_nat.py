"""A TCP relay that can forget its connections, as a NAT does: their packets vanish, and new connections work."""

import asyncio
import ctypes
import socket
import struct
from asyncio.trsock import TransportSocket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from unittest.mock import patch

import pytest

from hourglass.common import dead_connections

SO_ATTACH_FILTER = 26
DROP_EVERY_PACKET = struct.pack("HBBI", 0x06, 0, 0, 0)
"""The BPF instruction `ret #0`. A socket filter runs before TCP does, so nothing is acknowledged."""
MAX_HANDSHAKE_BYTES = 1024
"""A stall lets messages of this size pass, so that a WebSocket can connect."""
MAX_UNACKNOWLEDGED_S = 0.3
"""Replaces the product's limit, because the kernel's timers do not run on virtual time."""


@dataclass
class ForgetfulNat:
    listener: TransportSocket
    clients: list[asyncio.StreamWriter]
    """Every connection that the relay has accepted."""
    reading: asyncio.Event

    @property
    def port(self) -> int:
        return self.listener.getsockname()[1]

    def forget(self) -> None:
        """Drop all further packets of the present connections, without closing them."""
        for client in self.clients:
            if not client.is_closing():
                _drop_packets(client.get_extra_info("socket"))

    def stall(self, seconds: float) -> None:
        """Read nothing more for a while from a connection that sends much, like a server that is overloaded."""
        self.reading.clear()
        asyncio.get_running_loop().call_later(seconds, self.reading.set)


def _drop_packets(target: TransportSocket) -> None:
    instruction = ctypes.create_string_buffer(DROP_EVERY_PACKET)
    program = struct.pack("HP", 1, ctypes.addressof(instruction))
    target.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)


@asynccontextmanager
async def forgetful_nat(target_port: int) -> AsyncIterator[ForgetfulNat]:
    """Relay connections to a port on loopback."""
    if not hasattr(socket, "TCP_USER_TIMEOUT"):
        pytest.skip("only Linux detects unacknowledged data")
    clients, relays = list[asyncio.StreamWriter](), list[asyncio.Task[None]]()
    reading = asyncio.Event()
    reading.set()

    async def relay(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_target, to_target = await asyncio.open_connection("127.0.0.1", target_port)
        await asyncio.gather(_copy(from_client, to_target, reading), _copy(from_target, to_client, reading))

    def accept(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        clients.append(to_client)
        relays.append(asyncio.create_task(relay(from_client, to_client)))

    with patch.object(dead_connections, "MAX_UNACKNOWLEDGED_S", MAX_UNACKNOWLEDGED_S):
        async with await asyncio.start_server(accept, "127.0.0.1", 0) as server:
            try:
                yield ForgetfulNat(server.sockets[0], clients, reading)
            finally:
                server.abort_clients()
                await asyncio.gather(*relays)


async def _copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter, reading: asyncio.Event) -> None:
    with suppress(ConnectionError):
        while data := await source.read(2**16):
            if len(data) > MAX_HANDSHAKE_BYTES:
                await reading.wait()
            sink.write(data)
    sink.close()
