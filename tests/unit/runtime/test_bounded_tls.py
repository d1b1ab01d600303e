"""TLS connections to untrusted servers, on both event loops."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import uvloop
from support.waiting import TIMEOUT_S

from hourglass.runtime.bounded_connector import BoundedConnector, bounded_tls_context

TLS = Path(__file__).parents[2] / "tls"
HELLO_REQUEST = b"\x16\x03\x03\x00\x04" + bytes(4)
Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
pytestmark = pytest.mark.parametrize("new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop])


@asynccontextmanager
async def serving(serve: Serve) -> AsyncIterator[int]:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with suppress(OSError):
                await serve(reader, writer)
                await reader.read()
        finally:
            writer.transport.abort()
            done.set()

    done = asyncio.Event()
    async with await asyncio.start_server(handle, "127.0.0.1", 0) as server:
        try:
            yield server.sockets[0].getsockname()[1]
        finally:
            await done.wait()


def fetch(new_loop: Any, serve: Serve, *, trusted: bool = True) -> bytes:
    async def main() -> bytes:
        context = bounded_tls_context(TLS / "localhost.pem") if trusted else None
        async with (
            asyncio.timeout(TIMEOUT_S),
            serving(serve) as port,
            aiohttp.ClientSession(connector=BoundedConnector(context)) as session,
            session.get(f"https://127.0.0.1:{port}/", server_hostname="localhost") as response,
        ):
            return await response.read()

    with asyncio.Runner(loop_factory=new_loop) as runner:
        return runner.run(main())


def responding(records: list[bytes], *, is_damaged: bool = False) -> Serve:
    """Send a body in the given TLS records, and end it with close_notify or with a damaged record."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_side=True)
        while True:
            with suppress(ssl.SSLWantReadError):
                tls.read(65536)
                break
            writer.write(outgoing.read())
            if not (data := await reader.read(65536)):
                return
            incoming.write(data)
        length = b"Content-Length: 100\r\n" if is_damaged else b""
        for record in (b"HTTP/1.1 200 OK\r\n" + length + b"\r\n", *records):
            tls.write(record)
        if not is_damaged:
            with suppress(ssl.SSLWantReadError):
                tls.unwrap()
        writer.write(outgoing.read() + (b"\x17\x03\x03\x00\x20" + bytes(32) if is_damaged else b""))

    return serve


def test_endless_handshake_is_cut_off(new_loop: Any) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(65536)
        writer.write(HELLO_REQUEST * 40_000)

    with pytest.raises(aiohttp.ClientConnectorError) as caught:
        fetch(new_loop, serve)
    assert "handshake has over" in str(caught.value.os_error)


def test_response_in_tiny_records_arrives_whole(new_loop: Any) -> None:
    assert fetch(new_loop, responding([b"a"] * 20_000)) == b"a" * 20_000


def test_large_response_arrives_whole(new_loop: Any) -> None:
    records = [bytes([number]) * 16_000 for number in range(200)]
    assert fetch(new_loop, responding(records)) == b"".join(records)


def test_damaged_record_fails_the_request(new_loop: Any) -> None:
    with pytest.raises(aiohttp.ClientError):
        fetch(new_loop, responding([b"a"], is_damaged=True))


def test_untrusted_certificate_is_rejected(new_loop: Any) -> None:
    with pytest.raises(aiohttp.ClientConnectorCertificateError):
        fetch(new_loop, responding([]), trusted=False)
