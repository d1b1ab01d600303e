"""The limits on connections to untrusted servers, against raw servers on loopback."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
import pytest
from support.waiting import TIMEOUT_S

from hourglass.runtime.address_guard import AddressGuard
from hourglass.runtime.bounded_connector import MAX_RESPONSES, bounded_tls_context

TLS = Path(__file__).parents[2] / "tls"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


@dataclass
class Server:
    reply: bytes
    hangs_up: bool = False
    url: str = ""
    writers: list[asyncio.StreamWriter] = field(default_factory=list)
    disconnected: asyncio.Event = field(default_factory=asyncio.Event)

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writers.append(writer)
        with suppress(OSError):
            while await reader.read(65536):
                writer.write(self.reply)
                if self.hangs_up:
                    break
        writer.close()
        self.disconnected.set()

    @asynccontextmanager
    async def running(self, tls: ssl.SSLContext | None = None) -> AsyncIterator[Server]:
        async with (
            await asyncio.start_server(self.handle, "127.0.0.1", 0, ssl=tls) as listener,
            asyncio.timeout(TIMEOUT_S),
        ):
            self.url = f"{'https' if tls else 'http'}://localhost:{listener.sockets[0].getsockname()[1]}/"
            yield self


async def loopback(host: str) -> list[str]:
    return ["127.0.0.1"]


def session() -> aiohttp.ClientSession:
    tls = bounded_tls_context(TLS / "localhost.pem")
    guard = AddressGuard(["localhost"], resolve=loopback, tls=tls, allow_plain_http=True)
    return guard.session(max_connections=2)


async def get(client: aiohttp.ClientSession, server: Server) -> bytes:
    async with client.get(server.url) as response:
        return await response.read()


async def test_data_on_an_idle_connection_closes_it() -> None:
    async with Server(OK).running() as server, session() as client:
        assert [await get(client, server) for _ in range(2)] == [b"ok"] * 2
        (reused,) = server.writers
        reused.write(OK.replace(b"ok", b"no"))
        await server.disconnected.wait()
        assert await get(client, server) == b"ok"


async def test_idle_connections_are_limited() -> None:
    async with AsyncExitStack() as stack:
        servers = [await stack.enter_async_context(Server(OK).running()) for _ in range(5)]
        async with session() as client:
            for server in servers:
                await get(client, server)
            for server in servers[:3]:
                await server.disconnected.wait()
            assert not any(server.disconnected.is_set() for server in servers[3:])


async def test_interim_responses_are_limited() -> None:
    interim = b"HTTP/1.1 102 Processing\r\n\r\n"
    async with Server(interim * (MAX_RESPONSES - 1) + OK).running() as server, session() as client:
        assert await get(client, server) == b"ok"
        server.reply = interim * 20_000 + OK
        with pytest.raises(aiohttp.ClientError):
            await get(client, server)


@pytest.mark.parametrize("use_tls", [False, True])
async def test_data_before_the_end_of_the_stream_is_not_lost(use_tls: bool) -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
    body = bytes(range(256)) * 4_000
    server = Server(b"HTTP/1.0 200 OK\r\n\r\n" + body, hangs_up=True)
    async with server.running(tls if use_tls else None), session() as client:
        assert await get(client, server) == body
