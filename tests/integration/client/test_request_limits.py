"""A connection cannot make a node's HTTP servers hold more than a small amount of input."""

import asyncio
import tracemalloc
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from unittest.mock import Mock

import pytest
from aiohttp import web
from support.waiting import TIMEOUT_S

from hourglass.monitoring import request_limits
from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.status_server import Listener, serve_application

START = b"GET / HTTP/1.1\r\nHost: x\r\n"
EVENTS = b"GET /events HTTP/1.1\r\nHost: x\r\n"
LARGE_HEADERS = b"".join(b"X-%d: %b\r\n" % (n, b"a" * 8_000) for n in range(120))
SMALL_HEADERS = b"".join(b"X%d:ab\r\n" % n for n in range(120))


@asynccontextmanager
async def connected() -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    async def events(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        with suppress(ConnectionError):
            while True:
                await response.write(b"data:\n\n")
                # Real time: the pause sets the rate of the endless response.
                await asyncio.sleep(0.02)
        return response

    application = web.Application()
    application.add_routes([web.get("/events", events)])
    async with serve_application(application, Listener("api", ApiConfig(port=0), 8)) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        try:
            yield reader, writer
        finally:
            writer.transport.abort()


@pytest.mark.parametrize(
    "sent",
    [
        EVENTS + b"\r\n" + (START + LARGE_HEADERS + b"\r\n") * 3,
        EVENTS + b"\r\n" + (START + SMALL_HEADERS + b"\r\n") * 31,
        EVENTS + b"\r\n" + (START + SMALL_HEADERS + b"\r\n") * 4 + START + LARGE_HEADERS,
        EVENTS + b"\r\n" + (START + b"\r\n") * 1_000,
        EVENTS + b"Content-Length: 9000000\r\n\r\n" + bytes(1_000_000),
        EVENTS + b"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n" + bytes(1_000_000),
        START + LARGE_HEADERS,
    ],
    ids=["large headers", "many headers", "both", "many requests", "body", "upgrade", "unfinished"],
)
async def test_pending_request_input_is_bounded(sent: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_limits, "CLOSE_DELAY_S", 0.1)
    async with connected() as (reader, writer):
        writer.write(sent)
        tracemalloc.start()
        try:
            with suppress(ConnectionError):
                await asyncio.wait_for(reader.read(), TIMEOUT_S)
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    # The peak includes the event loop's read buffers of 256 KiB.
    assert peak < 1_000_000


async def test_completed_requests_do_not_count_against_a_connection() -> None:
    request = START + b"Cookie: " + b"a" * 4_000 + b"\r\nContent-Length: 500\r\n\r\n" + bytes(500)
    async with connected() as (reader, writer):
        for _ in range(100):
            writer.write(request * 2)
            for _ in range(2):
                await reader.readuntil(b"404: Not Found")
        writer.write(EVENTS + b"\r\n")
        assert b"200 OK" in await reader.readuntil(b"data:")


def test_headers_without_spaces_do_not_raise_the_input_limit() -> None:
    http, request = Mock(), START + SMALL_HEADERS + b"\r\n"
    connection = request_limits.LimitedConnection(http, {})
    connection.connection_made(Mock())
    connection.data_received(request)
    for _ in range(20):
        connection.data_received(request)
        connection.release(Mock(content=Mock(total_bytes=0)))
    assert connection._unanswered == request


async def test_closing_connection_with_unsent_data_frees_its_slot() -> None:
    transports = asyncio.Queue[asyncio.Transport]()

    async def stall(request: web.Request) -> web.Response:
        request.transport.write(bytes(2**24))
        transports.put_nowait(request.transport)
        request.protocol.force_close()  # aiohttp does this when a connection has been idle for an hour.
        return web.Response()

    application = web.Application()
    application.add_routes([web.get("/", stall)])
    async with serve_application(application, Listener("api", ApiConfig(port=0), 1)) as port:
        _, first = await asyncio.open_connection("127.0.0.1", port)
        first.write(START + b"\r\n")
        stalled = await transports.get()
        assert stalled.get_write_buffer_size()
        reader, second = await asyncio.open_connection("127.0.0.1", port)
        second.write(EVENTS + b"\r\n")
        await reader.readline()
        assert not stalled.get_write_buffer_size()
        for writer in (first, second):
            writer.transport.abort()
