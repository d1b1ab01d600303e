"""Yields new events and past events in one stream. Past events are loaded in the background, latest first (backfill).

Startup time therefore does not depend on the length of the chain. Consumers must be able to work with an incomplete
history until the backfill finishes.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from hourglass.chain.endpoints.block_ranges import FIRST_RANGE, RangeSize
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.events.watcher import RETRY_CEILING_S, HeadAdvanced, Reorged, watch
from hourglass.chain.port import Block, Chain, EventContract, EventSource
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.history import RewindError
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.validation import MAX_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class AllEvents:
    """Merges the events of the state machine and other contracts for a watcher. Implements `watcher.EventSource`."""

    chain: Chain
    others: tuple[EventContract[Any], ...] = ()
    new_block: Callable[[Block], None] = lambda _: None
    """Called with each block near the head, before the block's events are read."""

    async def head(self) -> Block:
        """Return the head block."""
        return await self.chain.head()

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the block with this number, or None if the endpoint does not have it."""
        return await self.chain.block(number)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[Any, ...]:
        """Return the events of all followed contracts in a block range, in chain order."""
        return _sort_in_chain_order(
            await gather_or_cancel([contract.events(first, last) for contract in (self.chain, *self.others)])
        )

    async def events_in_block(self, block: Block) -> tuple[Any, ...]:
        """Return the events of all followed contracts in one block, in chain order."""
        self.new_block(block)
        return _sort_in_chain_order(
            await gather_or_cancel(
                [contract.events_in_block(block) for contract in (self.chain, *self.others)]
            )
        )


def _sort_in_chain_order(batches: list[tuple[Any, ...]]) -> tuple[Any, ...]:
    non_empty = [events for events in batches if events]
    if len(non_empty) < 2:
        return non_empty[0] if non_empty else ()
    return tuple(
        sorted(
            (event for events in non_empty for event in events),
            key=lambda event: (event.block, event.log_index),
        )
    )


FIRST_BLOCKS = 2
"""Number of blocks before the head at which the watcher starts.

These blocks are enough to measure the block time and to undo a typical reorg.
"""
OLD_BLOCKS_DELAY_S = 2.0
"""Seconds between requests for old past events, which cannot affect any open phase or task. The delay spares the
endpoint's rate limit.
"""
PRUNED_BLOCKS_BACKOFF_S = 3_600.0
"""Maximum backoff between requests for blocks that the endpoint has pruned."""

log = Logger()


@dataclass(frozen=True, slots=True)
class BackfillBatch[E]:
    """A batch of past events. It starts at block `first` and ends just before the previous, more recent batch."""

    first: BlockNumber
    events: tuple[E, ...]
    is_old: bool = False
    """True if the batch is so old that every phase or task from that time has ended."""
    is_last: bool = False
    """True if this is the final batch of the backfill."""


@dataclass(slots=True)
class BackfillHorizon:
    """Finds how far back to read past events in order to see every phase or task that is still open.

    The search reads the timestamps of a few sample blocks.
    """

    newest: Block
    next_to_check: BlockNumber
    """The next sample block. Its timestamp is read once the backfill has reached it."""

    def is_reached(self, block: Block) -> bool:
        """Return True if the block is older than the longest phase timeout.

        If it is not, set `next_to_check` to an older block.
        """
        age = self.newest.timestamp - block.timestamp
        depth = self.newest.number - block.number
        if age >= MAX_TIMEOUT_S:
            return True
        # Search at most twice as deep per step, because block times may have been longer in the past.
        left = depth * (MAX_TIMEOUT_S - age) // max(1, age)
        self.next_to_check = BlockNumber(max(0, block.number - max(1, min(depth, left))))
        return False


async def watch_with_backfill[E](
    chain: EventSource[E],
    first: BlockNumber,
    earliest: BlockNumber,
    poll_interval_s: float,
    confirmations: int = 0,
    heads: HeadNotifier | None = None,
) -> AsyncGenerator[E | Reorged | HeadAdvanced | BackfillBatch[E]]:
    """Yield events from block `first` onward like `watch`, and backfill to `earliest` after the first HeadAdvanced.

    `first` should be FIRST_BLOCKS before the latest confirmed block. Events too old to affect open work are read
    slowly. Raises RewindError if a reorg may have replaced blocks before `first`, in which case the caller must
    restart.
    """
    async with aclosing(watch(chain, first, poll_interval_s, confirmations, heads)) as live:
        async for item in live:
            yield item
            if isinstance(item, HeadAdvanced):
                break
        backfill = backfill_events(chain, earliest, BlockNumber(first - 1), poll_interval_s)
        async with aclosing(backfill), aclosing(_interleave(live, backfill)) as merged:
            async for seen in merged:
                if isinstance(seen, Reorged) and seen.first_removed <= first and first > earliest:
                    raise RewindError(
                        f"a reorg replaced block {seen.first_removed}, and possibly earlier blocks"
                    )
                yield seen


async def backfill_events[E](
    chain: EventSource[E],
    first: BlockNumber,
    last: BlockNumber,
    poll_interval_s: float,
) -> AsyncGenerator[BackfillBatch[E]]:
    """Yield past events in batches, from block `last` back to block `first`.

    Endpoint errors are retried indefinitely.
    """
    size = RangeSize()
    backoff = poll_interval_s
    is_old = False
    horizon: BackfillHorizon | None = None
    while first <= last:
        start = BlockNumber(max(first, last - size.blocks + 1))
        try:
            events = await chain.events(start, last)
            if horizon is None:
                newest = await _fetch_block(chain, last)
                horizon = BackfillHorizon(newest, BlockNumber(max(0, last - FIRST_RANGE)))
            if not is_old and start <= horizon.next_to_check:
                is_old = horizon.is_reached(await _fetch_block(chain, start))
        except ChainError as error:
            is_refused = error.reason is Reason.ENDPOINT_REFUSED
            if is_refused and start < last:
                size.record_rejection()
                continue
            size.record_failure()
            log.info(
                "earlier events will be read later", reason=error.reason.code, detail=error.detail, last=last
            )
            await asyncio.sleep(backoff)
            backoff = min(
                2 * backoff, PRUNED_BLOCKS_BACKOFF_S if is_refused else max(RETRY_CEILING_S, poll_interval_s)
            )
            continue
        size.record_success()
        backoff = poll_interval_s
        yield BackfillBatch(start, events, is_old or start == first, start == first)
        if start == first:
            return
        last = BlockNumber(start - 1)
        if is_old:
            await asyncio.sleep(OLD_BLOCKS_DELAY_S)
    yield BackfillBatch(first, (), is_old=True, is_last=True)


async def _fetch_block[E](chain: EventSource[E], number: BlockNumber) -> Block:
    block = await chain.block(number)
    if block is None:
        raise ChainError(
            Reason.CHAIN_UNREACHABLE,
            f"The endpoint returned events for block {number}, but not the block itself.",
        )
    return block


async def _interleave[E](
    live: AsyncGenerator[E | Reorged | HeadAdvanced], backfill: AsyncGenerator[BackfillBatch[E]]
) -> AsyncGenerator[E | Reorged | HeadAdvanced | BackfillBatch[E]]:
    """Interleave the live stream with the backfill, then continue with the live stream alone."""
    following = asyncio.ensure_future(anext(live))
    reading = asyncio.ensure_future(anext(backfill, None))
    try:
        while True:
            await asyncio.wait((following, reading), return_when=asyncio.FIRST_COMPLETED)
            if following.done():
                yield following.result()
                following = asyncio.ensure_future(anext(live))
            if reading.done():
                earlier = reading.result()
                if earlier is None:
                    break
                yield earlier
                reading = asyncio.ensure_future(anext(backfill, None))
        yield await following
        async for item in live:
            yield item
    finally:
        following.cancel()
        reading.cancel()
        await asyncio.gather(following, reading, return_exceptions=True)
