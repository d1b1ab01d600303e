"""Endpoints of every kind, with headers and without, before one real chain."""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import SharedChain
from support.servers.web_server import listening
from support.waiting import TIMEOUT_S

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, EndpointConfig, HeadersConfig
from hourglass.chain.endpoints.opening import open_endpoint
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.web3_provider import subscribe_new_heads
from hourglass.devtools.bench.endpoint_proxy import EndpointProxy, endpoint_proxy
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import ONE_PHASE

SECRET = "Bearer 5ec2e7-t0ken"
WANTED = {"Authorization": SECRET, "X-Api-Key": "0ther-5ec2e7"}
LINES = "".join(f"{name}: {value}\n" for name, value in WANTED.items())
VARIABLE = "HEADERS_OF_A_TEST"

Guarded = Callable[[], AbstractAsyncContextManager[tuple[ChainUnderTest, EndpointProxy]]]


@pytest.fixture
def guarded(shared_chain: SharedChain) -> Guarded:
    """A chain, and an endpoint before it that asks for headers."""

    @asynccontextmanager
    async def opened() -> AsyncIterator[tuple[ChainUnderTest, EndpointProxy]]:
        async with shared_chain.world() as world:
            assert isinstance(world.chain, EvmChain)
            async with endpoint_proxy(world.chain.rpc.url, WANTED) as proxy:
                yield world, proxy

    return opened


def refusal(request_id: int, words: str) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": request_id, "error": {"code": -32000, "message": words}}


def config(world: ChainUnderTest, **settings: Any) -> ChainConfig:
    settings |= {"chain_id": world.chain.chain_id, "state_machine": str(world.chain.state_machine)}
    return ChainConfig.model_validate(settings)


async def test_the_proxy_passes_a_batch_on_and_counts_each_request_in_it(guarded: Guarded) -> None:
    methods = ("eth_chainId", "eth_blockNumber", "eth_chainId")
    batch = [
        {"jsonrpc": "2.0", "id": at, "method": method, "params": []} for at, method in enumerate(methods)
    ]
    async with guarded() as (_, proxy), proxy.session.post(proxy.url, json=batch, headers=WANTED) as answer:
        assert answer.status == 200
        assert len(await answer.json()) == len(batch)
    assert proxy.request_counts == {"eth_chainId": 2, "eth_blockNumber": 1}


async def test_each_endpoint_gets_its_headers_from_a_file_or_the_environment(
    guarded: Guarded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "headers"
    file.write_text(LINES)
    monkeypatch.setenv(VARIABLE, LINES)
    async with guarded() as (world, proxy), guarded() as (_, other):
        urls = {"rpc_url": proxy.url, "fallback_rpc_urls": [other.websocket_url]}
        headers = {"rpc_headers": {"env": VARIABLE}, "fallback_rpc_headers": [{"file": str(file)}]}
        async with EvmChain.connect(config(world, quorum=2, **urls, **headers)) as chain:
            assert await chain.aggregators() == await world.chain.aggregators()
        assert proxy.request_counts["eth_call"]
        assert other.request_counts["eth_call"]
    assert VARIABLE not in os.environ, "or the AVS's code had it"


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_without_its_headers_an_endpoint_is_unreachable_and_says_why(
    scheme: str, guarded: Guarded
) -> None:
    async with guarded() as (world, proxy):
        with pytest.raises(ChainError, match="HTTP 401 on eth_chainId") as refused:
            async with EvmChain.connect(config(world, rpc_url=proxy.url.replace("http", scheme, 1))):
                pass
    assert refused.value.reason is Reason.CHAIN_UNREACHABLE


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_headers_echoed_by_an_endpoint_are_redacted(scheme: str, tmp_path: Path) -> None:
    async def repeat(request: web.Request) -> web.StreamResponse:
        said = f"who is {dict(request.headers)}, or {SECRET.split()[1]}?"
        if "Upgrade" not in request.headers:
            return web.json_response(refusal(1, said))
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_json(refusal(message.json()["id"], said))
        return socket

    file = tmp_path / "headers"
    file.write_text(LINES)
    async with listening(web.route("*", "/", repeat)) as url:
        endpoint = EndpointConfig(url.replace("http", scheme, 1), HeadersConfig(file=file))
        async with open_endpoint(endpoint, TIMEOUT_S) as rpc:
            with pytest.raises(RpcRefusedError, match="who is") as refused:
                await rpc.request("eth_chainId")
            shown = f"{refused.value!s} {refused.value!r} {rpc!r} {endpoint!r}"
    assert not [secret for secret in ("5ec2e7", "t0ken") if secret in shown]


async def test_headers_are_not_shown_to_whomever_an_endpoint_redirects_to(tmp_path: Path) -> None:
    seen = []

    async def elsewhere(request: web.Request) -> web.Response:
        seen.append(request)
        return web.json_response({"id": 1, "result": "0x1"})

    async def redirect(_: web.Request) -> web.Response:
        raise web.HTTPTemporaryRedirect(other)

    file = tmp_path / "headers"
    file.write_text(LINES)
    async with (
        listening(web.post("/", elsewhere)) as other,
        listening(web.post("/", redirect)) as url,
        open_endpoint(EndpointConfig(url, HeadersConfig(file=file)), TIMEOUT_S) as rpc,
    ):
        with pytest.raises(ChainError, match=f"redirects to {other}. Configure that URL"):
            await rpc.request("eth_chainId")
    assert not seen


@pytest.mark.parametrize("status", [301, 302, 307, 308])
async def test_where_an_endpoint_redirects_to_the_same_question_is_asked(status: int) -> None:
    """HTTP clients make a GET of a POST after 301 and 302."""

    async def elsewhere(request: web.Request) -> web.Response:
        asked = await request.json()
        return web.json_response({"id": 1, "result": f"0x{len(asked['method'])}"})

    async def redirect(_: web.Request) -> web.Response:
        return web.Response(status=status, headers={"Location": "/v2/"})

    both = listening(web.post("/", redirect), web.post("/v2/", elsewhere))
    async with both as url, open_endpoint(EndpointConfig(url), TIMEOUT_S) as rpc:
        assert await rpc.request("eth_chainId") == "0x11"


async def test_an_endpoint_that_redirects_for_ever_is_left() -> None:
    async def redirect(_: web.Request) -> web.Response:
        raise web.HTTPMovedPermanently("/")

    async with (
        listening(web.post("/", redirect)) as url,
        open_endpoint(EndpointConfig(url), TIMEOUT_S) as rpc,
    ):
        with pytest.raises(ChainError, match="redirects to"):
            await rpc.request("eth_chainId")


@pytest.mark.parametrize("lines", ["s3cr3t", "Authorization:", "Two Words: s3cr3t", "A: s3cr3t\x07"])
async def test_invalid_header_is_rejected_and_not_shown(lines: str, tmp_path: Path) -> None:
    file = tmp_path / "headers"
    file.write_text(lines)
    with pytest.raises(ConfigError, match="must have the form `Header-Name: value`") as refused:
        async with open_endpoint(EndpointConfig("http://a", HeadersConfig(file=file)), 1.0):
            pass
    assert "s3cr3t" not in str(refused.value)


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_events_are_the_same_over_each_kind_of_several_contracts_too(
    scheme: str, shared_chain: SharedChain
) -> None:
    async with shared_chain.world() as world:
        await world.register_and_execute(ONE_PHASE)
        assert isinstance(world.chain, EvmChain)
        url = world.chain.rpc.url.replace("http", scheme, 1)
        async with EvmChain.connect(config(world, rpc_url=url)) as chain:
            first, head = await chain.start_block(), await chain.head()
            truth = await world.chain.events(first, head.number)
            assert await chain.events(first, head.number) == truth
            assert await chain.events_in_block(head) == await world.chain.events_in_block(head)
            addresses = [str(world.chain.state_machine), str(world.avs)]
            query = {"address": addresses, "fromBlock": hex(first), "toBlock": hex(head.number)}
            assert await chain.logs(query, tuple) == await world.chain.logs(query, tuple) != ()


# ── WebSocket and IPC ─────────────────────────────────────────────────────────────────────────────────


async def test_a_websocket_that_hangs_costs_its_time_limit_and_no_processor() -> None:
    async def hang(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for _ in socket:
            pass
        return socket

    async with (
        listening(web.get("/", hang)) as url,
        open_endpoint(EndpointConfig(url.replace("http", "ws")), 0.5) as rpc,
    ):
        before = os.times()
        with pytest.raises(ChainError) as silent:
            await rpc.request("eth_chainId")
        after = os.times()
    assert silent.value.reason is Reason.CHAIN_UNREACHABLE
    assert after.user + after.system - before.user - before.system < 0.2


async def test_new_blocks_with_long_extra_data_are_announced() -> None:
    """As on chains with proof of authority."""
    head = {"number": "0x7", "extraData": "0x" + "5e" * 97}

    async def announce(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_json({"jsonrpc": "2.0", "id": message.json()["id"], "result": "0x1"})
            told = {"subscription": "0x1", "result": head}
            await socket.send_json({"jsonrpc": "2.0", "method": "eth_subscription", "params": told})
        return socket

    async with (
        listening(web.get("/", announce)) as url,
        aclosing(subscribe_new_heads(url.replace("http", "ws", 1), TIMEOUT_S)) as heads,
    ):
        assert await anext(heads) == 7


@pytest.mark.parametrize("kind", ["ws", "ipc"])
async def test_an_answer_that_is_far_too_long_is_a_rejection_of_that_request_alone(
    kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So that events are asked for in smaller parts."""
    monkeypatch.setattr("hourglass.chain.endpoints.web3_provider.MAX_RESPONSE_BYTES", 100_000)

    def answer(asked: dict[str, Any]) -> dict[str, Any]:
        found = ["0x" + "00" * 200_000] if asked["method"] == "eth_getLogs" else "0x1"
        return {"jsonrpc": "2.0", "id": asked["id"], "result": found}

    async with serving(kind, answer, tmp_path) as url, open_endpoint(EndpointConfig(url), TIMEOUT_S) as rpc:
        logs, *others = await asyncio.gather(
            rpc.request("eth_getLogs", {"address": "0x" + "00" * 20}),
            *(rpc.request("eth_chainId") for _ in range(5)),
            return_exceptions=True,
        )
    assert isinstance(logs, RpcRefusedError)
    assert "longer than" in str(logs)
    assert others == ["0x1"] * 5


@asynccontextmanager
async def serving(
    kind: str, answer: Callable[[dict[str, Any]], dict[str, Any]], folder: Path
) -> AsyncIterator[str]:
    """An endpoint of this kind that answers so."""

    async def talk(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_json(answer(message.json()))
        return socket

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            writer.write(json.dumps(answer(json.loads(line))).encode() + b"\n")
        writer.close()

    if kind == "ws":
        async with listening(web.get("/", talk)) as url:
            yield url.replace("http", "ws", 1)
    else:
        socket = folder / "node.ipc"
        async with await asyncio.start_unix_server(serve, socket):
            yield f"ipc://{socket}"
