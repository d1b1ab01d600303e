"""What a handler reads, on a real chain through endpoints that lag, forget and change their mind."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest
from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import SharedChain
from support.pacing import skip_time
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.waiting import TIMEOUT_S

from agent.conditions.view_conditions import NEVER, ViewCalls
from agent.reading.chain_reads import ChainReads
from agent.reading.read_limits import MAX_READS
from agent.reading.read_point import ReadBlock, ReadPoint
from hourglass import any_of, at_block, call_returns_true
from hourglass.chain.calls import SetPaused
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.common.keccak import keccak
from hourglass.reasons import Reason
from hourglass.workflow.handler.chain_reads import ChainReader, ChainReadError, ContractError
from hourglass.workflow.identifiers import BlockNumber

PAID, INDEXED = "Paid(uint256)", "Paid(bytes32 indexed)"
PAID_TOPIC = keccak(b"Paid(bytes32)")
Read = Callable[..., ChainReader]


@asynccontextmanager
async def _reading(
    shared_chain: SharedChain, quorum: int = 1
) -> AsyncIterator[tuple[ChainUnderTest, FaultyEndpoint, Read]]:
    async with shared_chain.world() as world:
        assert isinstance(world.chain, EvmChain)
        url = world.chain.rpc.url
        async with faulty_endpoint(url) as endpoint, faulty_endpoint(url) as other:
            others = (other.url,) if quorum > 1 else ()
            config = ChainConfig(
                rpc_url=endpoint.url,
                fallback_rpc_urls=others,
                quorum=quorum,
                chain_id=world.chain.chain_id,
                state_machine=str(world.chain.state_machine),
            )
            async with EvmChain.connect(config) as chain:

                def at(moment: ReadBlock, timeout_s: float = TIMEOUT_S) -> ChainReader:
                    until = asyncio.get_running_loop().time() + timeout_s
                    return ChainReader(moment.block, moment.time, ChainReads(ReadPoint(chain, moment), until))

                yield world, endpoint, at


@pytest.fixture
def reading(shared_chain: SharedChain) -> Callable[..., AbstractAsyncContextManager]:
    return partial(_reading, shared_chain)


async def now(world: ChainUnderTest) -> ReadBlock:
    head = await world.chain.head()
    return ReadBlock(head.number, head.timestamp)


@pytest.mark.parametrize("quorum", [1, 2])
async def test_everything_is_as_of_the_same_block(reading, quorum: int) -> None:
    async with reading(quorum) as (world, _, at):
        before, rich = await now(world), world.admin.address
        held = await world.chain.balance(rich)
        emitter = await world.log([bytes(31) + b"\x01"], b"")
        chain = at(before)
        assert await chain.balance(rich) == held != await at(await now(world)).balance(rich)
        machine = world.chain.state_machine
        assert (await chain.call(machine, "verifier()(address)")).startswith("0x")
        assert len(await chain.call(machine, "aggregators()(address[])")) == 1
        with pytest.raises(ContractError, match=r"reverted with 0x[0-9a-f]{8}"):
            await chain.call(machine, "getExecution(bytes32)(uint256)", bytes(32))
        with pytest.raises(ContractError, match="returned nothing"):
            await chain.call(rich, "verifier()(address)")
        topic = (bytes(31) + b"\x01",)
        assert not await chain.source.logs(emitter, topic, 10)
        assert len(await at(await now(world)).source.logs(emitter, topic, 10)) == 1


async def test_a_block_that_the_endpoint_has_yet_to_hear_of_is_waited_for(reading) -> None:
    async with reading() as (world, endpoint, at):
        await world.mine()
        newest = await now(world)
        endpoint.lag = 1
        balance = asyncio.create_task(at(newest).balance(world.admin.address))
        await endpoint.until_requested("eth_getBlockByNumber", 2)
        assert not balance.done()
        endpoint.lag = 0
        assert await balance > 0
        endpoint.lag = 1
        balance = asyncio.create_task(at(newest).balance(world.admin.address))
        await endpoint.until_requested("eth_getBlockByNumber", 2)
        skip_time(TIMEOUT_S)
        with pytest.raises(ChainReadError) as error:
            await balance
        assert error.value.reason is Reason.ENDPOINT_LAGS


async def test_a_state_that_the_endpoint_has_let_go_of_is_named_at_once(reading) -> None:
    async with reading() as (world, endpoint, at):
        old = await now(world)
        for _ in range(101):
            await world.mine()
        endpoint.prunes_state = True
        with pytest.raises(ChainReadError) as error:
            await at(old).balance(world.admin.address)
        assert error.value.reason is Reason.STATE_UNAVAILABLE
        assert "101 blocks ago" in error.value.detail
        assert "archive" in str(error.value)


async def test_nothing_is_read_as_of_a_block_that_a_reorg_has_replaced(reading) -> None:
    async with reading() as (world, _, at):
        await world.mine()
        moment = await now(world)
        chain = at(moment)
        await chain.balance(world.admin.address)
        await world.reorg(1)
        with pytest.raises(ChainReadError) as error:
            await chain.balance(world.admin.address)
        assert error.value.reason is Reason.BLOCK_REPLACED
        with pytest.raises(ChainReadError) as error:
            await at(replace(moment, time=moment.time + 1)).balance(world.admin.address)
        assert error.value.reason is Reason.BLOCK_REPLACED


async def test_reads_have_limits(reading) -> None:
    async with reading() as (world, endpoint, at):
        chain = at(await now(world))
        with pytest.raises(ChainReadError, match="the limit is 500000 blocks"):
            await chain.events(world.chain.state_machine, PAID, since=500_001)
        for _ in range(MAX_READS - 1):
            await chain.balance(world.admin.address)
        asked = endpoint.request_counts.total()
        with pytest.raises(ChainReadError) as error:
            await chain.balance(world.admin.address)
        assert error.value.reason is Reason.TOO_MANY_READS
        assert endpoint.request_counts.total() == asked
        assert BlockNumber(chain.block) == chain.block


async def test_an_endpoint_that_goes_on_rejecting_is_named_before_the_handlers_time_is_over(
    reading, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.reading.chain_reads.RETRY_TIMEOUT_S", 0.6)
    async with reading() as (world, endpoint, at):
        chain = at(await now(world), timeout_s=3_600.0)
        await chain.balance(world.admin.address)
        endpoint.rpc_error = "the method is not offered"
        with pytest.raises(ChainReadError, match="not offered") as error:
            await chain.balance(world.admin.address)
        assert error.value.reason is Reason.ENDPOINT_REFUSED


async def test_a_view_condition_finds_the_block_in_which_the_call_became_true(
    shared_chain: SharedChain,
) -> None:
    async with shared_chain.world() as world:
        machine, start = world.chain.state_machine, await now(world)
        condition = any_of(call_returns_true(machine, "paused()"), call_returns_true(machine, "missing()"))
        await world.advance(1)
        await world.send(SetPaused(True))
        paused = await now(world)
        for _ in range(3):
            await world.advance(1)
        for block, since in ((paused.block - 1, NEVER), ((await now(world)).block, at_block(paused.block))):
            calls = await ViewCalls.read(world.chain, condition, BlockNumber(block), ())
            assert calls is not None
            assert await calls.resolved(start.block) == any_of(since, NEVER)


@pytest.mark.parametrize("quorum", [1, 2])
async def test_accounts_headers_and_transactions_are_read_as_of_each_block(reading, quorum: int) -> None:
    async with reading(quorum) as (world, _, at):
        sender, start = world.admin.address, await now(world)
        await world.advance(30)
        first, second = [await world.log([PAID_TOPIC, bytes([n]) * 32], b"") for n in (1, 2)]
        await world.chain.rpc.request("anvil_setStorageAt", str(second), "0x3", f"0x{7:064x}")
        await world.advance(30)
        chain = at(await now(world))
        before = await chain.ago(blocks=chain.block - start.block)
        assert (before.block, before.time) == (start.block, start.time)
        assert (await chain.ago(f"{chain.time - start.time}s")).block == start.block
        assert (await chain.storage(second, 3), await before.storage(second, 3)) == (
            (7).to_bytes(32),
            bytes(32),
        )
        assert await before.code(world.chain.state_machine) == await world.chain.code(
            world.chain.state_machine
        )
        assert await chain.code(sender) == b""
        assert await chain.nonce(sender) == await world.chain.mined_nonce(sender)
        header, raw = (
            await chain.header(),
            await world.chain.rpc.request("eth_getBlockByNumber", "latest", False),
        )
        assert (f"0x{header.hash.hex()}", hex(header.base_fee)) == (raw["hash"], raw["baseFeePerGas"])
        assert header.parent_hash == (await chain.header(chain.block - 1)).hash

        either = [b"\x01" * 32, b"\x02" * 32]
        events = await chain.events([first, second], INDEXED, either, from_block=start.block)
        assert [event.args() for event in events] == [(value,) for value in either]
        assert (
            await chain.events([first, second], INDEXED, from_block=0, to_block=events[0].block) == events[:1]
        )
        assert await chain.events([first, second], INDEXED, [bytes(32), either[1]], since=9) == events[1:]
        sent = await chain.transaction(events[1].transaction_hash)
        assert (sent.block, sent.succeeded, sent.events) == (events[1].block, True, events[1:])
        assert await chain.nonce(sent.sender) > await before.nonce(sent.sender)
        for reader, tx_hash in ((before, sent.hash), (chain, b"\x01" * 32)):
            with pytest.raises(ChainReadError, match="no transaction"):
                await reader.transaction(tx_hash)


async def test_header_is_free_and_stays_that_of_the_reads_after_a_reorg(reading) -> None:
    async with reading() as (world, endpoint, at):
        await world.mine()
        await world.mine()
        chain, head = at(await now(world)), await world.chain.head()
        await chain.balance(world.admin.address)
        await world.reorg(2)
        asked = endpoint.request_counts.total()
        assert {(await chain.header()).hash for _ in range(MAX_READS + 1)} == {head.hash}
        assert endpoint.request_counts.total() == asked
        for read in (chain.ago(blocks=1), chain.header(head.number - 1)):
            with pytest.raises(ChainReadError) as error:
                await read
            assert error.value.reason is Reason.BLOCK_REPLACED
