"""Programs that follow results: none missed and none twice, over restarts, outages and reorgs."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest
from support.pacing import record_calls, until_more
from support.projects.client_programs import agree, certify, client_of, oracle, update
from support.waiting import TIMEOUT_S as HANG_TIMEOUT_S
from support.waiting import eventually

from hourglass import Workflow, median
from hourglass.client import Client, Execution, Result
from hourglass.client.results import Cursor
from hourglass.errors import ConfigError
from hourglass.testing.chain_under_test import SET, TIMEOUT_S


async def runs(client: Client, count: int) -> list[Execution]:
    await client.register(oracle)
    return [await client.execute(oracle, b"%d" % number) for number in range(count)]


async def take(results: AsyncGenerator[Result[int]], count: int) -> list[Result[int]]:
    async with asyncio.timeout(HANG_TIMEOUT_S):
        return [await anext(results) for _ in range(count)]


async def says_nothing(world: ChainUnderTest, results: AsyncGenerator[Result[int]]) -> bool:
    """Return True if the reader gets past a new block without yielding a result."""
    await world.mine()
    head = (await world.chain.head()).number
    with pytest.MonkeyPatch.context() as patch:
        heads = record_calls(patch, Cursor, "advance")
        reading = asyncio.ensure_future(anext(results))
        await eventually(lambda: reading.done() or any(number >= head for _, number in heads))
    reading.cancel()
    await asyncio.wait([reading])
    return reading.cancelled()


async def test_results_go_on_after_a_restart_where_they_stopped(world: ChainUnderTest) -> None:
    async with client_of(world) as client:
        before, first, second, third = await runs(client, 4)
        await certify(world, before, 0)
        start = await client.cursor(oracle, agree)
        await certify(world, first, 1)
        await certify(world, second, 2)
        async with aclosing(client.results(oracle, agree, after=start)) as results:
            (one,) = await take(results, 1)
        assert (one.value, one.payload, one.initiator) == (1, b"1", world.admin.address)
        assert str(one.execution) == str(first)
    async with client_of(world) as client:
        await certify(world, third, 3)
        async with aclosing(client.results(oracle, agree, after=one.cursor)) as results:
            assert [result.value for result in await take(results, 2)] == [2, 3]
            assert await says_nothing(world, results)


async def test_all_results_until_now_can_be_read_each_as_a_line_with_its_time(world: ChainUnderTest) -> None:
    async with client_of(world) as client:
        first, second, _ = await runs(client, 3)
        await certify(world, first, 1)
        await certify(world, second, 2)
        results = client.results(oracle, agree, from_start=True, until_now=True)
        found = [result async for result in results]
        assert [result.value for result in found] == [1, 2]
        block = await world.chain.block(found[1].block)
        assert block is not None
        assert found[1].time.timestamp() == block.timestamp
        assert str(found[1]) == f"{found[1].time:%Y-%m-%d %H:%M:%S} UTC  2  for b'1'  {second}"


async def test_results_of_earlier_versions_count_too(world: ChainUnderTest) -> None:
    """A program that was restarted with a new definition has unread results of the one before."""
    slower = Workflow(oracle.name)
    terms: Any = {"operator_set": SET, "threshold": "66.67%", "timeout": TIMEOUT_S + 1}
    observed = slower.coordination(**terms, name="agree", reduce=median)(agree.handler)
    slower.immediate(**terms, name="update", after=[observed])(update.handler)
    async with client_of(world) as client, client_of(world, account=None) as reader:
        (old,) = await runs(client, 1)
        assert (await client.register(slower)).version == 2
        new = await client.execute(slower)
        for number, execution in enumerate((old, new)):
            await certify(world, execution, number)
        for program, workflow in ((client, slower), (reader, slower), (reader, oracle)):
            results = program.results(workflow, workflow.phases[0], from_start=True, until_now=True)
            assert [result.value async for result in results] == [0, 1]


async def test_a_cursor_of_another_chain_is_rejected(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.client.results.CURSOR_CATCH_UP_TIMEOUT_S", 0.1)
    async with client_of(world) as client:
        with pytest.raises(ConfigError, match="at block 1000000, but the head block is"):
            await anext(client.results(oracle, agree, after="1:1000000:"))


async def test_without_a_cursor_only_new_results_are_told(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_begun, cursor = asyncio.Event(), Client.cursor

    async def noted_cursor(*arguments: Any) -> str:
        found = await cursor(*arguments)
        has_begun.set()
        return found

    monkeypatch.setattr(Client, "cursor", noted_cursor)
    async with client_of(world) as client:
        old, new = await runs(client, 2)
        await certify(world, old, 1)
        async with aclosing(client.results(oracle, agree)) as results:
            waiting = asyncio.create_task(take(results, 1))
            await has_begun.wait()
            await certify(world, new, 2)
            assert [result.value for result in await waiting] == [2]


async def test_a_result_that_a_reorg_took_back_is_replaced(world: ChainUnderTest) -> None:
    async with client_of(world) as client:
        (execution,) = await runs(client, 1)
        start = await client.cursor(oracle, agree)
        await certify(world, execution, 1)
        async with aclosing(client.results(oracle, agree, after=start)) as results:
            (taken_back,) = await take(results, 1)
            await world.reorg(1)
            await certify(world, execution, 2)
            (stands,) = await take(results, 1)
        assert (taken_back.value, taken_back.replaces) == (1, False)
        assert (stands.value, stands.replaces) == (2, True)


async def test_a_result_that_is_mined_again_is_told_once(world: ChainUnderTest) -> None:
    async with client_of(world) as client:
        (execution,) = await runs(client, 1)
        start = await client.cursor(oracle, agree)
        await certify(world, execution, 1)
        async with aclosing(client.results(oracle, agree, after=start)) as results:
            (one,) = await take(results, 1)
            await world.reorg(1)
            await world.mine()
            await certify(world, execution, 1)
            assert await says_nothing(world, results)
        async with aclosing(client.results(oracle, agree, after=one.cursor)) as results:
            assert await says_nothing(world, results)


async def test_with_confirmations_only_a_confirmed_result_is_returned(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    heads = record_calls(monkeypatch, Cursor, "advance")
    async with client_of(world, confirmations=2) as client:
        (execution,) = await runs(client, 1)
        await world.mine()
        await world.mine()
        results = client.results(oracle, agree, after=await client.cursor(oracle, agree))
        async with aclosing(results), asyncio.TaskGroup() as tasks:
            followed = tasks.create_task(take(results, 1))
            read = tasks.create_task(execution.result(agree))
            await certify(world, execution, 1)
            await world.mine()
            confirmed = (await world.chain.head()).number - 2
            await eventually(lambda: any(number >= confirmed for _, number in heads))
            await until_more(record_calls(monkeypatch, Execution, "_read_result"), 2)
            assert not read.done()
            await world.reorg(2)
            await certify(world, execution, 2)
            await world.mine()
            await world.mine()
        assert ([result.value for result in followed.result()], read.result()) == ([2], 2)


async def test_cancelling_leaves_no_task_behind(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with client_of(world) as client:
        (execution,) = await runs(client, 1)
        before = asyncio.all_tasks()

        async def follow() -> None:
            async for _ in client.results(oracle, agree):
                pass

        waiting = [asyncio.create_task(follow()), asyncio.create_task(execution.result(agree))]
        heads = record_calls(monkeypatch, Cursor, "advance")
        reads = record_calls(monkeypatch, Execution, "_read_result")
        await eventually(lambda: heads and len(reads) > 1, "both readers to poll")
        for task in waiting:
            task.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
        assert all(task.cancelled() for task in waiting)
        assert asyncio.all_tasks() == before
