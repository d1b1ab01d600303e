"""Batched calls on a real EVM: their results equal those of single calls, and they take few RPC requests."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support import samples
from support.chain.shared_chain import SharedChain
from support.providers.loopback import serve_provider
from support.providers.profiles import ERIGON
from support.providers.provider import Provider as ProfiledProvider
from support.servers.faulty_endpoint import faulty_endpoint
from support.servers.pruned_geth import CHAIN_ID, start_geth
from support.system_tools import unavailable
from support.waiting import TIMEOUT_S

from agent.host.chain_budget import BudgetedRpc, ChainBudget
from agent.host.client import Host, HostedRpc
from agent.host.messages import HostSettings
from agent.performers.port import PerformerCall
from agent.performers.probe import probe_sandbox
from agent.performers.python import PythonPerformer
from agent.reading.chain_reads import ChainReads
from agent.reading.read_limits import MAX_CALLS
from agent.reading.read_point import ReadBlock, ReadPoint
from agent.sandbox.confinement import Confinement
from agent.sandbox.quota import Quota
from hourglass import Call, ChainReader, ChainReadError, ContractError
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.evm_code import loop, op, push, when
from hourglass.chain.endpoints.archive import ArchiveFallback
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.runtime.remote_reads import RemoteChainSource, serve_chain_read
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    Attempt,
    ChainId,
    ChainTime,
    PhaseIndex,
    Tick,
)
from hourglass.workflow.phases import PhaseType

ORIGIN, EXTCODESIZE, SLOAD, SSTORE, TLOAD, TSTORE, INVALID = (
    bytes([n]) for n in b"\x32\x3b\x54\x55\x5c\x5d\xfe"
)
ARGUMENT = op("calldataload", 0)


def returns(value: bytes | int) -> bytes:
    return op("mstore", 0, value) + op("return", 0, 32)


def burns(gas: int) -> bytes:
    return op("mstore", 0, op("gas")) + loop(op("lt", op("sub", op("mload", 0), op("gas")), gas))


def counts(load: bytes, store: bytes) -> bytes:
    return op("add", push(0) + load, 1) + push(0) + store + returns(push(0) + load)


POSITIONS = (
    when(op("iszero", op("sub", ARGUMENT, 7)), op("mstore", 0, 0x12345678 << 224), op("revert", 0, 36))
    # Twelve cold slots cost about as much as a lending market's health check.
    + b"".join(op("pop", op("add", ARGUMENT, slot << 128) + SLOAD) for slot in range(12))
    + returns(op("mul", ARGUMENT, 3))
)
BATCHED = {
    "position": POSITIONS,
    "cannotExecute": when(ORIGIN, op("revert", 0, 0)) + returns(1),
    "writes storage": counts(SLOAD, SSTORE),
    "writes transient storage": counts(TLOAD, TSTORE),
    "measures gas, as a quoter does": returns(op("sub", push(0) + SLOAD + op("pop") + op("gas"), op("gas"))),
    "reverts with data": op("mstore", 0, ARGUMENT) + op("revert", 0, 33),
    "reverts without data": op("revert", 0, 0),
    "calls its sender": returns(op("call", op("gas"), op("caller"), 0, 0, 64, 0, 0)),
    "has no code": b"",
}
MADE_ALONE = {
    "msg.sender": returns(op("caller")),
    "code of the sender": returns(op("caller") + EXTCODESIZE),
    "code of the zero address": returns(push(0) + EXTCODESIZE),
    "gasleft": returns(op("gas")),
    "needs spare gas": returns(op("gt", op("gas"), 6_000_000)),
    "uses much gas": burns(9_000_000) + returns(1),
    "invalid opcode": INVALID,
    "returns much": op("return", 0, 70_000),
}
HALTING = {
    "burns its gas": loop(push(1), op("pop", op("gas") + SLOAD)),
    "needs too much memory": op("mload", 2**30),
    "needs more memory than exists": op("mload", 2**63),
    "has an offset above 64 bits": op("mload", 2**200),
    "returns more than its gas pays for": op("return", 0, 2**24),
    "invalid opcode": INVALID,
    "undefined opcode": b"\x0c",
    "invalid jump": op("jump", 0),
    "stack underflow": op("pop"),
    "stack overflow": loop(push(1), push(1)),
    "reads beyond return data": op("returndatacopy", 0, 0, 1),
}
REVERTED = "the call reverted", b""


@dataclass
class Provider:
    """A connection that counts requests, and has a provider's restrictions."""

    rpc: RpcConnection
    gas_cap: int = 50_000_000
    above_cap: str = "lowers"
    overrides: str = "applies"
    request_counts: Counter[str] = field(default_factory=Counter)
    url = "http://provider.invalid"

    async def request(self, method: str, *parameters: Any) -> Any:
        self.request_counts[method] += 1
        if method != "eth_call":
            return await self.rpc.request(method, *parameters)
        call, block, *override = parameters
        gas = int(call["gas"], 16)
        if override and self.overrides == "fails":
            raise ChainError(Reason.CHAIN_UNREACHABLE, "HTTP 413")
        if (override and self.overrides == "rejects") or (gas > self.gas_cap and self.above_cap == "rejects"):
            raise RpcRefusedError({"code": -32602, "message": "invalid params"})
        call |= {"gas": hex(min(gas, self.gas_cap))}
        return await self.rpc.request(method, call, block, *override[: self.overrides == "applies"])


@asynccontextmanager
async def deployed(shared_chain: SharedChain, *codes: bytes) -> AsyncIterator[tuple[EvmChain, list[Address]]]:
    async with shared_chain.world() as world:
        assert isinstance(world.chain, EvmChain)
        addresses = [Address(bytes([0xC0 + number]) * 20) for number in range(len(codes))]
        for address, code in zip(addresses, codes, strict=True):
            await world.chain.rpc.request("anvil_setCode", str(address), "0x" + code.hex())
        await world.mine()
        yield world.chain, addresses


async def reader(chain: EvmChain, rpc: RpcConnection) -> ChainReader:
    head = await chain.head()
    point = ReadPoint(replace(chain, rpc=rpc), ReadBlock(head.number, head.timestamp))
    source = RemoteChainSource(partial(serve_chain_read, ChainReads(point, loop_time() + TIMEOUT_S)))
    return ChainReader(head.number, head.timestamp, source)


async def outcome(chain: ChainReader, call: Call) -> object:
    try:
        return await chain.read(call)
    except ContractError as error:
        return str(error), error.data


async def test_batched_calls_equal_single_calls_on_every_kind_of_endpoint(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, *BATCHED.values(), *MADE_ALONE.values()) as (chain, addresses):
        calls = [Call(address, (7).to_bytes(32)) for address in addresses]
        calls += [Call(address, (8).to_bytes(32)) for address in addresses[: len(BATCHED)]]
        single = await reader(chain, chain.rpc)
        expected = [await outcome(single, call) for call in calls]
        for provider, is_batched in (
            (Provider(chain.rpc), True),
            (Provider(chain.rpc, gas_cap=25_000_000), True),
            (Provider(chain.rpc, gas_cap=GAS_CAP), True),
            (Provider(chain.rpc, gas_cap=GAS_CAP, above_cap="rejects"), True),
            (Provider(chain.rpc, overrides="rejects"), False),
            (Provider(chain.rpc, overrides="ignores"), False),
            (Provider(chain.rpc, overrides="fails"), False),
        ):
            batched = await reader(chain, provider)
            assert await asyncio.gather(*(outcome(batched, call) for call in calls)) == expected
            assert (provider.request_counts["eth_call"] < len(calls)) == is_batched


async def test_ordinary_calls_need_no_request_of_their_own(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, *BATCHED.values()) as (chain, addresses):
        batched = await reader(chain, provider := Provider(chain.rpc))
        await asyncio.gather(
            *(outcome(batched, Call(address, (7).to_bytes(32))) for address in addresses * 2)
        )
        assert provider.request_counts == {"eth_getBlockByNumber": 1, "eth_call": 2}


@pytest.mark.parametrize(
    ("gas_cap", "above_cap"), [(50_000_000, "lowers"), (GAS_CAP, "lowers"), (GAS_CAP, "rejects")]
)
async def test_2000_positions_take_at_most_20_requests(
    shared_chain: SharedChain, gas_cap: int, above_cap: str
) -> None:
    async with deployed(shared_chain, POSITIONS) as (chain, (pool,)):
        batched = await reader(chain, provider := Provider(chain.rpc, gas_cap, above_cap))
        found = await asyncio.gather(*(outcome(batched, Call(pool, n.to_bytes(32))) for n in range(2_000)))
        assert found.pop(7)[1] == bytes.fromhex("12345678") + bytes(32)
        assert found == [(3 * number).to_bytes(32) for number in range(2_000) if number != 7]
        assert provider.request_counts.total() <= 20


async def check_halting_calls(chain: EvmChain, pool: Address, halting: list[Address]) -> None:
    calls = [Call(address, bytes(32)) for address in (pool, *halting, pool)]
    expected = [bytes(32), *[REVERTED] * len(halting), bytes(32)]
    for provider in (Provider(chain.rpc), Provider(chain.rpc, GAS_CAP, "rejects")):
        reads = await reader(chain, provider)
        assert [await outcome(reads, call) for call in calls] == expected
        assert provider.request_counts["eth_call"] <= 2 * len(calls), "nothing is retried"
        assert await asyncio.gather(*(outcome(reads, call) for call in calls)) == expected
        assert not reads.failures


async def test_call_that_halts_with_its_full_gas_is_a_contract_error(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, POSITIONS, *HALTING.values()) as (chain, (pool, *halting)):
        await check_halting_calls(chain, pool, halting)


@pytest.mark.parametrize("gas_cap", [GAS_CAP - 1, 10_000_000, 1_000_000])
async def test_call_that_exhausts_an_endpoints_lower_cap_is_no_contract_error(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch, gas_cap: int
) -> None:
    monkeypatch.setattr("agent.reading.chain_reads.RETRY_TIMEOUT_S", 0)
    async with deployed(shared_chain, HALTING["burns its gas"]) as (chain, (burner,)):
        reads, call = await reader(chain, provider := Provider(chain.rpc)), Call(burner, b"")
        assert await outcome(reads, call) == REVERTED
        provider.gas_cap = gas_cap  # as after a failover
        for count in (1, 4):
            for error in await asyncio.gather(*map(reads.read, [call] * count), return_exceptions=True):
                assert isinstance(error, ChainReadError)
                assert error.reason is Reason.ENDPOINT_REFUSED


async def test_a_batch_whose_output_is_refused_is_halved(shared_chain: SharedChain) -> None:
    provider = ProfiledProvider(ERIGON)
    async with (
        deployed(shared_chain, op("mstore", 0, ARGUMENT) + op("return", 0, 192)) as (chain, (pool,)),
        serve_provider(provider, chain.rpc.url) as url,
        open_rpc(url, TIMEOUT_S) as rpc,
    ):
        batched, arguments = await reader(chain, rpc), [n.to_bytes(32) for n in range(2_000)]
        found = await asyncio.gather(*(batched.read(Call(pool, bytes(word))) for word in arguments))
    assert found == [word + bytes(160) for word in arguments]
    assert provider.all_rejected()["output_bytes"]
    assert provider.all_served()["eth_call"] <= 20, "the refused calls count too"


async def test_return_data_beyond_the_limit_fails_without_retries(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, op("return", 0, 2**20 + 1), op("revert", 0, 2**20 + 1)) as (
        chain,
        bombs,
    ):
        for bomb in bombs:
            with pytest.raises(ChainReadError) as error:
                await (await reader(chain, provider := Provider(chain.rpc))).read(Call(bomb, b""))
            assert (error.value.reason, provider.request_counts["eth_call"]) == (Reason.TOO_MANY_READS, 1)


async def test_failing_calls_take_the_documented_requests(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, POSITIONS, INVALID, HALTING["needs too much memory"]) as (
        chain,
        (pool, *bad),
    ):
        for target, most in ((ZERO_ADDRESS, 1), (bad[0], 1.25), (bad[1], 2.5)):
            batched = await reader(chain, provider := Provider(chain.rpc))
            calls = [Call(pool if n % 5 else target, (n + 8).to_bytes(32)) for n in range(200)]
            found = await asyncio.gather(*(outcome(batched, call) for call in calls))
            assert found[1::5] == [(3 * (n + 8)).to_bytes(32) for n in range(1, 200, 5)]
            assert provider.request_counts["eth_call"] <= 2 + 40 * most


@pytest.mark.parametrize("failed_requests", [1, 2, 3, 7])
@pytest.mark.parametrize(
    "failure",
    [
        ChainError(Reason.CHAIN_UNREACHABLE, "HTTP 502"),
        RpcRefusedError({"code": -32603, "message": "internal error"}),
    ],
)
async def test_batch_is_retried_after_an_outage(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch, failure: Exception, failed_requests: int
) -> None:
    class Interrupted(Provider):
        async def request(self, method: str, *parameters: Any) -> Any:
            if method == "eth_call" and self.request_counts["failed"] < failed_requests:
                self.request_counts["failed"] += 1
                raise failure
            return await super().request(method, *parameters)

    monkeypatch.setattr("agent.reading.chain_reads.RETRY_INTERVAL_S", 0)
    async with deployed(shared_chain, POSITIONS) as (chain, (pool,)):
        batched = await reader(chain, BudgetedRpc(provider := Interrupted(chain.rpc), ChainBudget(100), 10))
        assert await asyncio.gather(*map(batched.read, [Call(pool, bytes(32))] * 50)) == [bytes(32)] * 50
        assert provider.request_counts["eth_call"] <= 3


async def test_slow_single_call_delays_no_other_and_counts_once(shared_chain: SharedChain) -> None:
    may_answer = asyncio.Event()

    class Slow(Provider):
        async def request(self, method: str, *parameters: Any) -> Any:
            if method == "eth_call" and parameters[0].get("to") == str(slow):
                await may_answer.wait()
            return await super().request(method, *parameters)

    async with deployed(shared_chain, returns(1), INVALID, returns(op("caller"))) as (
        chain,
        (good, slow, alone),
    ):
        batched = await reader(chain, Slow(chain.rpc))
        targets = [slow, alone, *[good] * (MAX_CALLS - 2)]
        waiting, *others = (asyncio.create_task(outcome(batched, Call(to, b""))) for to in targets)
        assert await asyncio.gather(*others) == [bytes(32), *[(1).to_bytes(32)] * (MAX_CALLS - 2)]
        may_answer.set()
        assert await waiting == REVERTED
        with pytest.raises(ChainReadError, match="5000 contract calls"):
            await batched.read(Call(alone, b""))


@pytest.mark.soak
@pytest.mark.processes
async def test_batched_calls_equal_single_calls_on_go_ethereum(tmp_path: Path) -> None:
    async with start_geth(tmp_path / "geth", ()) as geth:

        async def deploy(code: bytes) -> Address:
            def creation(own_size: int) -> bytes:
                return op("codecopy", 0, own_size, len(code)) + op("return", 0, len(code))

            return Address.parse(
                (await geth.send(None, creation(len(creation(0))) + code))["contractAddress"]
            )

        addresses = [await deploy(code) for code in (*BATCHED.values(), *MADE_ALONE.values())]
        halting, pool = [await deploy(code) for code in HALTING.values()], addresses[0]
        chain = EvmChain(geth.rpc, ChainId(CHAIN_ID), ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
        await check_halting_calls(chain, pool, halting)
        calls = [Call(address, (7).to_bytes(32)) for address in addresses]
        reads = await reader(chain, provider := Provider(chain.rpc))
        found = await asyncio.gather(*(outcome(reads, call) for call in calls))
        assert provider.request_counts["eth_call"] == 2 + len(MADE_ALONE)
        assert found == [await outcome(reads, call) for call in calls]
        reads = await reader(chain, provider := Provider(chain.rpc))
        found = await asyncio.gather(*(outcome(reads, Call(pool, n.to_bytes(32))) for n in range(8, 2_008)))
        assert found == [(3 * number).to_bytes(32) for number in range(8, 2_008)]
        assert provider.request_counts["eth_call"] == 8


async def test_quorum_of_endpoints_checks_a_batch_despite_different_gas_caps(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.reading.chain_reads.RETRY_TIMEOUT_S", 0)
    async with deployed(shared_chain, POSITIONS) as (chain, (pool,)), AsyncExitStack() as stack:
        honest, other = [await stack.enter_async_context(faulty_endpoint(chain.rpc.url)) for _ in range(2)]
        config = ConnectionConfig(
            rpc_url=other.url, fallback_rpc_urls=(honest.url,), quorum=2, chain_id=chain.chain_id
        )
        endpoints = await open_endpoints(config, stack)
        assert isinstance(endpoints, EndpointPool)
        capped = Provider(endpoints.members[0].rpc, gas_cap=GAS_CAP)
        endpoints.members = replace(endpoints.members[0], rpc=capped), endpoints.members[1]
        batched, calls = await reader(chain, endpoints), [Call(pool, n.to_bytes(32)) for n in range(8, 508)]
        assert await asyncio.gather(*map(batched.read, calls)) == [
            (3 * n).to_bytes(32) for n in range(8, 508)
        ]
        assert honest.request_counts["eth_call"] <= 10
        other.replacements = {f"{3 * 100:064x}": f"{1:064x}"}
        batched = await reader(chain, endpoints)
        found = await asyncio.gather(*map(batched.read, calls[90:95]), return_exceptions=True)
        assert isinstance(disputed := found.pop(2), ChainReadError)
        assert disputed.reason is Reason.ENDPOINTS_DISAGREE
        assert found == [(3 * number).to_bytes(32) for number in (98, 99, 101, 102)]


async def test_batch_goes_to_the_archive_if_the_state_is_pruned(shared_chain: SharedChain) -> None:
    class Pruned(Provider):
        async def request(self, method: str, *parameters: Any) -> Any:
            if method == "eth_call":
                raise RpcRefusedError({"code": -32000, "message": "missing trie node"})
            return await super().request(method, *parameters)

    async with deployed(shared_chain, POSITIONS) as (chain, (pool,)):
        batched = await reader(chain, ArchiveFallback(Pruned(chain.rpc), archive := Provider(chain.rpc)))
        assert (
            await asyncio.gather(*[batched.read(Call(pool, bytes(32))) for _ in range(9)]) == [bytes(32)] * 9
        )
        assert archive.request_counts["eth_call"] == 2


LIQUIDATOR = """
import asyncio
from hourglass import Call, Context, ContractError, Workflow

liquidator = Workflow("liquidator")

@liquidator.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def total(ctx: Context) -> int:
    async def debt(position: int) -> int:
        try:
            return int.from_bytes(await ctx.chain.read(Call(ctx.payload, position.to_bytes(32))))
        except ContractError as error:
            return -len(error.data)

    return sum(await asyncio.gather(*map(debt, range(2_000))))
"""


async def test_release_reads_2000_positions_within_its_default_limits(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    try:
        await probe_sandbox()
    except ConfigError as error:
        unavailable(f"needs the sandbox: {error.detail}")
    (folder := tmp_path / "releases" / "code").mkdir(parents=True)
    (folder / "workflow.py").write_text(LIQUIDATOR)
    confinement = Confinement((folder,), (), quota := Quota(), (folder.parent,), folder)
    async with deployed(shared_chain, POSITIONS) as (chain, (pool,)), AsyncExitStack() as stack:
        endpoint = await stack.enter_async_context(faulty_endpoint(chain.rpc.url))
        settings = HostSettings(
            chain=ConnectionConfig(rpc_url=endpoint.url, chain_id=chain.chain_id),
            chain_reads_per_second=quota.limits.chain_reads_per_second,
        )
        host = await stack.enter_async_context(aclosing(Host(settings, account=quota)))
        performer = await stack.enter_async_context(
            PythonPerformer.start(["workflow.py"], {}, confinement=confinement, release=bytes(32))
        )
        head = await chain.head()
        creator = replace(chain, rpc=HostedRpc(endpoint.url, lambda: host))
        reads = ChainReads(
            ReadPoint(creator, ReadBlock(head.number, head.timestamp)), loop_time() + TIMEOUT_S
        )
        work = PerformerCall(
            *performer.definition_hashes,
            *(samples.EXECUTION, PhaseIndex(0), "total", PhaseType.IMMEDIATE, b"", Attempt(1), Tick(0)),
            *(bytes(pool), (), None, samples.OPERATORS[0], ChainTime(0)),
            chain=ChainReader(head.number, head.timestamp, reads),
        )
        assert INT.decode(await performer.perform(work, TIMEOUT_S)) == 3 * (sum(range(2_000)) - 7) - 36
        assert endpoint.request_counts.total() <= 20
