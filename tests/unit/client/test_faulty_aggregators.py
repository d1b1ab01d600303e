"""No response of one aggregator ends a subscription, or takes the reader's event loop from the others."""

import asyncio
import gzip
import json
import time
from contextlib import aclosing
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from simulation.virtual_http import on_virtual_time_with_http
from support import samples
from support.servers.web_server import listening
from support.waiting import TIMEOUT_S

from hourglass import Context, Workflow, key_id
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.operations import streaming
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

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


async def test_a_redirect_is_rejected_and_another_aggregator_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    workflow, followed, warnings = Workflow("perps"), [], asyncio.Queue[str]()
    proof = StreamProof(1, 1, samples.MACHINE, 1, 1, 0, StreamValue(1, 1, bytes(32)), b"")

    @workflow.continuous(operator_set=1, threshold="67%", timeout="1h", interval="1s", keep="latest")
    async def price(ctx: Context) -> int:
        return 0

    async def check(*_: object) -> None:
        pass

    async def record(request: web.Request) -> web.Response:
        followed.append(request.path)
        return web.Response()

    async def redirect(_: web.Request) -> web.Response:
        return web.Response(status=307, headers={"Location": target})

    async def answer(_: web.Request) -> web.Response:
        assert "answered with a redirect" in await warnings.get()
        return web.Response(text=f"data: {json.dumps({'proof': proof.encode().hex()})}\n\n")

    monkeypatch.setattr(streaming.StreamVerifier, "check", check)
    monkeypatch.setattr(
        streaming, "log", SimpleNamespace(warning=lambda _, url, error: warnings.put_nowait(error))
    )
    registered: Any = SimpleNamespace(definition=workflow.compile(), version=1, workflow_id=bytes(32))
    async with (
        listening(web.get("/{path:.*}", record)) as target,
        listening(web.get("/{path:.*}", redirect)) as redirecting,
        listening(web.get("/{path:.*}", answer)) as honest,
    ):
        sources = SimpleNamespace(token=None, aggregators=[redirecting, honest])
        connection: Any = SimpleNamespace(chain=None, sources=sources)
        async with aclosing(streaming.verified_proofs(connection, registered, 0, b"")) as proofs:
            assert await asyncio.wait_for(anext(proofs), TIMEOUT_S) == proof
    assert not followed


@pytest.mark.parametrize("keys", [["K0", "K1"], ["K0", "K1", "DELISTED"]])
@on_virtual_time_with_http
async def test_a_faster_aggregator_cannot_hide_keys(keys: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    workflow, tree = Workflow("perps"), KeyedTree.from_mapping({"K0": (1, 0), "K1": (2, 0)})
    signed = StreamValue(1, 1, tree.root, bytes(32), StreamFormat.KEYED)
    whole = StreamProof(1, 1, samples.MACHINE, 1, 1, 0, signed, b"", tree=tree)

    @workflow.continuous(operator_set=1, threshold="67%", timeout="1h", interval="1s", keep="latest")
    async def prices(ctx: Context) -> dict[str, int]:
        return {}

    async def check(_: object, proof: StreamProof) -> None:
        assert all(leaf.root == tree.root for leaf in proof.keyed)

    def serving(served: list[str], delay_s: float) -> Any:
        async def answer(_: web.Request) -> web.Response:
            await asyncio.sleep(delay_s)
            proof = whole.with_keys([key_id(key) for key in served])
            return web.Response(text=f"data: {json.dumps({'proof': proof.encode().hex()})}\n\n")

        return listening(web.get("/{path:.*}", answer))

    monkeypatch.setattr(streaming.StreamVerifier, "check", check)
    registered: Any = SimpleNamespace(definition=workflow.compile(), version=1, workflow_id=bytes(32))
    async with serving([], 0) as hiding, serving(["K0", "K1"], 0.03) as honest:
        connection: Any = SimpleNamespace(
            chain=None, sources=SimpleNamespace(token=None, aggregators=[hiding, honest])
        )
        chosen = {key_id(key): key for key in keys}
        async with aclosing(streaming.verified_proofs(connection, registered, 0, b"", keys=chosen)) as proofs:
            assert len((await anext(proofs)).keyed) == 2
