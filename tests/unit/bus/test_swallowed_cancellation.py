"""Whoever waits for the bus ends when it is to end, also if an answer comes at that very moment."""

import asyncio
from types import ModuleType

import pytest
from nats.aio import client, subscription, transport
from nats.js import client as jetstream
from support.waiting import on_virtual_time

import hourglass.bus.nats_client  # noqa: F401 - it mends them


@pytest.mark.parametrize(
    "module", [client, subscription, transport, jetstream], ids=lambda module: module.__name__
)
@on_virtual_time
async def test_a_cancellation_that_comes_with_the_answer_is_heeded(module: ModuleType) -> None:
    answer = asyncio.get_running_loop().create_future()
    waiting = asyncio.create_task(module.asyncio.wait_for(answer, 600))
    await asyncio.sleep(0.01)
    answer.set_result(b"stored")
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting


@on_virtual_time
async def test_an_answer_that_does_not_come_is_a_timeout() -> None:
    with pytest.raises(asyncio.TimeoutError):
        await client.asyncio.wait_for(asyncio.get_running_loop().create_future(), 0.01)
