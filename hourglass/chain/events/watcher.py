"""Streams a contract's events in order, without gaps or duplicates, and reports reorgs as `Reorged` events.

`FollowedBlocks` decides what to read next. This module makes the requests, retries on endpoint failures and yields the
events.
"""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field
from itertools import pairwise, takewhile
from typing import Any, NamedTuple

from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.endpoints.followed_state import FollowedState
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.events.followed_blocks import (
    MAX_CONCURRENT_BLOCKS,
    FindCommonAncestor,
    FollowedBlocks,
    ReadEachBlock,
    ReadRecentRange,
    ReadSettledRange,
    WaitForBlock,
)
from hourglass.chain.events.poll_schedule import PollSchedule
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, EventSource
from hourglass.common.backoff import Backoff
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber, ChainTime

RETRY_CEILING_S = 5.0
"""Maximum backoff after endpoint failures, so that work resumes soon after the endpoint recovers."""

REREAD_BLOCKS = 16
"""Number of newer blocks that must follow a block before its events are read a second time.

Some endpoints publish a block before they have indexed its logs. The first read then wrongly finds no events. On a fast
chain, blocks that were read in one request count as one block.
"""
MAX_REREAD_BACKLOG = 8 * REREAD_BLOCKS
"""Maximum backlog of blocks awaiting their second read while the endpoint fails. Older blocks are not read again."""
IDLE_HASH_CHECK_S = 6
"""Seconds between block hash checks on a fast chain while there are no events."""
ACTIVE_WINDOW_S = 60
"""Seconds after an event during which every poll checks for a reorg. A reorg that removes the event is then noticed
quickly.
"""
MIN_POLL_GAP_S = 0.4
"""Minimum seconds between reads on a fast chain. Blocks that are announced or hold a receipt in between are read
together.
"""

log = Logger()


@dataclass(frozen=True, slots=True)
class Reorged:
    """Retracts all events from block `first_removed` onward, after a reorg or missed logs.

    The correct events follow.
    """

    first_removed: BlockNumber


@dataclass(frozen=True, slots=True)
class HeadAdvanced:
    """Signals that all events up to this block have been yielded. The block is the latest one with enough
    confirmations.
    """

    block: Block
    now: ChainTime
    """The head block's timestamp, regardless of confirmations. It determines when ticks are due and deadlines pass."""
    block_s: float
    """The recent block time in seconds, or 0 if it is not known yet."""


async def watch[E](
    chain: EventSource[E],
    first: BlockNumber,
    poll_interval_s: float,
    confirmations: int = 0,
    heads: HeadNotifier | None = None,
) -> AsyncGenerator[E | Reorged | HeadAdvanced]:
    """Yield all events from block `first` onward, indefinitely, once their blocks have enough confirmations.

    The watcher polls every `poll_interval_s`, except between the slots of a regular chain, and whenever `heads`
    announces a block. Endpoint failures are retried with backoff and never raised. A reorg deeper than the recorded
    history retracts all events from `first` onward.
    """
    followed = FollowedBlocks(first, poll_interval_s=poll_interval_s)
    shared = FollowedState() if heads is None else heads.followed
    shared.reset()
    watcher = _Watcher(chain, followed, PollSchedule(poll_interval_s), confirmations, heads, shared)
    backoff = Backoff(poll_interval_s, max(RETRY_CEILING_S, poll_interval_s))
    while True:
        try:
            seen = await watcher.advance()
        except ChainError as error:
            delay_s = backoff.next_delay_s()
            if delay_s == poll_interval_s:
                log.warning("chain watcher waits", reason=error.reason.code, detail=error.detail)
            watcher.handle_failure(is_refused=error.reason is Reason.ENDPOINT_REFUSED)
            await asyncio.sleep(delay_s)
            continue
        backoff.reset()
        for item in seen:
            yield item
        if watcher.is_caught_up:
            await watcher.wait_for_head(poll_interval_s)


class _PendingReread(NamedTuple):
    """A range of recent blocks that awaits its second read, with the number of events found in the first read."""

    first: BlockNumber
    last: Block
    events: int


@dataclass(slots=True)
class _Watcher[E]:
    chain: EventSource[E]
    followed: FollowedBlocks
    polls: PollSchedule
    confirmations: int
    heads: HeadNotifier | None = None
    shared: FollowedState = field(default_factory=FollowedState)
    head: Block | None = None
    """The head block that the watcher is catching up to, or None once it has caught up."""
    seen: BlockNumber = BlockNumber(0)
    """The number of the latest head block."""
    announced_before: int = 0
    """The count of new-block notifications at the time of the last request for the head block."""
    announced: Block | None = None
    concurrency: int = MAX_CONCURRENT_BLOCKS
    """Number of blocks near the head to read concurrently. Drops to one after a failure, which may be a rate limit."""
    polled_at: float = 0.0
    busy_until: int = 0
    """The block timestamp until which every poll checks block hashes for a reorg."""
    read_once: list[_PendingReread] = field(default_factory=list)
    read_again_at: int = 2 * REREAD_BLOCKS
    """The number of entries in `read_once` that triggers a second read of the oldest blocks, to catch missed events.

    The number increases if that second read fails.
    """

    @property
    def is_caught_up(self) -> bool:
        return self.head is None

    def handle_failure(self, is_refused: bool) -> None:
        """Handle an endpoint failure: fetch the head again, and request fewer blocks at a time."""
        self.head = None
        self.concurrency = 1
        if is_refused:
            self.shared.logs.record_refusal()
        # The retry then omits the logs that only shared views need, in case they exceed the endpoint's limit.
        self.shared.reset()
        (
            self.followed.range_size.record_rejection
            if is_refused
            else self.followed.range_size.record_failure
        )()

    async def wait_for_head(self, poll_interval_s: float) -> None:
        """Wait until a new head block may exist."""
        now = loop_time()
        poll_at = self.polls.next_poll_time(now)
        if self.heads is None:
            await asyncio.sleep(poll_interval_s if poll_at is None else poll_at - now)
            return
        if self.heads.newest is not None:
            # The notification of the latest block may still arrive. Without it, the subscription would seem stalled.
            await self._keep_poll_gap(poll_interval_s)
        await self.heads.wait(self.announced_before, self.seen, poll_interval_s, poll_at)
        await self._keep_poll_gap(poll_interval_s)

    async def _keep_poll_gap(self, poll_interval_s: float) -> None:
        if self.followed.is_fast_chain:
            await asyncio.sleep(self.polled_at + min(MIN_POLL_GAP_S, poll_interval_s) - loop_time())

    async def advance(self) -> tuple[E | Reorged | HeadAdvanced, ...]:
        """Take one step toward the head and return its events. No events are lost if ChainError is raised."""
        if self.head is None:
            self.announced_before = 0 if self.heads is None else self.heads.count
            self.polled_at = self.shared.until = loop_time()
            self.head = await self.chain.head()
            self.polls.record_poll(self.head, self.polled_at, loop_time() - self.polled_at)
            self.seen = self.head.number
        target = BlockNumber(self.head.number - self.confirmations)
        match self.followed.next_step(self.head, target):
            case ReadSettledRange(first, last):
                return await self._read_settled_range(first, last)
            case ReadEachBlock(first, last):
                return await self._read_each_block(first, last, self.head)
            case ReadRecentRange(first, last):
                return await self._read_recent_range(first, last, self.head)
            case FindCommonAncestor():
                return await self._handle_reorg(self.head)
            case WaitForBlock():
                if len(self.read_once) >= self.read_again_at and await self._has_missed_events():
                    return (self._rewind_before_block(self.read_once[0].first),)
                if (self.followed.unchecked or self.followed.tip) != self.head:
                    self.shared.reset()  # The latest logs are unread, as while they await confirmations.
                self.shared.share(self.head, self.polls.next_block_time(loop_time()))
                now = self.head.timestamp
                self.head = None
                return self._announce_new_head(now)

    async def _read_settled_range(
        self, first: BlockNumber, last: BlockNumber
    ) -> tuple[E | Reorged | HeadAdvanced, ...]:
        assert self.head is not None
        if not self.followed.extends_tip(await self._fetch_block(first)):
            return await self._handle_reorg(self.head)
        events = await self.chain.events(first, last)
        self.followed.extend(await self._fetch_block(last))
        self.followed.range_size.record_success()
        self.read_once.clear()
        return events

    async def _read_each_block(
        self, first: BlockNumber, last: BlockNumber, head: Block
    ) -> tuple[E | Reorged | HeadAdvanced, ...]:
        end = min(last + 1, first + self.concurrency)
        blocks = await gather_or_cancel(
            [self._fetch_block(BlockNumber(item)) for item in range(first, min(end, head.number))]
        )
        if end > head.number:
            blocks.append(head)
        if not self.followed.extends_tip(blocks[0]):
            return await self._handle_reorg(head)
        # If a reorg happened between two responses, keep only the linked blocks. The next step handles the reorg.
        linked = takewhile(lambda pair: pair[1].parent_hash == pair[0].hash, pairwise(blocks))
        blocks = [blocks[0], *(block for _, block in linked)]
        per_block = await gather_or_cancel([self.chain.events_in_block(block) for block in blocks])
        for block, events in zip(blocks, per_block, strict=True):
            self.followed.extend(block)
            self._record_read(block.number, block, len(events))
        self.concurrency = MAX_CONCURRENT_BLOCKS
        return tuple(item for events in per_block for item in events)

    async def _read_recent_range(
        self, first: BlockNumber, last: BlockNumber, head: Block
    ) -> tuple[E | Reorged | HeadAdvanced, ...]:
        followed = self.followed
        size = self.followed.range_size
        count = last - first + 1
        tip = followed.tip
        unchecked = followed.unchecked
        is_full = count == size.blocks
        assert tip is not None
        # Read the header before the events, so that a reorg between the two makes a later hash check fail.
        end = head if last == head.number else await self._fetch_block(last)
        try:
            events: tuple[Any, ...] = await self.chain.events(first, last)
        except ChainError as error:
            if error.reason is not Reason.ENDPOINT_REFUSED or count == 1:
                raise
            size.blocks = count
            size.record_rejection()
            return ()
        is_due = (
            end.timestamp <= self.busy_until or not 0 <= end.timestamp - tip.timestamp < IDLE_HASH_CHECK_S
        )
        if not (events or is_full or is_due):
            followed.unchecked = end
            return ()
        ends = (tip, end) if events else (tip,)
        canonical = await gather_or_cancel([self._fetch_block(block.number) for block in ends])
        if any(header.hash != block.hash for header, block in zip(canonical, ends, strict=True)):
            return await self._handle_reorg(head)
        if events and unchecked is not None and events[0].block <= unchecked.number:
            return (self._rewind_to(tip),)
        followed.extend(end)
        self._record_read(first, end, len(events))
        if is_full:
            size.record_success()
        return events

    def _record_read(self, first: BlockNumber, last: Block, events: int) -> None:
        self.read_once.append(_PendingReread(first, last, events))
        if events:
            self.busy_until = last.timestamp + ACTIVE_WINDOW_S

    async def _has_missed_events(self) -> bool:
        """Read the oldest unverified blocks a second time, and return True if the first read missed events."""
        again = self.read_once[:-REREAD_BLOCKS]
        rest = self.read_once[-REREAD_BLOCKS:]
        first = again[0].first
        last = again[-1].last
        try:
            # Some endpoints limit log queries to 5 or 10 blocks.
            ranges = read_in_ranges(self.chain.events, first, last.number)
            known = sum([len(events) async for _, events in ranges])
            has_more = known > sum(read.events for read in again)
            has_left_out = has_more and (await self._fetch_block(last.number)).hash == last.hash
        except ChainError as error:
            log.info("blocks are not read twice yet", reason=error.reason.code, detail=error.detail)
            self.read_once = self.read_once[-MAX_REREAD_BACKLOG:]
            self.read_again_at = len(self.read_once) + REREAD_BLOCKS
            return False
        self.read_again_at = 2 * REREAD_BLOCKS
        if has_left_out:
            log.warning("an endpoint had left out events", first=first, last=last.number)
            return True
        self.read_once = rest
        return False

    def _rewind_before_block(self, number: BlockNumber) -> Reorged:
        """Rewind so that this block and all later blocks are processed again."""
        return self._rewind_to(next(self.followed.blocks_up_to(BlockNumber(number - 1)), None))

    def _rewind_to(self, ancestor: Block | None) -> Reorged:
        first_removed = self.followed.rewind_to(ancestor)
        self.shared.reset()
        self.read_once = [read for read in self.read_once if read.last.number < first_removed]
        return Reorged(first_removed)

    async def _handle_reorg(self, head: Block) -> tuple[E | Reorged | HeadAdvanced, ...]:
        tip = self.followed.tip
        ancestor = None
        for kept in list(self.followed.blocks_up_to(head.number)):
            if (await self._fetch_block(kept.number)).hash == kept.hash:
                ancestor = kept
                break
        if tip is None or ancestor == next(self.followed.blocks_up_to(head.number), None):
            # No processed block up to the head was replaced. The head may have moved, so fetch it again.
            self.head = None
            return ()
        return (self._rewind_to(ancestor),)

    async def _fetch_block(self, number: BlockNumber) -> Block:
        block = await self.chain.block(number)
        if block is None:
            raise ChainError(
                Reason.CHAIN_UNREACHABLE,
                f"The endpoint reports a later head block, but does not have block {number}.",
            )
        return block

    def _announce_new_head(self, now: ChainTime) -> tuple[E | Reorged | HeadAdvanced, ...]:
        tip = self.followed.unchecked or self.followed.tip
        if tip is None or tip == self.announced:
            return ()
        self.announced = tip
        return (HeadAdvanced(tip, now, self.followed.block_s),)
