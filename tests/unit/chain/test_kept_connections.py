"""Connections to an endpoint without TLS: every way in which a server may say where its answer ends."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest

from hourglass.chain.endpoints.keep_alive import HttpAnswer, KeptConnections, ServerDisconnectedError

MOST = 100
OK = b"HTTP/1.1 200 OK\r\n"


@asynccontextmanager
async def answering(*answers: bytes) -> AsyncIterator[tuple[KeptConnections, list[int]]]:
    """A server that gives these one after another, each byte by itself, and the requests on each connection."""
    left, counts, ended = list(answers), list[int](), list[asyncio.Event]()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        ended.append(asyncio.Event())
        with suppress(ConnectionError, asyncio.IncompleteReadError):
            await talk(reader, writer)
        writer.close()
        ended[-1].set()

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        counts.append(0)
        while head := await reader.readuntil(b"\r\n\r\n"):
            await reader.readexactly(int(head.rpartition(b": ")[2]))
            counts[-1] += 1
            answer = left.pop(0)
            for place in range(len(answer)):
                writer.write(answer[place : place + 1])
                await writer.drain()
                await asyncio.sleep(0)
            if b"Content-Length" not in answer and b"chunked" not in answer:
                return

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        connections = KeptConnections.to(f"http://127.0.0.1:{port}/key", {}, MOST)
        assert connections is not None
        yield connections, counts
        connections.close()
        for one in ended:
            await one.wait()


async def test_an_answer_ends_by_its_length_its_last_chunk_or_its_connection() -> None:
    whole = OK + b"Content-Length: 4\r\n\r\nbody"
    chunked = OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\nbo\r\n2;x=y\r\ndy\r\n0\r\n\r\n"
    until_closed = OK + b"Connection: close\r\n\r\nbody"
    async with answering(whole, chunked, until_closed, whole) as (connections, counts):
        for _ in range(4):
            assert await connections.post(b"{}") == HttpAnswer(200, b"body")
        assert counts == [3, 1]


async def test_an_answer_that_is_too_long_is_not_read_to_its_end() -> None:
    async with answering(OK + b"Content-Length: 150\r\n\r\n" + bytes(150)) as (connections, _):
        assert await connections.post(b"{}") == HttpAnswer(200, None)


async def test_a_connection_that_ends_before_its_answer_is_told_as_such() -> None:
    async with answering(b"") as (connections, _):
        with pytest.raises(ServerDisconnectedError):
            await connections.post(b"{}")


def test_tls_and_credentials_are_left_to_the_library() -> None:
    assert KeptConnections.to("https://example.org", {}, MOST) is None
    assert KeptConnections.to("http://user:word@example.org", {}, MOST) is None


async def test_a_connection_whose_request_outlasts_the_close_is_closed_after_it() -> None:
    async with answering(OK + b"Content-Length: 4\r\n\r\nbody") as (connections, counts):
        asked = asyncio.create_task(connections.post(b"{}"))
        while not counts:
            await asyncio.sleep(0)
        connections.close()
        assert await asked == HttpAnswer(200, b"body")
