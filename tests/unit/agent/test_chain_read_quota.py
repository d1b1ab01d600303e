"""Authors share the agent's RPC connections and its endpoint's rate limit."""

import asyncio
from collections import Counter

import pytest

from agent.sandbox.config import SandboxLimits
from agent.sandbox.quota import CHAIN_READ_SLOTS, Quota
from agent.sandbox.shared_slots import SharedSlots


@pytest.mark.parametrize("authors", [1, 2, 5])
async def test_busy_authors_leave_slots_for_the_agent_and_for_another_author(authors: int) -> None:
    pool, running = SharedSlots(CHAIN_READ_SLOTS), Counter[Quota]()

    async def read(quota: Quota) -> None:
        async with quota.chain_read():
            running[quota] += 1
            await asyncio.Event().wait()

    async def start(quota: Quota, count: int) -> list[asyncio.Task[None]]:
        reads = [asyncio.create_task(read(quota)) for _ in range(count)]
        await asyncio.sleep(0)
        return reads

    for _ in range(2):  # the second round shows that cancelled reads, running or waiting, keep no slot
        first, late = Quota(chain_slots=pool), Quota(chain_slots=pool)
        reads = await start(first, 64)
        for _ in range(authors - 1):
            reads += await start(Quota(chain_slots=pool), 64)
        reads += await start(late, 1)
        assert (running[first], running[late]) == (CHAIN_READ_SLOTS // 2, 1)
        assert running.total() <= CHAIN_READ_SLOTS
        for task in reads:
            task.cancel()
        await asyncio.wait(reads)
        running.clear()


async def test_released_slot_goes_to_a_waiting_author() -> None:
    pool, order = SharedSlots(1), list[str]()

    async def use(author: str) -> None:
        async with pool.slot(author):
            order.append(author)
            await asyncio.sleep(0)

    await asyncio.gather(*map(use, "aba"))
    assert order == list("aba")


async def test_reads_wait_once_the_burst_is_spent() -> None:
    limits, done = SandboxLimits(chain_reads_per_second=0.1), Counter[str]()

    async def read(name: str, quota: Quota) -> None:
        async with quota.chain_read():
            done[name] += 1

    busy = Quota(limits)
    reads = [asyncio.create_task(read("busy", busy)) for _ in range(10)]
    await asyncio.sleep(0)
    await read("other", Quota(limits))
    assert done == {"busy": 1, "other": 1}
    for task in reads:
        task.cancel()
    await asyncio.wait(reads)
