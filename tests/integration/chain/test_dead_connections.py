"""A request to a chain endpoint succeeds although its connection has died without being closed."""

import asyncio
import json
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest
import uvloop
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from support.servers.forgetful_nat import MAX_UNACKNOWLEDGED_S, ForgetfulNat, forgetful_nat
from support.waiting import TIMEOUT_S

from agent.signer.config import RemoteSignerConfig
from hourglass.cerberus.config import CerberusConfig
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.aiohttp_session import HttpPool, HttpResponse, ServerDisconnectedError
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.web3_provider import open_without_middleware
from hourglass.chain.loop_time import loop_time
from hourglass.common import dead_connections
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated

POOLED = 3
REVERTED, NONCE_USED, NO_FUNDS = "execution reverted", "nonce too low", "insufficient funds"


async def at_once() -> None:
    pass


@asynccontextmanager
async def endpoint(before_response: Callable[[], Awaitable[object]] = at_once) -> AsyncIterator[ForgetfulNat]:
    """An HTTP and WebSocket endpoint behind a NAT. It responds with the method, or with the error that is asked for."""

    async def respond_to(call: dict | list) -> dict | list:
        if isinstance(call, list):
            return [await respond_to(each) for each in call]
        await before_response()
        match call["params"]:
            case [str(message), *_] if message in (REVERTED, NONCE_USED, NO_FUNDS):
                return {"jsonrpc": "2.0", "id": call["id"], "error": {"code": -32000, "message": message}}
        return {"jsonrpc": "2.0", "id": call["id"], "result": call["method"]}

    async def serve(request: web.BaseRequest) -> web.StreamResponse:
        if request.method == "POST":
            return web.json_response(await respond_to(await request.json()))
        connection = web.WebSocketResponse()
        await connection.prepare(request)
        async for message in connection:
            await connection.send_json(await respond_to(json.loads(message.data)))
        return connection

    async with RawTestServer(serve) as server, forgetful_nat(server.port) as nat:
        yield nat


def connect(scheme: str, nat: ForgetfulNat):
    url = f"{scheme}://127.0.0.1:{nat.port}"
    return open_rpc(url, TIMEOUT_S) if scheme == "http" else open_without_middleware(url, TIMEOUT_S, {})


@pytest.mark.parametrize("scheme", ["http", "ws"])
@pytest.mark.parametrize("concurrent", [1, 5])
async def test_requests_on_a_dead_connection_are_repeated_on_a_new_one(scheme: str, concurrent: int) -> None:
    async with endpoint() as nat, connect(scheme, nat) as rpc:
        await rpc.request("eth_call", {}, "latest")
        nat.forget()
        results = await asyncio.gather(*(rpc.request("eth_call", {}, "latest") for _ in range(concurrent)))
        assert results == ["eth_call"] * concurrent


async def test_the_other_idle_connections_are_not_tried_after_a_dead_one() -> None:
    barriers = [asyncio.Barrier(POOLED)]
    async with endpoint(lambda: barriers[-1].wait()) as nat, connect("http", nat) as rpc:
        await asyncio.gather(*(rpc.request("eth_sendRawTransaction", "0x") for _ in range(POOLED)))
        barriers.append(asyncio.Barrier(1))
        nat.forget()
        for _ in range(2):
            assert await rpc.request("eth_chainId") == "eth_chainId"
        assert len(nat.clients) == POOLED + 1


async def test_a_timeout_also_ends_the_use_of_the_other_idle_connections(monkeypatch) -> None:
    monkeypatch.setattr("hourglass.chain.endpoints.aiohttp_session.fail_when_dead", lambda _: None)
    barriers = [asyncio.Barrier(POOLED)]
    async with endpoint(lambda: barriers[-1].wait()) as nat, connect("http", nat) as rpc:
        await asyncio.gather(*(rpc.request("eth_sendRawTransaction", "0x") for _ in range(POOLED)))
        barriers.append(asyncio.Barrier(1))
        nat.forget()
        rpc.timeout_s = 0.01
        with pytest.raises(ChainError, match="TimeoutError"):
            await rpc.request("eth_sendRawTransaction", "0x")
        rpc.timeout_s = TIMEOUT_S
        assert await rpc.request("eth_chainId") == "eth_chainId"


@pytest.mark.parametrize(
    "method", ["debug_traceTransaction", "debug_traceCall", "txpool_status", "web3_clientVersion"]
)
async def test_reads_outside_the_eth_namespace_are_repeated(method: str) -> None:
    async with endpoint() as nat, connect("http", nat) as rpc:
        await rpc.request(method)
        nat.forget()
        assert await rpc.request(method) == method


def test_a_batch_on_a_dead_connection_does_not_delay_the_failover(monkeypatch) -> None:
    posts = []

    async def post_to_a_machine_that_is_off(_pool, _url, data: bytes):
        posts.append(data)
        if len(posts) == 1:
            await asyncio.sleep(dead_connections.MAX_UNACKNOWLEDGED_S)
            raise ServerDisconnectedError
        await asyncio.Event().wait()

    async def seconds_until_both_fail() -> float:
        async with open_rpc("http://127.0.0.1:1", 10) as rpc:
            began = loop_time()
            failures = await asyncio.gather(
                *(rpc.request("eth_chainId") for _ in range(2)), return_exceptions=True
            )
            assert [failure.reason for failure in failures] == [Reason.CHAIN_UNREACHABLE] * 2
            return loop_time() - began

    monkeypatch.setattr(HttpPool, "post", post_to_a_machine_that_is_off)
    assert run_simulated(seconds_until_both_fail, 0) == pytest.approx(10)


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_a_large_request_waits_for_an_endpoint_that_has_stopped_reading(scheme: str) -> None:
    async with endpoint() as nat, connect(scheme, nat) as rpc:
        await rpc.request("eth_chainId")
        # Real time: the stall is the injected fault. It outlasts the limit on both the old and a new connection.
        nat.stall(6 * MAX_UNACKNOWLEDGED_S, except_handshakes=True)
        transaction = "0x" + random.Random(0).randbytes(450_000).hex()
        assert await rpc.request("eth_sendRawTransaction", transaction) == "eth_sendRawTransaction"


@pytest.mark.parametrize(
    ("settings", "name"),
    [(ChainConfig, "request_timeout_s"), (RemoteSignerConfig, "timeout_s"), (CerberusConfig, "timeout_s")],
)
def test_each_default_timeout_leaves_time_to_repeat_a_request(settings, name: str) -> None:
    assert settings.model_fields[name].default - dead_connections.MAX_UNACKNOWLEDGED_S >= 2


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_a_repeated_transaction_whose_nonce_is_used_has_an_unknown_outcome(scheme: str) -> None:
    async with endpoint() as nat, connect(scheme, nat) as rpc:
        with pytest.raises(RpcRefusedError, match=NONCE_USED):
            await rpc.request("eth_sendRawTransaction", NONCE_USED)
        nat.forget()
        with pytest.raises(ChainError) as failure:
            await rpc.request("eth_sendRawTransaction", NONCE_USED)
        assert failure.value.reason is Reason.CHAIN_UNREACHABLE
        nat.forget()
        with pytest.raises(RpcRefusedError, match=NO_FUNDS):
            await rpc.request("eth_sendRawTransaction", NO_FUNDS)


@pytest.mark.parametrize("latency_s", [0.1, 3.1, 5.1, 9.9])
@pytest.mark.parametrize("reads", [0, 1, 40])
def test_an_endpoint_that_responds_within_the_timeout_never_counts_as_down(
    monkeypatch, latency_s, reads
) -> None:
    def respond_to(call: dict | list) -> dict | list:
        if isinstance(call, list):
            return [respond_to(each) for each in call]
        outcome = {"error": {"message": REVERTED}} if call["method"] == "eth_call" else {"result": "0x1"}
        return {"id": call["id"], **outcome}

    async def post_slowly(_pool, _url, data: bytes) -> HttpResponse:
        await asyncio.sleep(latency_s)
        return HttpResponse(200, json.dumps(respond_to(json.loads(data))).encode())

    async def outcomes() -> list:
        async with open_rpc("http://127.0.0.1:1", 10) as rpc:
            others = (rpc.request("eth_chainId") for _ in range(reads))
            return await asyncio.gather(
                rpc.request("eth_call", {}, "latest"), *others, return_exceptions=True
            )

    monkeypatch.setattr(HttpPool, "post", post_slowly)
    revert, *results = run_simulated(outcomes, 0)
    assert isinstance(revert, RpcRefusedError)
    assert results == ["0x1"] * reads


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_a_connection_that_has_just_closed_is_left_alone(run) -> None:
    """A WebSocket still delivers the responses that arrived before it closed."""

    async def descriptor_after_closing() -> int:
        async with endpoint() as nat:
            _, writer = await asyncio.open_connection("127.0.0.1", nat.port)
            connection = writer.get_extra_info("socket")
            writer.close()
            await writer.wait_closed()
            dead_connections.fail_when_dead(connection)
            return connection.fileno()

    assert run(descriptor_after_closing()) == -1


async def test_a_request_that_is_unsafe_to_repeat_fails_on_a_dead_connection() -> None:
    async with endpoint() as nat, connect("http", nat) as rpc:
        await rpc.request("evm_mine")
        nat.forget()
        with pytest.raises(ChainError, match="ServerDisconnectedError") as failure:
            await rpc.request("evm_mine")
        assert failure.value.reason is Reason.CHAIN_UNREACHABLE
        assert len(nat.clients) == 1


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_a_slow_endpoint_keeps_its_connection(scheme: str) -> None:
    # Real time: the slow response is the injected fault.
    async with endpoint(lambda: asyncio.sleep(3 * MAX_UNACKNOWLEDGED_S)) as nat, connect(scheme, nat) as rpc:
        # The limit applies only to a connection that is used again.
        await rpc.request("eth_chainId")
        assert await rpc.request("eth_call", {}, "latest") == "eth_call"
        assert len(nat.clients) == 1
