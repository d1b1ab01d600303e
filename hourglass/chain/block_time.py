"""Converts durations to block counts.

A limit that represents a duration is a `BlockSpan`, converted with the measured block time. The result is an estimate
that
differs from node to node. Values that operators must agree on use `first_block_since`, which depends only on block
timestamps.
"""

from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice, pairwise
from math import ceil
from operator import attrgetter
from statistics import median_low
from typing import NamedTuple, Protocol

from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import MAX_REWIND_BLOCKS
from hourglass.workflow.identifiers import SETTLED_DEPTH, BlockNumber, ChainTime

MIN_BLOCK_S = 0.1
"""Lower bound on the block time used in conversions. A development chain can mine thousands of blocks per second."""
SAMPLE_BLOCKS = 1_000
"""Number of blocks between the two headers that `measure_block_time_s` compares."""
MEDIAN_BLOCKS = 6
MEAN_WINDOW_S = 30
"""The longest time span over which the block time is averaged."""
MIN_MEAN_WINDOW_S = 4
"""The shortest span. Block timestamps are whole seconds, so measuring a block time below one second takes several
seconds of blocks.
"""
INTERPOLATIONS = 8
"""Number of interpolation steps in a block search before the search falls back to bisection."""


class DatedBlock(NamedTuple):
    """A block's number and timestamp."""

    number: BlockNumber
    timestamp: ChainTime


class HeaderSource(Protocol):
    """A source of block headers."""

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the header, or None if the endpoint does not have it. Raises ChainError."""
        ...


@dataclass(frozen=True, slots=True)
class BlockSpan:
    """A duration that can be converted to a number of blocks. The result is at least `min_blocks`."""

    seconds: float
    min_blocks: int

    def to_blocks(self, block_s: float) -> int:
        """Convert the duration to a number of blocks.

        Returns `min_blocks` if the block time `block_s` is 0 (unknown).
        """
        if block_s <= 0:
            return self.min_blocks
        return max(self.min_blocks, ceil(self.seconds / max(block_s, MIN_BLOCK_S)))


SETTLED_SPAN = BlockSpan(128, SETTLED_DEPTH)
"""The age after which a block is assumed to be safe from reorgs.

The span covers two Ethereum epochs, and also the two minutes that Base takes to post a block to Ethereum.
"""
MAX_REWIND_SPAN = BlockSpan(512, MAX_REWIND_BLOCKS)
"""The deepest reorg for which a watcher can undo events. After a deeper reorg it resynchronizes from the chain."""


def estimate_block_time_s(blocks: Sequence[Block]) -> float:
    """Estimate the block time from headers in chain order, which need not be adjacent. Returns 0 if unknown."""
    latest = list(islice(reversed(blocks), MEDIAN_BLOCKS))
    if len(latest) < 2:
        return 0.0
    # The median is not distorted by a temporary chain halt. A node starts with only two intervals, and the
    # ordinary median would average them.
    typical_s = median_low(_mean_block_time_s(older, newer) for newer, older in pairwise(latest))
    if typical_s > 1:
        return typical_s
    newest = latest[0]
    oldest = blocks[bisect_left(blocks, newest.timestamp - MEAN_WINDOW_S, key=attrgetter("timestamp"))]
    if newest.timestamp - oldest.timestamp < MIN_MEAN_WINDOW_S:
        return 0.0 if typical_s < 1 else typical_s
    return min(1.0, _mean_block_time_s(oldest, newest))


async def measure_block_time_s(chain: HeaderSource, head: Block) -> float:
    """Return the mean block time up to `head`, or 0 if unknown. Takes one request. Raises ChainError."""
    earlier = await chain.block(BlockNumber(max(1, head.number - SAMPLE_BLOCKS))) if head.number > 1 else None
    return 0.0 if earlier is None else max(0.0, _mean_block_time_s(earlier, head))


async def estimate_span_start_block(chain: HeaderSource, head: Block, span: BlockSpan) -> BlockNumber:
    """Estimate the block that lies `span` before `head`. Raises ChainError."""
    if head.number <= span.min_blocks:
        return BlockNumber(0)
    return BlockNumber(max(0, head.number - span.to_blocks(await measure_block_time_s(chain, head))))


async def first_block_since(chain: HeaderSource, last: Block, timestamp: int, floor: int = 0) -> BlockNumber:
    """Return the first block whose timestamp is at least `timestamp`.

    The search covers the blocks from `floor` to `last`, and returns `last` if no block qualifies. The result is exact,
    so all nodes agree on it. Raises ChainError if the endpoint lacks a header.
    """
    early = last
    late = last
    step = SAMPLE_BLOCKS
    while early.timestamp >= timestamp:
        if early.number <= floor:
            return early.number
        late = early
        early = await require_block(chain, max(floor, early.number - step))
        # Search at most eight times deeper per step: endpoints prune old headers, and earlier blocks may have been
        # slower.
        needed = (early.timestamp - timestamp + 1) / max(MIN_BLOCK_S, _mean_block_time_s(early, last))
        step = min(8 * (last.number - early.number), max(1, ceil(needed)) + SAMPLE_BLOCKS // 10)
    return await first_block_between(chain, early, late, timestamp)


async def first_block_between(
    chain: HeaderSource, early: Block | DatedBlock, late: Block | DatedBlock, timestamp: int
) -> BlockNumber:
    """Return the first block after `early` whose timestamp is at least `timestamp`, or `late`. Raises ChainError."""
    guesses = 0
    while (blocks := late.number - early.number) > 1:
        step = blocks // 2
        if guesses < INTERPOLATIONS:
            step = (timestamp - early.timestamp) * blocks // (late.timestamp - early.timestamp + 1)
        guesses += 1
        middle = await require_block(chain, early.number + min(max(step, 1), blocks - 1))
        early, late = (middle, late) if middle.timestamp < timestamp else (early, middle)
    return late.number


async def bisect_blocks(chain: HeaderSource, first: int, last: int, timestamp: int) -> BlockNumber:
    """Return the first block from `first` on whose timestamp is at least `timestamp`, or `last`. Raises ChainError."""
    while first < last:
        middle = (first + last) // 2
        block = await chain.block(BlockNumber(middle))
        # Nodes prune the oldest blocks first, so treat a missing block as too old.
        first, last = (middle + 1, last) if block is None or block.timestamp < timestamp else (first, middle)
    return BlockNumber(first)


async def require_block(chain: HeaderSource, number: int) -> Block:
    """Return a header. Raises ChainError(ENDPOINT_LAGS) if the endpoint does not have it."""
    block = await chain.block(BlockNumber(number))
    if block is None:
        raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint does not have block {number}.")
    return block


def _mean_block_time_s(older: Block, newer: Block) -> float:
    return (newer.timestamp - older.timestamp) / (newer.number - older.number)
