"""Durations as blocks, on slow and fast chains."""

import asyncio
from dataclasses import dataclass
from itertools import accumulate

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass.chain.block_time import (
    MAX_REWIND_SPAN,
    SETTLED_SPAN,
    estimate_block_time_s,
    estimate_span_start_block,
    first_block_since,
    measure_block_time_s,
)
from hourglass.chain.events.followed_blocks import FollowedBlocks
from hourglass.chain.events.past_events import FIRST_BLOCKS
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.port import CATCH_UP_S
from hourglass.testing.paced_chain import PacedChain
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.recovery import MINING_MARGIN_S
from hourglass.workflow.identifiers import BlockNumber, ChainTime
from hourglass.workflow.starting_event import MAX_EVENT_AGE_S

HEAD = 50_000_000


@dataclass
class Timestamps:
    times: list[int]
    oldest: int = 0

    async def block(self, number: BlockNumber) -> Block | None:
        return self.header(number) if number >= self.oldest else None

    def header(self, number: int) -> Block:
        return Block(BlockNumber(number), b"", b"", ChainTime(self.times[number]))


@pytest.mark.parametrize("block_s", [0.2, 0.25, 0.5, 1, 2, 12])
@pytest.mark.parametrize("every", [1, 5, 30])
def test_block_time_is_measured_below_a_second_too(block_s: float, every: int) -> None:
    chain = PacedChain(block_s, HEAD)
    headers = [chain.header(number) for number in range(HEAD - 300, HEAD + 1, every)]
    assert estimate_block_time_s(headers) == pytest.approx(block_s, rel=0.05)
    assert run_simulated(lambda: measure_block_time_s(chain, headers[-1]), 0) == pytest.approx(
        block_s, rel=0.01
    )


@pytest.mark.parametrize("block_s", [0, 1, 2, 12])
@pytest.mark.parametrize("halt_before", range(1, FIRST_BLOCKS + 1))
def test_a_node_that_starts_after_a_halt_does_not_take_it_for_the_block_time(
    block_s: int, halt_before: int
) -> None:
    chain = Timestamps(list(accumulate(600 if number == halt_before else block_s for number in range(10))))
    followed = FollowedBlocks(BlockNumber(0))
    for number in range(len(chain.times)):
        followed.extend(chain.header(number))
        if number >= FIRST_BLOCKS:
            assert block_s <= followed.block_s <= max(block_s, 1)


@pytest.mark.parametrize(
    ("block_s", "settled", "rewind"),
    [(0, 64, 256), (12, 64, 256), (2, 64, 256), (0.2, 640, 2_560), (0.0001, 1_280, 5_120)],
)
def test_reorg_depths_grow_on_fast_chains_only(block_s: float, settled: int, rewind: int) -> None:
    assert (SETTLED_SPAN.to_blocks(block_s), MAX_REWIND_SPAN.to_blocks(block_s)) == (settled, rewind)


def test_span_start_measures_the_chain() -> None:
    chain = PacedChain(0.2, HEAD)
    assert run_simulated(
        lambda: estimate_span_start_block(chain, chain.header(HEAD), SETTLED_SPAN), 0
    ) == pytest.approx(HEAD - 640, abs=4)


@given(
    st.lists(st.tuples(st.sampled_from([0, 1, 12, 5_000]), st.integers(1, 900)), min_size=1, max_size=6),
    st.integers(0, 30_000),
    st.integers(0, 50),
)
def test_first_block_since_is_exact_on_any_chain(runs: list[tuple[int, int]], age_s: int, floor: int) -> None:
    chain = Timestamps(list(accumulate(gap for gap, count in runs for _ in range(count))))
    last = chain.header(len(chain.times) - 1)
    since, floor = last.timestamp - age_s, min(floor, last.number)
    expected = next(number for number, time in enumerate(chain.times) if time >= since and number >= floor)
    assert asyncio.run(first_block_since(chain, last, since, floor)) == expected


def test_missing_header_fails_the_search_instead_of_changing_its_result() -> None:
    chain = Timestamps(list(range(5_000)), oldest=4_000)
    with pytest.raises(ChainError, match="does not have block"):
        asyncio.run(first_block_since(chain, chain.header(4_999), 3_000))


@pytest.mark.parametrize(("block_s", "blocks"), [(12, 2_000), (2, 12_000), (0.2, 120_000)])
def test_catch_up_lasts_equally_long_on_every_chain(block_s: float, blocks: int) -> None:
    chain = PacedChain(block_s, HEAD)
    head = chain.header(HEAD)
    first = run_simulated(lambda: first_block_since(chain, head, head.timestamp - CATCH_UP_S), 0)
    assert HEAD - first == pytest.approx(blocks, abs=1)
    assert chain.requests.total() < 20
    assert CATCH_UP_S < MAX_EVENT_AGE_S - MINING_MARGIN_S
