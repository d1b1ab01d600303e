"""Which blocks were followed, and what to do about the next head. Pure: the watcher asks, this decides.

Far behind the head, blocks are taken in ranges, by number: nothing replaces them any more. Near it, each by its
hash, and the child of the one before, so that every reorg is noticed and no event is read from a block that was
replaced between two requests. Where several blocks come in a second that would take too many requests: there recent
blocks are taken as a range too, and the hashes of its ends are checked.
"""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from hourglass.chain.block_time import MIN_BLOCK_S, REWIND, SETTLED, recent_block_s
from hourglass.chain.endpoints.block_ranges import RangeSize
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import BlockNumber

FAST_BLOCK_S = 0.6
"""Below this block time, recent blocks are taken as ranges."""
MOST_TOGETHER = 8
"""Blocks near the head that are read at the same moment, in joint requests: so many come at once where the chain is
faster than it is polled."""


@dataclass(frozen=True, slots=True)
class TakeRange:
    """Read the events of these settled blocks by number, then remember `last`."""

    first: BlockNumber
    last: BlockNumber


@dataclass(frozen=True, slots=True)
class TakeBlocks:
    """Read each of these blocks, and its events by hash."""

    first: BlockNumber
    last: BlockNumber


@dataclass(frozen=True, slots=True)
class TakeRecent:
    """Read the events of these unsettled blocks by number, then check the hashes of the range's ends."""

    first: BlockNumber
    last: BlockNumber


@dataclass(frozen=True, slots=True)
class LookBack:
    """The head contradicts what was delivered: find the newest delivered block that still stands."""


@dataclass(frozen=True, slots=True)
class Rest:
    """Everything up to the target has been delivered, as far as this head can tell."""


Step = TakeRange | TakeBlocks | TakeRecent | LookBack | Rest


@dataclass(slots=True)
class FollowedBlocks:
    """The blocks delivered so far, newest last: every one near the head, only the ends of ranges before."""

    first: BlockNumber
    range_size: RangeSize = field(default_factory=RangeSize)
    poll_interval_s: float = 1.0
    unchecked: Block | None = None
    """The end of a range after `tip` that had no events, and whose hashes were not checked. The next range covers it
    again."""
    block_s: float = 0.0
    """The block time, measured on the delivered blocks; 0 while unknown."""
    _blocks: deque[Block] = field(default_factory=deque)

    @property
    def tip(self) -> Block | None:
        """The newest delivered block; None before the first, or when a reorg removed all that is known."""
        return self._blocks[-1] if self._blocks else None

    @property
    def next_block(self) -> BlockNumber:
        """The first block not delivered."""
        return self.first if self.tip is None else BlockNumber(self.tip.number + 1)

    def step(self, head: Block, target: BlockNumber) -> Step:
        """What to do next, when the chain's newest block is `head` and blocks up to `target` are wanted."""
        newest = self.unchecked or self.tip
        if newest is not None and newest.hash == head.hash:
            # Most looks find nothing new.
            return Rest()
        after = self.next_block
        if after > target:
            return LookBack() if self._contradicts(head) else Rest()
        if self.unchecked is not None and target <= self.unchecked.number and target < head.number:
            return Rest()
        settled, furthest = (
            min(target, head.number - SETTLED.blocks(self.block_s)),
            after + self.range_size.blocks - 1,
        )
        if after <= settled:
            return TakeRange(after, BlockNumber(min(settled, furthest)))
        if self.unchecked is not None or (self.is_fast and after < target):
            return TakeRecent(after, BlockNumber(min(target, furthest)))
        return TakeBlocks(after, BlockNumber(min(target, after + MOST_TOGETHER - 1)))

    def _contradicts(self, head: Block) -> bool:
        """Another block stands where this one was delivered. A lower head alone proves nothing: an endpoint
        may lag, and a chain that shrank contradicts us with its next block."""
        if self.tip is None or head.number > self.tip.number:
            return False
        kept = next(self.kept_until(head.number), None)
        return kept is not None and (kept.number < head.number or kept.hash != head.hash)

    @property
    def is_fast(self) -> bool:
        """True if the chain makes several blocks a second, and more than one per poll."""
        return self.block_s > 0 and max(self.block_s, MIN_BLOCK_S) < min(FAST_BLOCK_S, self.poll_interval_s)

    def kept_until(self, number: BlockNumber) -> Iterator[Block]:
        """The delivered blocks that are remembered, up to this number, newest first."""
        return (block for block in reversed(self._blocks) if block.number <= number)

    def follows(self, block: Block) -> bool:
        """May this block come next? Only a child of the newest delivered one."""
        return self.tip is None or block.parent_hash == self.tip.hash

    def extend(self, block: Block) -> None:
        """This block's events, and all before it, have been delivered."""
        self._blocks.append(block)
        self.unchecked, self.block_s = None, recent_block_s(self._blocks) or self.block_s
        # Consumers of the events cannot rewind further.
        while len(self._blocks) > REWIND.blocks(self.block_s):
            self._blocks.popleft()

    def cut(self, ancestor: Block | None) -> BlockNumber:
        """Forget all that came after this block, which still stands; None if none does. The first removed."""
        self.unchecked = None
        while self.tip is not None and self.tip != ancestor:
            self._blocks.pop()
        return self.next_block
