"""Keeps the events of a sliding block range."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import (
    FIRST_RANGE,
    RangeSize,
    read_in_ranges,
    sparse_search_range_size,
)
from hourglass.chain.port import ChainLog
from hourglass.chain.reading.history_probes import require_logs_of
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber

REORG_BLOCKS = 96
"""The recent blocks that are searched again. Ethereum finalizes a block within three epochs."""
MAX_EVENTS = 1_000
SHORT_SEARCH = 30
"""The blocks whose logs take no more requests than locating a change of state."""
STATE_TIMEOUT_S = 10
"""Some endpoints word pruned state like lag, whose retries would leave the search no time."""


@dataclass(slots=True)
class LogWindow[T]:
    """The events of a sliding block range for which `decode` returns a value. A failed search keeps its progress."""

    emitter: Address
    topics: tuple[bytes | None, ...]
    decode: Callable[[ChainLog], T | None]
    state_at: Callable[[EvmChain, int], Awaitable[object]] | None = None
    """Returns a value that every event changes, or None if unknown. It replaces queries if ranges are narrow."""
    _state: object = None
    _repeat_until: int = -1
    """The block up to which searches continue after a change of state, because an endpoint's logs may lag."""
    _size: RangeSize = field(default_factory=sparse_search_range_size)
    _events: dict[tuple[int, int], T] = field(default_factory=dict)
    """The decoded events, keyed by block and log index."""
    _searched: range | None = None
    _dropped_block: int = -1
    """The latest block with an event that exceeded MAX_EVENTS."""

    @property
    def events(self) -> list[T]:
        """The events found so far, oldest first."""
        return [self._events[position] for position in sorted(self._events)]

    async def advance(self, chain: EvmChain, first: int, head: int) -> None:
        """Search the new blocks, and forget the events outside `first` to `head`. Raises ChainError."""
        known = self._searched
        if known is None or not known.start <= head < known.stop + FIRST_RANGE:
            # After a long outage, the latest blocks come first again.
            known = range(max(first, head - REORG_BLOCKS), head + 1)
        state = await self.read_state(chain, head)
        if state is None or state != self._state or known is not self._searched:
            self._repeat_until = max(self._repeat_until, head + (0 if self._state is None else REORG_BLOCKS))
        if min(known.stop - 1, head) <= self._repeat_until:
            limit = narrow_range_of(chain) or self._size.limit
            overlap = min(REORG_BLOCKS, limit) if state is None else REORG_BLOCKS
            await self._search(chain, max(first, min(known.stop - 1, head) - overlap), head)
        self._state = state
        self._searched = range(max(first, known.start), head + 1)
        self._events = {at: event for at, event in self._events.items() if first <= at[0] <= head}

    async def backfill(self, chain: EvmChain, first: int) -> None:
        """Search the earlier blocks, newest first. Raises ChainError unless the window is then complete."""
        if self._searched is not None and first < self._searched.start:
            await self._search(chain, first, self._searched.start - 1, is_backfill=True)
        if self._dropped_block >= first:
            detail = f"{self.emitter} emitted more than the {MAX_EVENTS:,} events that an agent keeps."
            raise ChainError(Reason.BUSY, detail)

    async def _search(self, chain: EvmChain, first: int, last: int, is_backfill: bool = False) -> None:
        self._size = self._size if self._size.limit < FIRST_RANGE else sparse_search_range_size()
        before = await self.read_state(chain, first - 1)
        after = None if before is None else await self.read_state(chain, last)
        async for start, logs in self._bisect(chain, first, last, before, after):
            events = {at: event for at, event in self._events.items() if not start <= at[0] <= last}
            events |= {(log.block, log.log_index): event for log in logs if (event := self.decode(log))}
            for position in sorted(events)[:-MAX_EVENTS]:
                self._dropped_block = max(self._dropped_block, position[0])
                del events[position]
            self._events = events
            last = start - 1
            if is_backfill and self._searched is not None and self._is_checkpoint(start, first):
                await require_logs_of(chain, start)
                self._searched = range(start, self._searched.stop)

    async def read_state(self, chain: EvmChain, block: int) -> object:
        """Return the value of `state_at`, or None if it is unavailable or not needed."""
        with suppress(ChainError, TimeoutError):
            if self.state_at and narrow_range_of(chain):
                return await asyncio.wait_for(self.state_at(chain.isolated(), max(0, block)), STATE_TIMEOUT_S)
        return None

    async def _bisect(
        self, chain: EvmChain, first: int, last: int, before: object, after: object
    ) -> AsyncIterator[tuple[BlockNumber, tuple[ChainLog, ...]]]:
        """Yield the first block and the logs of each range, newest first. A range with unchanged state has no logs."""
        if before is not None and before == after:
            yield BlockNumber(first), ()
        elif before is None or after is None or last - first < SHORT_SEARCH:
            read = partial(chain.logs_matching, self.emitter, self.topics)
            blocks = BlockNumber(first), BlockNumber(last)
            async for logs in read_in_ranges(read, *blocks, newest_first=True, size=self._size):
                yield logs
        else:
            state = await self.read_state(chain, middle := (first + last) // 2)
            for half in ((middle + 1, last, state, after), (first, middle, before, state)):
                async for logs in self._bisect(chain, *half):
                    yield logs

    def _is_checkpoint(self, start: int, first: int) -> bool:
        """Space the probes, so that they add little to a search in ranges of ten blocks."""
        return self._searched is not None and (start == first or self._searched.start - start >= FIRST_RANGE)
