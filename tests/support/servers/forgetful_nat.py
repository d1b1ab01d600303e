"""A TCP relay that can forget its connections, as a NAT does: their packets vanish, and new connections work."""

import asyncio
import ctypes
import socket
import struct
from asyncio.trsock import TransportSocket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from unittest.mock import patch

import pytest

from hourglass.common import dead_connections

SO_ATTACH_FILTER = 26
DROP_EVERY_PACKET = struct.pack("HBBI", 0x06, 0, 0, 0)
"""The BPF instruction `ret #0`. A socket filter runs before TCP does, so nothing is acknowledged."""
MAX_HANDSHAKE_BYTES = 1024
"""The largest message that counts as part of a WebSocket's handshake."""
MAX_UNACKNOWLEDGED_S = 0.3
"""Replaces the product's limit, because the kernel's timers do not run on virtual time."""


@dataclass
class ForgetfulNat:
    target_port: int
    port: int = 0
    clients: list[asyncio.StreamWriter] = field(default_factory=list)
    """Every connection that the relay has accepted."""
    _relays: list[asyncio.Task[None]] = field(default_factory=list)
    _stall_ended: asyncio.Event | None = None
    _passing_bytes: int = 0

    def forget(self) -> None:
        """Drop all further packets of the present connections, without closing them."""
        for client in self.clients:
            if not client.is_closing():
                _drop_packets(client.get_extra_info("socket"))

    def stall(self, seconds: float, *, except_handshakes: bool = False) -> None:
        """Read nothing for a while, like a server that is busy. The kernel still acknowledges what fits its buffer."""
        self._passing_bytes = MAX_HANDSHAKE_BYTES if except_handshakes else 0
        self._stall_ended = asyncio.Event()
        asyncio.get_running_loop().call_later(seconds, self._stall_ended.set)

    def accept(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        self.clients.append(to_client)
        self._relays.append(asyncio.create_task(self._relay(from_client, to_client)))

    async def close(self) -> None:
        if self._stall_ended is not None:
            self._stall_ended.set()
        for client in self.clients:
            client.transport.abort()
        await asyncio.gather(*self._relays)

    async def _relay(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_target, to_target = await asyncio.open_connection("127.0.0.1", self.target_port)
        await asyncio.gather(self._copy(from_client, to_target), self._copy(from_target, to_client))

    async def _copy(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await source.read(2**16):
                if self._stall_ended is not None and len(data) > self._passing_bytes:
                    await self._stall_ended.wait()
                if not sink.is_closing():
                    sink.write(data)
        sink.close()


def _drop_packets(target: TransportSocket) -> None:
    instruction = ctypes.create_string_buffer(DROP_EVERY_PACKET)
    program = struct.pack("HP", 1, ctypes.addressof(instruction))
    target.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)


@asynccontextmanager
async def forgetful_nat(target_port: int) -> AsyncIterator[ForgetfulNat]:
    """Relay connections to a port on loopback."""
    if not hasattr(socket, "TCP_USER_TIMEOUT"):
        pytest.skip("only Linux detects unacknowledged data")
    nat = ForgetfulNat(target_port)
    with patch.object(dead_connections, "MAX_UNACKNOWLEDGED_S", MAX_UNACKNOWLEDGED_S):
        async with await asyncio.start_server(nat.accept, "127.0.0.1", 0) as server:
            nat.port = server.sockets[0].getsockname()[1]
            try:
                yield nat
            finally:
                await nat.close()
