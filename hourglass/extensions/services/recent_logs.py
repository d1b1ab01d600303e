"""Reads a chain's recent logs once, and afterwards only the new blocks."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.block_time import bisect_blocks, first_block_since
from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges, sparse_search_range_size
from hourglass.chain.endpoints.one_reading import within_budget
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber
from hourglass.workflow.schedules.terms import DAY_S

MAX_QUERIES = 256
MAX_LOGS = 10_000
"""The most logs of one query that are read and kept. The latest ones are kept."""
MAX_KEPT_LOGS = 50_000
"""The most logs of all queries together."""
MAX_TIMES = 4_096

Query = tuple[Address, tuple[bytes | None, ...]]


@dataclass(frozen=True, slots=True)
class _Scan:
    first: int
    last: int
    logs: tuple[ChainLog, ...]


@dataclass(slots=True)
class RecentLogs:
    """A cache of one chain's logs and block times. Every coroutine may raise ChainError."""

    chain: Chain
    cut_at: int = 0
    """The earliest block of the first search that stopped at the budget, or 0. Each verdict resets it."""
    _scans: dict[Query, _Scan] = field(default_factory=dict)
    """The least recently used query comes first."""
    _times: BoundedCache[int, int] = field(default_factory=partial(BoundedCache, MAX_TIMES))
    _first_blocks: BoundedCache[int, BlockNumber] = field(default_factory=partial(BoundedCache, MAX_QUERIES))
    _size: RangeSize = field(default_factory=sparse_search_range_size)

    async def find(
        self, emitter: Address, topics: Sequence[bytes | None], first: int, head: Block, may_stop: bool
    ) -> tuple[ChainLog, ...]:
        """Return the matching logs from block `first` on, oldest first. Topics are padded to a word."""
        query = emitter, tuple(topic and topic.rjust(WORD_BYTES, b"\0") for topic in topics)
        known = self._scans.get(query)
        start = first
        kept = tuple[ChainLog, ...]()
        if known is not None and known.first <= first:
            start = max(first, min(known.last, head.number) - REORG_DEPTH)
            kept = tuple(log for log in known.logs if first <= log.block < start)
        matching = tuple[ChainLog, ...]()
        read = partial(self.chain.logs_matching, *query)
        ranges = read_in_ranges(read, BlockNumber(start), head.number, newest_first=True, size=self._size)
        reached = start
        async for reached, logs in within_budget(ranges) if may_stop else ranges:  # noqa: B007
            if len(matching := (*logs, *matching)) >= MAX_LOGS:
                break
        if reached > start and len(matching) < MAX_LOGS:
            first = reached
            kept = ()
            self.cut_at = self.cut_at or reached
        matching = (*kept, *matching)[-MAX_LOGS:]
        self._scans.pop(query, None)
        self._scans[query] = _Scan(first, head.number, matching)
        while (
            len(self._scans) > MAX_QUERIES
            or sum(len(scan.logs) for scan in self._scans.values()) > MAX_KEPT_LOGS
        ):
            del self._scans[next(iter(self._scans))]
        return matching

    async def time_of(self, number: int, head: Block) -> int:
        """Return a block's timestamp."""
        if (time := self._times.get(number)) is not None:
            return time
        if (block := head if number >= head.number else await self.chain.block(BlockNumber(number))) is None:
            raise ChainError(Reason.STATE_UNAVAILABLE, f"The endpoint does not have block {number}.")
        if number < head.number - REORG_DEPTH:
            self._times[number] = block.timestamp
        return block.timestamp

    async def first_block_at(self, time: int, head: Block) -> BlockNumber:
        """Return the first block from a past time on."""
        if (known := self._first_blocks.get(time) if time > 0 else BlockNumber(0)) is not None:
            return known
        try:
            first = await first_block_since(self.chain, head, time)
        except ChainError:  # The faster search cannot pass over pruned headers.
            first = await bisect_blocks(self.chain, 0, head.number, time)
        self._first_blocks[time] = first
        return first

    async def days_of(self, blocks: Sequence[int], head: Block) -> list[int]:
        """Return the UTC day of each block in an ascending list. Only the blocks near a change of day are read."""
        if not blocks:
            return []
        first, last = [await self.time_of(block, head) // DAY_S for block in (blocks[0], blocks[-1])]
        if first == last:
            return [first] * len(blocks)
        half = len(blocks) // 2
        return [*await self.days_of(blocks[:half], head), *await self.days_of(blocks[half:], head)]
