"""One creator's chain reads affect neither the agent nor another creator. The endpoints are loopback servers."""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, closing, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import web
from support import samples
from support.waiting import TIMEOUT_S

from agent.conditions.condition import ConditionMet
from agent.host.chain_budget import (
    MAX_CONCURRENT_REQUESTS,
    MAX_RESPONSE_BYTES,
    BudgetedRpc,
    ChainBudget,
    open_budgeted_rpc,
)
from agent.host.client import Host, HostedRpc
from agent.host.messages import HostSettings, decode_error, encode_error
from agent.node_io import Connections, NodeIO
from agent.performers.python_process import start_process
from agent.reading.chain_reads import MAX_CONCURRENT_READS, ChainReads
from agent.reading.read_limits import MAX_BYTES
from agent.reading.read_point import ReadBlock, ReadPoint
from agent.releases.state import CreatorState
from agent.rules.checks import ChainSnapshot, Identity
from agent.verification.pipeline import ExecutionOrigin
from hourglass.certificate.slots import ContractKind
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.pacing import limit_rate_limit_waits
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.trigger_conditions import CallReturnsTrue, DynamicCondition
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.handler.chain_reads import ChainReadError
from hourglass.workflow.identifiers import Address, ReleaseId
from hourglass.workflow.phases import PhaseType

TARGET = Address(b"\x11" * 20)
Answer = Callable[[list[Any]], Awaitable[dict[str, Any]]]


@asynccontextmanager
async def endpoint(answer: Answer, scheme: str) -> AsyncIterator[str]:
    async def respond(request: dict[str, Any]) -> dict[str, Any]:
        body: dict[str, Any]
        match request["method"]:
            case "eth_chainId":
                body = {"result": hex(31337)}
            case "eth_getBlockByNumber":
                block_hash = "0x" + "ab" * 32
                body = {
                    "result": {
                        "number": "0x64",
                        "timestamp": "0x1000",
                        "hash": block_hash,
                        "parentHash": block_hash,
                    }
                }
            case _:
                body = await answer(request["params"])
        return {"jsonrpc": "2.0", "id": request["id"], **body}

    async def post(request: web.Request) -> web.Response:
        body = await request.json()
        return web.json_response(
            [await respond(r) for r in body] if isinstance(body, list) else await respond(body)
        )

    async def socket(request: web.Request) -> web.WebSocketResponse:
        connection = web.WebSocketResponse(compress=False)
        await connection.prepare(request)
        with suppress(ConnectionError):
            async for message in connection:
                await connection.send_json(await respond(json.loads(message.data)))
        return connection

    async def lines(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError), closing(writer):
            async for line in reader:
                writer.write(json.dumps(await respond(json.loads(line))).encode() + b"\n")

    if scheme == "ipc":
        with TemporaryDirectory() as folder:
            async with await asyncio.start_unix_server(lines, path := f"{folder}/node.ipc"):
                yield path
        return
    app = web.Application()
    app.add_routes([web.post("/", post), web.get("/", socket)])
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield f"{scheme}://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


@asynccontextmanager
async def clients(*answers: Answer, quorum: int = 1, scheme: str = "http") -> AsyncIterator[list[Any]]:
    """Yield the chain clients of the agent and of two creators, as they are inside their hosts."""
    async with AsyncExitStack() as stack:
        urls = [await stack.enter_async_context(endpoint(answer, scheme)) for answer in answers]
        config = ConnectionConfig.model_validate(
            {"rpc_url": urls[0], "fallback_rpc_urls": urls[1:], "chain_id": 31337, "quorum": quorum}
        )
        rpc = await open_endpoints(config, stack, votes_on_head=True)
        agent = EvmChain(rpc, samples.CHAIN_ID, samples.MACHINE, load_contract("WorkflowStateMachine"))
        yield [agent, *[replace(agent, rpc=await open_budgeted_rpc(config, 100, stack)) for _ in range(2)]]


async def test_untrusted_calls_do_not_change_endpoint_health() -> None:
    def client(index: int) -> Answer:
        async def answer(parameters: list[Any]) -> dict[str, Any]:
            return {"result": "0x01" if int(parameters[0]["data"], 16) == index else "0x00"}

        return answer

    async with clients(*map(client, range(3)), quorum=2) as (agent, creator, _):
        head = await agent.head()
        for chain in (creator, agent):
            for outvoted in range(3):
                assert await chain.call_at_block(TARGET, bytes([outvoted]), head) == b"\0"
        assert [member.reason for member in agent.rpc.members] == [None] * 3
        assert await agent.head() == await creator.head() == head


async def test_rate_limit_of_a_creator_causes_no_failover_for_others() -> None:
    async def limited(_: list[Any]) -> dict[str, Any]:
        return {"error": {"code": 429, "message": "too many requests"}}

    async with clients(limited, limited) as (agent, creator, other):
        with pytest.raises(ChainError), limit_rate_limit_waits(0):
            await creator.balance(TARGET)
        assert all(member.failures for member in creator.rpc.rpc.members)
        assert not any(member.failures for member in (*agent.rpc.members, *other.rpc.rpc.members))


async def test_busy_creator_delays_neither_the_agent_nor_another_creator() -> None:
    held, is_full, finish = [], asyncio.Event(), asyncio.Event()

    async def slow(parameters: list[Any]) -> dict[str, Any]:
        held.append(parameters)
        if len(held) == MAX_CONCURRENT_REQUESTS:
            is_full.set()
        await finish.wait()
        return {"result": "0x"}

    async with clients(slow) as (agent, creator, other), asyncio.timeout(TIMEOUT_S):
        head = await agent.head()
        calls = asyncio.gather(*(creator.call_at_block(TARGET, b"", head) for _ in range(120)))
        await is_full.wait()
        assert await agent.head() == await other.head()
        assert len(held) == MAX_CONCURRENT_REQUESTS
        finish.set()
        await calls


@pytest.mark.parametrize("scheme", ["http", "ws"])
@pytest.mark.parametrize("size", [MAX_BYTES + 1, MAX_RESPONSE_BYTES // 2])
async def test_reverts_and_oversized_responses_are_charged(scheme: str, size: int) -> None:
    async def revert(_: list[Any]) -> dict[str, Any]:
        return {"error": {"code": 3, "message": "execution reverted", "data": "0x" + "00" * size}}

    async with clients(revert, scheme=scheme) as (_, creator, _):
        charge = creator.rpc.budget.charge = AsyncMock()
        with pytest.raises(ChainReadError) as caught:
            await (await handler_reads(creator)).call(TARGET, b"")
    assert caught.value.reason is Reason.TOO_MANY_READS
    assert sum(call.args[0] for call in charge.call_args_list) >= 2 * size


def held_answer(size: int) -> tuple[Answer, asyncio.Event, asyncio.Event]:
    """Return an answer of `size` characters, the event that it was requested, and the event that releases it."""
    is_requested, finish = asyncio.Event(), asyncio.Event()

    async def answer(_: list[Any]) -> dict[str, Any]:
        is_requested.set()
        await finish.wait()
        return {"result": "0x" + "0" * size}

    return answer, is_requested, finish


def kept_by(rpc: Any) -> int:
    """Count the requests and responses that a WebSocket or IPC connection holds."""
    provider = rpc.w3.provider
    caches = provider._request_processor
    return (
        len(provider._awaited) + len(caches._request_information_cache) + len(caches._request_response_cache)
    )


@pytest.mark.parametrize("scheme", ["http", "ws", "ipc"])
async def test_abandoned_reads_keep_their_slots_and_are_charged(scheme: str) -> None:
    answer, is_requested, finish = held_answer(size := 10_000)
    async with clients(answer, scheme=scheme) as (_, creator, _), asyncio.timeout(TIMEOUT_S):
        head = await creator.head()
        charge = creator.rpc.budget.charge = AsyncMock()
        for _ in range(MAX_CONCURRENT_REQUESTS + 5):
            read = asyncio.create_task(creator.call_at_block(TARGET, b"", head))
            await asyncio.sleep(0)
            await is_requested.wait()
            read.cancel()
        assert len(creator.rpc._sent) == MAX_CONCURRENT_REQUESTS
        finish.set()
        await asyncio.wait(creator.rpc._sent)
        assert sum(call.args[0] for call in charge.call_args_list) // size == MAX_CONCURRENT_REQUESTS
        assert scheme == "http" or not kept_by(creator.rpc.rpc.rpc)
        assert await creator.head() == head


@pytest.mark.parametrize("scheme", ["ws", "ipc"])
async def test_response_after_a_timeout_is_charged_and_not_kept(scheme: str) -> None:
    answer, _, finish = held_answer(size := 10_000)
    async with clients(answer, scheme=scheme) as (agent, creator, _), asyncio.timeout(TIMEOUT_S):
        charge = creator.rpc.budget.charge = AsyncMock()
        for chain, socket in ((agent, agent.rpc.rpc), (creator, creator.rpc.rpc.rpc)):
            head = await chain.head()
            finish.clear()
            timeout_s, socket.timeout_s = socket.timeout_s, 0.05
            with pytest.raises(ChainError):
                await chain.rpc.request("eth_call", {}, "latest")
            socket.timeout_s = timeout_s
            finish.set()
            # The endpoint responds in order, so the late response has arrived afterwards.
            assert await chain.head() == head
            assert not kept_by(socket)
    assert sum(call.args[0] for call in charge.call_args_list) // size == 1


@pytest.mark.processes
@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_disconnected_creators_reads_fail_and_do_not_reconnect(scheme: str) -> None:
    answer, is_requested, finish = held_answer(0)
    async with endpoint(answer, scheme) as url, asyncio.timeout(TIMEOUT_S):
        config = ConnectionConfig.model_validate({"rpc_url": url, "chain_id": 31337})
        async with aclosing(Host(HostSettings(chain=config, chain_reads_per_second=100))) as host:
            creator = EvmChain(HostedRpc(url, lambda: host), samples.CHAIN_ID, samples.MACHINE, Mock())
            assert (await creator.head()).number == 0x64
            in_flight = asyncio.create_task(creator.balance(TARGET))
            await is_requested.wait()
            async with host.supervisor.use() as running:
                process = running.process
        finish.set()
        for read in (in_flight, creator.head()):
            with pytest.raises(ChainError):
                await read
        assert process.returncode is not None
        assert not host.supervisor._tasks


@pytest.mark.parametrize(
    "error",
    [
        RpcRefusedError({"code": 3, "message": "execution reverted", "data": {"data": "0xabcd"}}),
        RpcRefusedError({"code": 2**70, "message": "\ud800"}),
        RateLimitedError("Too many requests.", 7.0),
        ChainError(Reason.ENDPOINT_LAGS, "Block 5."),
    ],
    ids=["revert", "odd fields", "rate limit", "lag"],
)
def test_error_from_a_host_equals_the_endpoints(error: Exception) -> None:
    copy = decode_error(encode_error(error))
    assert (type(copy), copy.args, vars(copy)) == (type(error), error.args, vars(error))


async def handler_reads(chain: EvmChain) -> ChainReads:
    head = await chain.head()
    point = ReadPoint(chain, ReadBlock(head.number, head.timestamp))
    return ChainReads(point, asyncio.get_running_loop().time() + TIMEOUT_S)


async def test_reads_stop_once_the_byte_limit_is_spent() -> None:
    queries = []

    async def logs(parameters: list[Any]) -> dict[str, Any]:
        queries.append(parameters)
        log = {"blockNumber": "0x64", "address": str(TARGET), "topics": [], "logIndex": "0x0"}
        return {
            "result": [log | {"data": "0x" + "00" * (MAX_BYTES + 1), "transactionHash": "0x" + "00" * 32}]
        }

    async with clients(logs) as (agent, _, _):
        reads = await handler_reads(agent)
        errors = await asyncio.gather(*(reads.logs(TARGET, [], 9) for _ in range(40)), return_exceptions=True)
    assert {cast("ChainReadError", error).reason for error in errors} == {Reason.TOO_MANY_READS}
    assert len(queries) <= MAX_CONCURRENT_READS


async def test_spent_budget_rejects_requests_after_a_bounded_wait() -> None:
    rpc, few_requests, few_bytes = AsyncMock(), ChainBudget(0.01), ChainBudget(100)
    await BudgetedRpc(rpc, few_requests, 1).request("eth_call")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(few_bytes.charge(100 * MAX_RESPONSE_BYTES), 0.01)
    for budget in (few_requests, few_bytes):
        with pytest.raises(RateLimitedError):
            await BudgetedRpc(rpc, budget, 0.01).request("eth_call")
    assert rpc.request.call_count == 1


async def test_conditions_handlers_and_causes_use_the_creators_connection() -> None:
    calls = []

    async def answer(parameters: list[Any]) -> dict[str, Any]:
        calls.append(parameters[0]["to"])
        return {"result": "0x" + "00" * 32}

    release = ReleaseId(TARGET, bytes(32))
    async with clients(answer) as (_, creator, _):
        handlers, agent = AsyncMock(), Mock()
        handlers.releases.chain.return_value, handlers.watch.return_value = creator, None
        handlers.releases.other_chains, handlers.raise_if_given_up = Mock(), Mock()
        handlers.compute_condition.return_value = CallReturnsTrue(TARGET, bytes(4))
        identity = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE)
        io = NodeIO(identity, Connections(agent, Mock(), Mock(), handlers), Mock())
        phase = samples.phase(PhaseType.CONDITIONAL, trigger_condition=encode(DynamicCondition()))
        snapshot = ChainSnapshot(samples.view(PhaseType.CONDITIONAL), samples.TABLE, phase, release=release)
        await io.evaluate_condition(samples.request(), snapshot)
        await io.run_handler(samples.request(), replace(snapshot, view=samples.view()), ConditionMet())
        await io.check_cause(
            ExecutionOrigin(ContractKind.PHASE, samples.EXECUTION, cast("Any", (1, 1)), release=release)
        )
    assert calls == [str(TARGET), str(samples.MACHINE)]
    assert handlers.run.call_args.args[0].read_point.chain is creator
    assert handlers.run.call_args.args[0].other_chains is handlers.releases.other_chains.return_value
    assert not agent.mock_calls


def test_revert_data_of_odd_length_is_ignored() -> None:
    assert [RpcRefusedError({"data": data}).data for data in ("0xabc", "0xabcd")] == [b"", b"\xab\xcd"]


@pytest.mark.processes
async def test_closed_worker_is_not_signalled_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with asyncio.TaskGroup() as tasks:
        worker = await start_process([str(tmp_path / "workflow.py")], {}, tasks)
        await worker.close()
        monkeypatch.setattr(os, "killpg", killpg := Mock())
        await worker.close()
    killpg.assert_not_called()


def test_published_failure_names_no_key_path() -> None:
    error = ConfigError(
        Reason.SANDBOX_EXPOSES_SECRET, "Confined code may read /a, which contains /a/operator.key."
    )
    reason, detail = CreatorState.describe(cast("Any", SimpleNamespace(log=Mock())), error)
    assert reason is Reason.SANDBOX_EXPOSES_SECRET
    assert "/a" not in detail
