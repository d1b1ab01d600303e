"""Finds the block that a tick with a `depth` reads. Agents and arbiters use the same search.

The choice depends only on the definition and the canonical chain, never on a clock or on an endpoint's head. A block
and its child prove the choice by their timestamps, so an endpoint that lacks the child gives an error, not a guess.
"""

from dataclasses import dataclass
from functools import partial

from hourglass.chain.block_time import (
    SETTLED_SPAN,
    DatedBlock,
    HeaderSource,
    first_block_between,
    require_block,
)
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber, ChainTime
from hourglass.workflow.streams.tick_depth import is_early_tick, read_time

MAX_HEADERS = 1_024
MAX_STARTS = 4_096
FRESH_S = 0.5
"""Seconds for which a header counts as canonical, so that ticks that are due together share one request."""


@dataclass(frozen=True, slots=True)
class TickBlock:
    """The block of a tick."""

    header: Block
    read_time: ChainTime
    """The time whose state the tick reads."""
    until: ChainTime
    """The first time for which a tick would read a later block."""
    child_hash: bytes = b""
    """The hash of the child that proves the choice. It is empty for the start block, which needs no proof."""


class _Headers:
    """Recent headers by number. An old entry only guides a search, because a reorg may have replaced it."""

    def __init__(self, chain: HeaderSource) -> None:
        self._chain = chain
        self._reads = CoalescedReads[int, Block]()
        self.known = BoundedCache[int, tuple[Block, float]](MAX_HEADERS)

    async def block(self, number: int, max_age_s: float = float("inf")) -> Block:
        if (known := self.known.get(number)) is not None and loop_time() - known[1] < max_age_s:
            return known[0]
        header = await self._reads.read(number, partial(require_block, self._chain, number))
        self.known.put_most_recent(number, (header, loop_time()))
        return header


class TickBlockFinder:
    """Finds the blocks of all ticks on one chain."""

    def __init__(self, chain: HeaderSource) -> None:
        self._headers = _Headers(chain)
        self._block_times = BoundedCache[DatedBlock, int](MAX_STARTS)

    async def find(self, start: DatedBlock, head: DatedBlock, due: ChainTime, depth: int) -> TickBlock:
        """Return the block of the tick that is due at this time, in the attempt that began in block `start`.

        Raises:
            ChainError: ENDPOINT_LAGS if the blocks up to `head` do not decide the choice yet, BLOCK_REPLACED during a
                reorg, or the endpoint's error.
        """
        if not is_early_tick(start.timestamp, due):
            time = read_time(start.timestamp, due, depth, await self._measure_block_s(start, head))
            if time is not None:
                return await self._find_latest_at(time, start, head)
        header = await self._headers.block(start.number, FRESH_S)
        if header.timestamp != start.timestamp:
            raise ChainError(Reason.BLOCK_REPLACED, f"Block {start.number} was replaced by a reorg.")
        return TickBlock(header, start.timestamp, ChainTime(start.timestamp + 1))

    async def _measure_block_s(self, start: DatedBlock, head: DatedBlock) -> int:
        if (block_s := self._block_times.get(start)) is None:
            next_time = (await self._find_latest_at(start.timestamp, start, head)).until
            block_s = next_time - start.timestamp
            # A value from an orphaned block would make this node read other blocks for the rest of the attempt.
            if head.timestamp >= next_time + SETTLED_SPAN.seconds:
                self._block_times[start] = block_s
        return block_s

    async def _find_latest_at(self, time: ChainTime, start: DatedBlock, head: DatedBlock) -> TickBlock:
        if head.timestamp <= time:
            raise ChainError(
                Reason.ENDPOINT_LAGS,
                f"The tick needs a block after Unix time {time}, but the endpoint's head, block {head.number}, has "
                f"the timestamp {head.timestamp}.",
            )
        for _ in range(2):  # the second search uses no cached header
            number = await first_block_between(self._headers, start, head, time + 1)
            child = await self._headers.block(number, FRESH_S)
            header = await self._headers.block(BlockNumber(number - 1))
            if child.parent_hash == header.hash and header.timestamp <= time < child.timestamp:
                return TickBlock(header, time, child.timestamp, child.hash)
            self._headers.known.clear()
        raise ChainError(Reason.BLOCK_REPLACED, f"A reorg replaced block {number} during the search.")
