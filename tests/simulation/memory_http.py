"""Connects aiohttp's client to aiohttp's server without sockets, so that both run on virtual time."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from aiohttp import BaseConnector, ClientConnectionError, ClientRequest, ClientSession, web

ONE_WAY_S = 0.02


class _Pipe(asyncio.Transport):
    """One end of a connection."""

    peer: _Pipe

    def __init__(self, protocol: asyncio.Protocol) -> None:
        super().__init__()
        self._protocol, self._unread, self._is_closed = protocol, b"", False

    def write(self, data: Any) -> None:
        # The virtual loop shuffles callbacks, so only a shared buffer keeps the bytes in order.
        self.peer._unread += bytes(data)
        asyncio.get_running_loop().call_later(ONE_WAY_S, self.peer._deliver)

    def _deliver(self) -> None:
        data, self._unread = self._unread, b""
        if data and not self._is_closed:
            self._protocol.data_received(data)

    def is_closing(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed, loop = True, asyncio.get_running_loop()
            loop.call_soon(self._protocol.connection_lost, None)
            loop.call_later(2 * ONE_WAY_S, self.peer.close)

    abort = close


@dataclass
class MemoryHttp:
    """HTTP servers by host name."""

    servers: dict[str, web.Server] = field(default_factory=dict)

    async def serve(self, host: str, routes: Iterable[web.RouteDef]) -> None:
        app = web.Application()
        app.add_routes(routes)
        runner = web.AppRunner(app, access_log=None, handler_cancellation=True)
        await runner.setup()
        assert runner.server is not None
        self.servers[host] = runner.server

    def kill(self, host: str) -> None:
        """Drop the host's connections, and refuse new ones."""
        if server := self.servers.pop(host, None):
            for connection in server.connections:
                connection.force_close()

    def open_session(self, **options: Any) -> ClientSession:
        """Return a session that can reach only these servers."""
        return ClientSession(connector=_Connector(self.servers), **options)


class _Connector(BaseConnector):
    def __init__(self, servers: dict[str, web.Server]) -> None:
        super().__init__()
        self._servers = servers

    async def _create_connection(self, req: ClientRequest, *_: Any) -> Any:
        if req.url.host not in self._servers:
            raise ClientConnectionError(f"{req.url.host} is down")
        client, server = self._factory(), self._servers[req.url.host]()
        near, far = _Pipe(client), _Pipe(server)
        near.peer, far.peer = far, near
        client.connection_made(near)
        server.connection_made(far)
        return client
