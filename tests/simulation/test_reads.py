"""Handlers that read the chain, on a whole network in memory, and alone."""

import asyncio
from contextlib import suppress
from typing import Any

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass import (
    ChainReadError,
    Context,
    ContractError,
    Transaction,
    Workflow,
    always,
    at_time,
    chain_event,
    median,
)
from hourglass.testing.fakes.chain.ledger import GENESIS_TIME
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.identifiers import Address

TOKEN, ALICE, BOB = "0x" + "70" * 20, "0x" + "A1" * 20, "0x" + "b0" * 20
TRANSFER = "Transfer(address,address,uint256)"
CHAIN = {
    TOKEN: {
        "decimals()(uint8)": 6,
        "balanceOf(address)(uint256)": lambda holder: {True: 5}[holder == ALICE],
        TRANSFER: [(ALICE, BOB, 3), (BOB, ALICE, 8)],
    },
    ALICE: 10**18,
}
reader = Workflow("reader")


@reader.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=median)
async def newest(ctx: Context) -> int:
    return ctx.chain.block


@reader.immediate(after=[newest], operator_set=1, threshold="66.67%", timeout=60)
async def holdings(ctx: Context) -> list[int]:
    with suppress(ContractError):
        await ctx.chain.call(TOKEN, "balanceOf(address)(uint256)", BOB)
    transfers = await ctx.chain.events(TOKEN, TRANSFER, None, ALICE, since=100)
    return [
        ctx.chain.block,
        await ctx.chain.call(TOKEN, "balanceOf(address)(uint256)", ALICE),
        await ctx.chain.balance(ALICE),
        *(transfer.args()[2] for transfer in transfers),
    ]


@on_virtual_time
async def test_operators_agree_on_what_they_read() -> None:
    async with memory_network(reader, chain=CHAIN) as network:
        execution = await network.execute()
        block, *read = await network.result(execution, holdings)
        assert read == [5, 10**18, 8]
        view = await network.chain.phase(execution, holdings.index)
        assert view is not None
        assert block == view.started_block


@on_virtual_time
async def test_conditional_phase_reads_at_the_block_that_met_its_condition() -> None:
    """Operators look at different moments, and the attempt began long before."""
    workflow = Workflow("patient")
    settings: Any = {"operator_set": 1, "threshold": "66.67%", "timeout": 5_000}

    @workflow.conditional(when=at_time(GENESIS_TIME + 1_000), **settings)
    async def at_that_time(ctx: Context) -> list[int]:
        return [ctx.chain.block, ctx.chain.time, await ctx.chain.call(TOKEN, "decimals()(uint8)")]

    @workflow.conditional(when=chain_event(TOKEN, "Paid(uint256)"), **settings)
    async def once_paid(ctx: Context) -> list[int]:
        (payment,) = await ctx.chain.events(TOKEN, "Paid(uint256)", since=1)
        return [ctx.chain.block, ctx.awaited.block, payment.args()[0]]

    @workflow.conditional(triggered_by="source", when=always(), **settings)
    async def triggered(ctx: Context) -> int:
        return ctx.chain.block

    async with memory_network(workflow, chain=CHAIN) as network:
        ledger = network.ledger
        await eventually(lambda: len(network.agent_nodes) >= len(network.operators))
        execution = await network.execute()
        for _ in range(10):
            ledger.advance(95)
        assert ledger.head.timestamp < GENESIS_TIME + 1_000
        ledger.emit_log(Address.parse(TOKEN), parse_event_signature("Paid(uint256)").encode_log([7])[0], b"")
        paid = ledger.head.number
        ledger.advance(100)
        due = ledger.head
        ledger.advance(100)
        await network.trigger(execution, triggered)
        opened = ledger.head.number
        ledger.advance(100)
        assert await network.result(execution, at_that_time) == [due.number, due.timestamp, 6]
        assert await network.result(execution, once_paid) == [paid, paid, 7]
        assert await network.result(execution, triggered) == opened


@on_virtual_time
async def test_a_handler_alone_reads_what_its_test_plays() -> None:
    context = context_for(holdings, chain=CHAIN, block=9, time=77)
    assert await holdings.handler(context) == [9, 5, 10**18, 8]
    assert context.chain.time == 77
    with pytest.raises(ContractError, match="the call reverted"):
        await context.chain.call(TOKEN, "balanceOf(address)(uint256)", BOB)
    with pytest.raises(ContractError, match="returned nothing"):
        await context.chain.call(ALICE, "balanceOf(address)(uint256)", BOB)
    with pytest.raises(ChainReadError, match="chain="):
        _ = context_for(holdings).chain


@on_virtual_time
async def test_operators_read_at_the_new_start_block_after_a_reorg() -> None:
    workflow, at_work, may_read = Workflow("reorganised"), [], asyncio.Event()

    @workflow.immediate(operator_set=1, threshold="100%", timeout=600)
    async def read(ctx: Context) -> list[int]:
        at_work.append(ctx.operator)
        await may_read.wait()
        return [ctx.chain.block, ctx.chain.time, await ctx.chain.call(TOKEN, "decimals()(uint8)")]

    async with memory_network(workflow, chain=CHAIN) as network:
        network.ledger.advance(50)
        execution = await network.execute()
        before = network.ledger.head
        await eventually(lambda: len(at_work) >= len(network.operators))
        network.ledger.reorg(2, keep_transactions=True, grow=3)
        may_read.set()
        number, time, _ = await network.result(execution, read)
        view = await network.chain.phase(execution, read.index)
        assert view is not None
        assert (number, time) == (view.started_block, view.started_at) != (before.number, before.timestamp)
        assert len(at_work) > len(network.operators)


@on_virtual_time
async def test_memory_network_serves_earlier_blocks_accounts_and_transactions() -> None:
    workflow, sent = Workflow("monitor", chains=[8453]), Transaction(hash=b"\x01" * 32, value=9)
    mocks = {
        TOKEN: lambda block: {"balance": block, "storage": {0: block}, "code": b"ab", "transactions": [sent]},
        ALICE: {"nonce": 4, TRANSFER: [(ALICE, BOB, 3), (BOB, ALICE, 8)]},
    }

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def inspect(ctx: Context) -> list[int]:
        found = []
        for chain in (ctx.chain, await ctx.chain.on(8453)):
            before = await chain.ago(blocks=1)
            assert (await before.header()).hash == (await chain.header()).parent_hash
            found += [
                await chain.balance(TOKEN) - int.from_bytes(await before.storage(TOKEN, 0)),
                len(await chain.code(TOKEN)),
                await chain.nonce(ALICE),
                (await chain.transaction(sent.hash)).value,
                len(await chain.events([TOKEN, ALICE], TRANSFER, [ALICE, BOB], from_block=0)),
            ]
        return found

    async with memory_network(workflow, chain=mocks, chains={8453: mocks}) as network:
        assert await network.result(await network.execute(), inspect) == [1, 2, 4, 9, 2] * 2
