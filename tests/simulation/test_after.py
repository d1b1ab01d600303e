"""Operators work for another workflow's result if there is one, and read it."""

import asyncio
from dataclasses import replace

import pytest
from effort import PATIENCE

from hourglass import Context, Workflow, always
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.starting_event import (
    AwaitedResult,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
)

oracle, desk = Workflow("oracle"), Workflow("desk")
LONG = bytes(15_999) + b"\x07"


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def update(ctx: Context) -> int:
    return 5


@desk.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def double(ctx: Context) -> int:
    return 2 * ctx.result(update)


async def test_each_result_starts_an_execution_that_reads_it() -> None:
    updates = desk.after(oracle, update)
    async with memory_network(desk) as network:
        for price in (4_998, 5_001):
            execution = await network.execute_after(updates, price)
            assert await network.result(execution, double, PATIENCE * 10) == 2 * price


async def test_a_handler_reads_the_whole_of_a_long_result() -> None:
    book, reader = Workflow("book"), Workflow("reader")

    @book.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def text(ctx: Context) -> bytes:
        return LONG

    @reader.conditional(operator_set=1, threshold="66.67%", timeout=60, when=always())
    async def ends(ctx: Context) -> list[int]:
        read = ctx.result(text)
        assert read == ctx.event.result(bytes)
        return [len(read), read[-1]]

    async with memory_network(reader) as network:
        execution = await network.execute_after(reader.after(book, text), LONG)
        assert await network.result(execution, ends, PATIENCE * 10) == [16_000, 7]


async def refused(network: MemoryNetwork, execution: ExecutionId) -> None:
    async with asyncio.timeout(PATIENCE * 10):
        while network.refusals(execution) != ["event_unseen"] * len(network.operators):
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("data", [b"", encode_result_log_data(LONG)], ids=["short", "long"])
async def test_agents_refuse_an_event_for_a_nonexistent_result(data: bytes) -> None:
    async with memory_network(desk) as network:
        event = AwaitedResult("oracle", "update").event(network.operators[0], network.chain.state_machine)
        told = StartingEvent(event.emitter, b"\x05" * 32, 0, event.topics, data)
        await refused(network, await network.execute(encode_event_payload(told)))


async def test_agents_refuse_a_long_result_with_altered_data_or_emitter() -> None:
    async with memory_network(desk) as network:
        event = AwaitedResult("oracle", "update").event(network.operators[0], network.chain.state_machine)
        network.ledger.emit_log(event.emitter, event.topics, encode_result_log_data(LONG))
        (log,) = network.ledger.latest_block.logs
        real = StartingEvent(log.emitter, log.tx_hash, 0, log.topics, log.data)
        for false in (
            replace(real, data=encode_result_log_data(LONG[:-1] + b"\x08")),
            replace(real, emitter=network.operators[0]),
        ):
            await refused(network, await network.execute(encode_event_payload(false)))
