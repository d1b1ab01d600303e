"""No response of one aggregator ends a subscription, or takes the reader's event loop from the others."""

import asyncio
import gzip
import time
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from web_server import listening

from hourglass import Context, Workflow
from hourglass.client import streaming

RESPONSES: dict[str, dict[str, Any]] = {
    "long line": {"body": b"data: " + b"x" * 3_000_000 + b"\n\n"},
    "charset": {"status": 500, "body": b"zz", "headers": {"Content-Type": "text/plain; charset=hex"}},
    "nesting": {"body": b"data: " + b"[" * 100_000 + b"\n\n"},
    "empty lines": {"body": b"\n" * 3_000_000},
    "explanations": {"body": b": waiting: a\n: waiting: b\n" * 100_000},
    "compressed": {"body": gzip.compress(b"\n" * 3_000_000), "headers": {"Content-Encoding": "gzip"}},
}


@pytest.mark.parametrize("kind", RESPONSES)
async def test_no_response_ends_or_starves_a_reader(kind: str) -> None:
    workflow, answered = Workflow("perps"), asyncio.Event()

    @workflow.continuous(operator_set=1, threshold="67%", timeout="1h", interval="1s", keep="latest")
    async def prices(ctx: Context) -> dict[str, int]:
        return {}

    async def answer(_: web.Request) -> web.Response:
        answered.set()
        return web.Response(**RESPONSES[kind])

    registered: Any = SimpleNamespace(definition=workflow.compile(), version=1, workflow_id=bytes(32))
    async with listening(web.get("/{path:.*}", answer)) as url:
        connection: Any = SimpleNamespace(chain=None, sources=SimpleNamespace(token=None, aggregators=[url]))
        reading = asyncio.ensure_future(anext(streaming.verified_proofs(connection, registered, 0, b"")))
        await answered.wait()
        began = time.thread_time()
        ended, _ = await asyncio.wait([reading], timeout=0.5)
        used_s = time.thread_time() - began
        reading.cancel()
        await asyncio.wait([reading])
    assert not ended
    assert used_s < 0.25
