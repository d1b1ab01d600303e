"""Batched calls on a real EVM: their results equal those of single calls, and they take few RPC requests."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import pytest
from shared_chain import SharedChain
from waiting import TIMEOUT_S

from agent.chain_reads import ChainReads
from agent.read_point import ReadBlock, ReadPoint
from hourglass import Call, ChainReader, ContractError
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.evm_code import loop, op, push, when
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.loop_time import loop_time
from hourglass.runtime.remote_reads import RemoteChainSource, serve_chain_read
from hourglass.workflow.identifiers import Address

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


@dataclass
class Provider:
    """A connection that counts requests, and has a provider's restrictions."""

    rpc: RpcConnection
    gas_cap: int = 50_000_000
    above_cap: str = "lowers"
    overrides: str = "applies"
    asked: Counter[str] = field(default_factory=Counter)
    url = "http://provider.invalid"

    async def request(self, method: str, *parameters: Any) -> Any:
        self.asked[method] += 1
        if method != "eth_call":
            return await self.rpc.request(method, *parameters)
        call, block, *override = parameters
        gas = int(call["gas"], 16)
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
        ):
            batched = await reader(chain, provider)
            assert await asyncio.gather(*(outcome(batched, call) for call in calls)) == expected
            assert (provider.asked["eth_call"] < len(calls)) == is_batched


async def test_ordinary_calls_need_no_request_of_their_own(shared_chain: SharedChain) -> None:
    async with deployed(shared_chain, *BATCHED.values()) as (chain, addresses):
        batched = await reader(chain, provider := Provider(chain.rpc))
        await asyncio.gather(
            *(outcome(batched, Call(address, (7).to_bytes(32))) for address in addresses * 2)
        )
        assert provider.asked == {"eth_getBlockByNumber": 1, "eth_call": 2}


@pytest.mark.parametrize("gas_cap", [50_000_000, GAS_CAP])
async def test_2000_positions_take_at_most_20_requests(shared_chain: SharedChain, gas_cap: int) -> None:
    async with deployed(shared_chain, POSITIONS) as (chain, (pool,)):
        batched = await reader(chain, provider := Provider(chain.rpc, gas_cap))
        found = await asyncio.gather(*(outcome(batched, Call(pool, n.to_bytes(32))) for n in range(2_000)))
        assert found.pop(7)[1] == bytes.fromhex("12345678") + bytes(32)
        assert found == [(3 * number).to_bytes(32) for number in range(2_000) if number != 7]
        assert provider.asked.total() <= 20
