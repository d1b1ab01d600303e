"""How far back a handler reads events: the same blocks for every operator, and the same time on every chain."""

import asyncio
from datetime import timedelta
from functools import partial
from typing import Any, cast

import pytest

from agent.reading.chain_reads import ChainReads
from agent.reading.read_point import ReadBlock, ReadPoint
from hourglass.chain.loop_time import loop_time
from hourglass.runtime.remote_reads import RemoteChainSource, serve_chain_read
from hourglass.testing.paced_chain import PacedChain
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.handler.chain_reads import ChainReader, ChainReadError

HEAD = 50_000_004


class Logs(PacedChain):
    first: int = HEAD

    async def logs_matching(self, _emitter: Any, _topics: Any, first: int, _last: int) -> tuple[()]:
        self.first = min(self.first, first)
        return ()


def blocks_read(block_s: float, ahead: int = 0, **limit: Any) -> int:
    """`ahead`: how far the operator's endpoint is past the block of the read."""
    chain = Logs(block_s, HEAD - 4)
    header = chain.header(HEAD)

    async def main() -> None:
        await asyncio.sleep((5 + ahead) * block_s)
        point = ReadPoint(cast("Any", chain), ReadBlock(header.number, header.timestamp))
        source = RemoteChainSource(partial(serve_chain_read, ChainReads(point, loop_time() + 60)))
        await ChainReader(header.number, header.timestamp, source).events(bytes(20), "Paid(uint256)", **limit)

    run_simulated(main, 0)
    return HEAD - chain.first + 1


@pytest.mark.parametrize(("block_s", "blocks"), [(12, 301), (2, 1_801), (0.2, 18_005)])
def test_within_reads_the_same_blocks_regardless_of_the_head_block(block_s: float, blocks: int) -> None:
    assert blocks_read(block_s, within="1h") == blocks
    assert blocks_read(block_s, ahead=777, within=timedelta(hours=1)) == blocks


@pytest.mark.parametrize(("block_s", "most"), [(12, 500_000), (2, 500_000), (0.2, 3_024_005)])
def test_event_look_back_is_limited_to_a_week_or_500_000_blocks(block_s: float, most: int) -> None:
    assert blocks_read(block_s, since=most) == most
    with pytest.raises(ChainReadError, match="the limit is"):
        blocks_read(block_s, since=most + 1)


@pytest.mark.parametrize("limit", [{}, {"since": 1, "within": 1}, {"within": 0}])
def test_events_need_exactly_one_valid_limit(limit: dict[str, int]) -> None:
    with pytest.raises(ValueError, match="`within`"):
        blocks_read(12, **limit)


@pytest.mark.parametrize("topics", [[bytes(33)], [b""], [None] * 5, [[bytes(32)]], ["a" * 32]])
async def test_invalid_topics_never_reach_the_endpoint(topics: list[Any]) -> None:
    answer = await serve_chain_read(cast("Any", None), ["logs", bytes(20), topics, 1])
    assert "is not a chain read request" in answer["detail"]
