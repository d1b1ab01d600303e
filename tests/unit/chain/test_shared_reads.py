"""What readers share with each other."""

import asyncio

import pytest
from support.waiting import on_virtual_time

from hourglass.chain.endpoints.shared_reads import CachedRead, CoalescedReads


@pytest.mark.parametrize(
    ("is_current", "answers"), [(False, ["old", "old", "old"]), (True, ["old", "old", "new"])]
)
@on_virtual_time
async def test_who_needs_a_current_answer_joins_no_read_that_has_begun(
    is_current: bool, answers: list[str]
) -> None:
    state, may_answer = "old", asyncio.Event()

    async def read() -> str:
        seen = state
        await may_answer.wait()
        return seen

    reads = CoalescedReads[None, str](is_current)
    at_once = [asyncio.create_task(reads.read(None, read)) for _ in range(2)]
    await asyncio.sleep(0.01)
    state = "new"
    later = asyncio.create_task(reads.read(None, read))
    await asyncio.sleep(0.01)
    may_answer.set()
    assert await asyncio.gather(*at_once, later) == answers


async def test_a_result_of_none_is_cached_too() -> None:
    fetches = []

    async def fetch() -> None:
        fetches.append(None)

    read = CachedRead(fetch, 60)
    assert [await read.read(), await read.read()] == [None, None]
    assert len(fetches) == 1
