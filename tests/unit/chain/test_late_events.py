"""An endpoint that shows a block before it knows its events: they are delivered once it does."""

import asyncio
from contextlib import aclosing
from dataclasses import dataclass

import pytest

from hourglass.chain.events.watcher import Reorged, watch
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber, ChainTime

BLOCK_S = 12
WITH_EVENT = 7
HOUR_S = 3_600


@dataclass
class Endpoint:
    """Gives the events of so many blocks at once, and knows a block's events a block later than the block."""

    most: int
    fails_until: int = 0
    """Up to this block it answers no question about several blocks."""

    @property
    def newest(self) -> int:
        return int(asyncio.get_running_loop().time() // BLOCK_S)

    async def head(self) -> Block:
        return await self.block(BlockNumber(self.newest))

    async def block(self, number: BlockNumber) -> Block:
        return Block(
            number,
            number.to_bytes(32, "big"),
            max(0, number - 1).to_bytes(32, "big"),
            ChainTime(number * BLOCK_S),
        )

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[str, ...]:
        if self.newest < self.fails_until:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")
        if last - first + 1 > self.most:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"up to {self.most} blocks")
        return ("event",) if first <= WITH_EVENT <= last and self.newest > WITH_EVENT else ()

    async def events_in_block(self, block: Block) -> tuple[str, ...]:
        return ("event",) if block.number == WITH_EVENT < self.newest else ()


async def delivered(endpoint: Endpoint) -> list[object]:
    """All but the heads, within an hour."""
    seen: list[object] = []
    try:
        async with asyncio.timeout(HOUR_S), aclosing(watch(endpoint, BlockNumber(1), 1.0)) as events:
            async for logged in events:
                seen += [logged] if isinstance(logged, str | Reorged) else []
    except TimeoutError:
        return seen
    raise AssertionError("the watcher ended")


@pytest.mark.parametrize("most", [1, 5, 10, 1_000])
@pytest.mark.parametrize("fails_until", [0, 60])
def test_an_event_that_was_told_late_is_delivered_however_few_blocks_are_given_at_once(
    most: int, fails_until: int
) -> None:
    assert run_simulated(lambda: delivered(Endpoint(most, fails_until)), 1) == [
        Reorged(BlockNumber(1)),
        "event",
    ]
