"""The block of a tick with a depth depends only on the canonical chain."""

import asyncio
from itertools import accumulate
from random import Random

import pytest
from support.waiting import on_virtual_time

from hourglass.chain.block_time import DatedBlock
from hourglass.chain.port import Block
from hourglass.chain.reading.tick_blocks import TickBlockFinder
from hourglass.errors import ChainError
from hourglass.reasons import Reason


class Endpoint:
    """A chain whose blocks have these timestamps. A block's hash covers all timestamps up to its own."""

    def __init__(self, times: list[int]) -> None:
        self.times, self.requests, self.finder = times, 0, TickBlockFinder(self)

    async def block(self, number: int) -> Block | None:
        self.requests += 1
        if number >= len(self.times):
            return None
        own, parent = (repr(self.times[:end]).encode() for end in (number + 1, number))
        return Block(number, own, parent, self.times[number])

    async def choose(self, due: int, start: int = 0) -> Block:
        head = DatedBlock(len(self.times) - 1, self.times[-1])
        return (await self.finder.find(DatedBlock(start, self.times[start]), head, due, 3)).header


@pytest.mark.parametrize(
    ("times", "due", "number"),
    [
        pytest.param([0], 6, 0, id="no later block yet"),
        pytest.param([0, 12, 24, 36, 48], 47, 0, id="just too recent"),
        pytest.param([0, 12, 24, 36, 48], 48, 1, id="three blocks deep"),
        pytest.param([0, 12, 24], 48, 1, id="lag of two blocks"),
        pytest.param([0, 12, 36, 48, 60], 60, 1, id="missed slot"),
        pytest.param([0, 24, 36, 48, 60], 60, 1, id="missed first slot"),
        pytest.param(list(range(0, 61, 2)), 60, 27, id="2 s"),
        pytest.param([number // 5 for number in range(301)], 60, 289, id="200 ms"),
        pytest.param([0, 0, 1, 2, 86_400], 86_400, 3, id="on demand"),
    ],
)
async def test_a_tick_reads_the_latest_block_at_its_depth(times: list[int], due: int, number: int) -> None:
    assert (await Endpoint(times).choose(due)).number == number


async def test_no_tick_reads_a_block_before_its_attempt() -> None:
    endpoint = Endpoint(list(range(0, 240, 12)))
    assert {(await endpoint.choose(due, start=10)).number for due in range(120, 168)} == {10}


@pytest.mark.parametrize("gaps", [(12, 12, 12, 24), (0, 0, 0, 1), (0, 1, 2, 90), (30,)])
async def test_an_endpoint_with_any_lag_gives_the_same_block_or_none(gaps: tuple[int, ...]) -> None:
    random = Random(0)
    times = [0, *accumulate(random.choices(gaps, k=120))]
    for due in random.choices(range(times[-1]), k=10):
        outcomes: set[object] = set()
        for length in range(1, len(times)):
            try:
                outcomes.add(await Endpoint(times[:length]).choose(due))
            except ChainError as error:
                outcomes.add(error.reason)
        assert outcomes - {Reason.ENDPOINT_LAGS} == {await Endpoint(times).choose(due)}


@pytest.mark.parametrize("orphaned", [[0, 12, 24, 36, 48, 60], [0, 2, 24, 36, 48, 60]])
@on_virtual_time
async def test_nothing_that_was_cached_before_a_reorg_changes_the_choice(orphaned: list[int]) -> None:
    endpoint = Endpoint(orphaned)
    await endpoint.choose(60)
    await asyncio.sleep(1)
    endpoint.times = [0, 12, 36, 48, 60]
    assert await endpoint.choose(60) == await endpoint.block(1)


@on_virtual_time
async def test_all_streams_together_need_one_request_per_tick() -> None:
    endpoint = Endpoint([])
    for due in range(1_200, 1_326, 6):
        endpoint.times, endpoint.requests = list(range(0, due + 1, 12)), 0
        await asyncio.gather(*(endpoint.choose(due, start) for start in range(50)))
        assert due == 1_200 or endpoint.requests == 1
        await asyncio.sleep(6)
