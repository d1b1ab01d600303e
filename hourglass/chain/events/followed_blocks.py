"""Tracks the blocks that a watcher has processed, and decides the watcher's next step. Performs no I/O.

Blocks far behind the head are safe from reorgs, so they are read in ranges by number. Blocks near the head are read by
hash, and each must be the child of the previous one. This detects every reorg, and ensures that no event comes from a
block that was replaced between two requests. On chains with several blocks per second this would take too many
requests, so recent blocks are also read as a range, and the hashes at both ends are checked.
"""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from hourglass.chain.block_time import MAX_REWIND_SPAN, MIN_BLOCK_S, SETTLED_SPAN, estimate_block_time_s
from hourglass.chain.endpoints.block_ranges import RangeSize
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import BlockNumber

FAST_BLOCK_S = 0.6
"""On chains with a block time below this, recent blocks are read as ranges."""
MAX_CONCURRENT_BLOCKS = 8
"""Maximum number of blocks near the head that are read concurrently. Several blocks arrive at once when the chain is
faster than the poll interval.
"""


@dataclass(frozen=True, slots=True)
class ReadSettledRange:
    """A watcher step: read the events of these settled blocks by number, then record block `last`."""

    first: BlockNumber
    last: BlockNumber


@dataclass(frozen=True, slots=True)
class ReadEachBlock:
    """A watcher step: read each of these blocks, and read its events by block hash."""

    first: BlockNumber
    last: BlockNumber


@dataclass(frozen=True, slots=True)
class ReadRecentRange:
    """A watcher step: read the events of these recent blocks by number, then check the hashes at both ends."""

    first: BlockNumber
    last: BlockNumber


@dataclass(frozen=True, slots=True)
class FindCommonAncestor:
    """A watcher step after a reorg: find the latest processed block that is still canonical."""


@dataclass(frozen=True, slots=True)
class WaitForBlock:
    """A watcher step: wait, because all blocks up to the target have been processed."""


Step = ReadSettledRange | ReadEachBlock | ReadRecentRange | FindCommonAncestor | WaitForBlock


@dataclass(slots=True)
class FollowedBlocks:
    """A record of the blocks that a watcher has processed, oldest first.

    It holds every block near the head. For older blocks, which are read in ranges, it holds only the end of each range.
    """

    first: BlockNumber
    range_size: RangeSize = field(default_factory=RangeSize)
    poll_interval_s: float = 1.0
    unchecked: Block | None = None
    """The end of the latest block range that had no events. Block hashes were not checked for that range.

    The range is not recorded as processed, so the next read covers it again.
    """
    block_s: float = 0.0
    """The block time in seconds, measured on the processed blocks, or 0 if unknown."""
    _blocks: deque[Block] = field(default_factory=deque)

    @property
    def tip(self) -> Block | None:
        """The latest processed block. None before the first block, or after a reorg removed all recorded blocks."""
        return self._blocks[-1] if self._blocks else None

    @property
    def next_block(self) -> BlockNumber:
        """The number of the first unprocessed block."""
        return self.first if self.tip is None else BlockNumber(self.tip.number + 1)

    def next_step(self, head: Block, target: BlockNumber) -> Step:
        """Return the watcher's next step, given the chain's `head` and the last block to process, `target`."""
        newest = self.unchecked or self.tip
        if newest is not None and newest.hash == head.hash:
            # Most polls find no new block.
            return WaitForBlock()
        after = self.next_block
        if after > target:
            return FindCommonAncestor() if self._head_indicates_reorg(head) else WaitForBlock()
        if self.unchecked is not None and target <= self.unchecked.number and target < head.number:
            return WaitForBlock()
        settled = min(target, head.number - SETTLED_SPAN.to_blocks(self.block_s))
        furthest = after + self.range_size.blocks - 1
        if after <= settled:
            return ReadSettledRange(after, BlockNumber(min(settled, furthest)))
        if self.unchecked is not None or (self.is_fast_chain and after < target):
            return ReadRecentRange(after, BlockNumber(min(target, furthest)))
        return ReadEachBlock(after, BlockNumber(min(target, after + MAX_CONCURRENT_BLOCKS - 1)))

    def _head_indicates_reorg(self, head: Block) -> bool:
        """Return True if the head block shows that a reorg has replaced a processed block.

        A head block with a lower number does not prove a reorg, because the endpoint may only be lagging. If the chain
        really became shorter, the reorg is detected at the next block.
        """
        if self.tip is None or head.number > self.tip.number:
            return False
        kept = next(self.blocks_up_to(head.number), None)
        return kept is not None and (kept.number < head.number or kept.hash != head.hash)

    @property
    def is_fast_chain(self) -> bool:
        """True if the block time is below both FAST_BLOCK_S and the poll interval."""
        return self.block_s > 0 and max(self.block_s, MIN_BLOCK_S) < min(FAST_BLOCK_S, self.poll_interval_s)

    def blocks_up_to(self, number: BlockNumber) -> Iterator[Block]:
        """Iterate over the recorded blocks up to this number, latest first."""
        return (block for block in reversed(self._blocks) if block.number <= number)

    def extends_tip(self, block: Block) -> bool:
        """Return True if the block is a child of the latest processed block, or if no block is recorded."""
        return self.tip is None or block.parent_hash == self.tip.hash

    def extend(self, block: Block) -> None:
        """Record that the events of this block and of all earlier blocks have been processed."""
        self._blocks.append(block)
        # Several blocks give no estimate only if they are less than a second apart, which disproves a longer one.
        previous_s = self.block_s if len(self._blocks) < 2 else min(self.block_s, 1.0)
        self.unchecked = None
        self.block_s = estimate_block_time_s(self._blocks) or previous_s
        # Keep only as many blocks as event consumers can rewind.
        while len(self._blocks) > MAX_REWIND_SPAN.to_blocks(self.block_s):
            self._blocks.popleft()

    def rewind_to(self, ancestor: Block | None) -> BlockNumber:
        """Discard the blocks after `ancestor`, or all blocks if it is None. Return the number of the first discarded
        block.
        """
        self.unchecked = None
        while self.tip is not None and self.tip != ancestor:
            self._blocks.pop()
        return self.next_block
