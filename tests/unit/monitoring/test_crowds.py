"""Whoever reaches a node's endpoint takes nothing that its work needs: the files that it may open are few."""

import asyncio
from collections.abc import Iterable, Mapping
from types import SimpleNamespace
from typing import Any, cast

import pytest
from aiohttp import ClientSession, ClientTimeout, web
from support.waiting import TIMEOUT_S

from hourglass.monitoring import status_server
from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.event_loop import EventLoopLag
from hourglass.monitoring.metrics import MetricsExporter

MOST, CROWD = 8, 50
NOTHING = cast(MetricsExporter, SimpleNamespace(render_text=None, lag=EventLoopLag()))


class Node:
    """One that works."""

    main_tasks: Iterable[asyncio.Task[None]] = ()

    def status(self) -> Mapping[str, Any]:
        return {}


async def is_closed(reader: asyncio.StreamReader) -> bool:
    try:
        return not await reader.read()
    except ConnectionError:
        return True


async def test_a_crowd_that_says_nothing_gives_way_and_a_probe_is_answered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(status_server, "MAX_CONNECTIONS", MOST)
    async with status_server.serve_status_api(Node(), NOTHING, ApiConfig(port=0)) as port:
        crowd = [await asyncio.open_connection("127.0.0.1", port) for _ in range(CROWD)]
        crowd[-1][1].write(b"GET /livez HTTP/1.1\r\nHost: half a request")
        async with (
            ClientSession(timeout=ClientTimeout(TIMEOUT_S)) as probe,
            probe.get(f"http://127.0.0.1:{port}/livez") as answer,
        ):
            assert answer.status == 200
        async with asyncio.timeout(TIMEOUT_S):
            # One more than there is room for has come since: the probe.
            assert all([await is_closed(reader) for reader, _ in crowd[: CROWD - MOST + 1]])
        for _, writer in crowd:
            writer.close()


async def take(request: web.Request) -> web.Response:
    """A form."""
    return web.Response(text=str(len(await request.read())))


async def test_a_node_that_stops_waits_for_no_visitor_who_takes_for_ever() -> None:
    # Real time: the limit must stay below aiohttp's default shutdown timeout of 60 s.
    async with asyncio.timeout(50):
        async with status_server.serve_status_api(
            Node(), NOTHING, ApiConfig(port=0), [web.post("/form", take)]
        ) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(
                b"POST /form HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n"
            )
            assert b"100 Continue" in await reader.readline(), "it is being served"
        writer.close()


async def test_a_crowd_that_sends_much_fills_no_memory() -> None:
    async with (
        status_server.serve_status_api(Node(), NOTHING, ApiConfig(port=0), [web.post("/form", take)]) as port,
        ClientSession(timeout=ClientTimeout(TIMEOUT_S)) as visitor,
    ):
        for size, status in ((1_000, 200), (100_000, 413)):
            async with visitor.post(f"http://127.0.0.1:{port}/form", data=bytes(size)) as answer:
                assert answer.status == status


async def test_bad_requests_neither_flood_the_log_nor_leak_secrets(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with status_server.serve_status_api(Node(), NOTHING, ApiConfig(port=0)) as port:
        for wrong in (b"GET /\xff HTTP/1.1", b"GET / HTTP/1.1\r\nAuthorization: Bearer secret\x01"):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(wrong + b"\r\n\r\n")
            assert b" 400 " in await reader.readline()
            writer.close()
    assert not caplog.text


async def test_a_defect_of_our_own_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    async def defect(_: web.Request) -> web.Response:
        raise ZeroDivisionError

    async with (
        status_server.serve_status_api(
            Node(), NOTHING, ApiConfig(port=0), [web.get("/defect", defect)]
        ) as port,
        ClientSession() as visitor,
        visitor.get(f"http://127.0.0.1:{port}/defect") as answer,
    ):
        assert answer.status == 500
    assert "ZeroDivisionError" in caplog.text
