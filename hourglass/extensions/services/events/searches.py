"""Bulk searches for logs that continue where the previous reading stopped. Every coroutine may raise ChainError."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from heapq import nsmallest

from hourglass.chain.endpoints.block_ranges import read_in_ranges, search_in_ranges, sparse_search_range_size
from hourglass.chain.endpoints.one_reading import within_budget
from hourglass.chain.port import ChainLog
from hourglass.extensions.services.sources import Window
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.records.event_log import REORG_DEPTH
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES, Emitters, TopicFilter
from hourglass.workflow.identifiers import BlockNumber

MAX_LOGS = 100_000
"""The most logs that a search reads in one reading, and the most items that it keeps."""
BYTES_PER_LOG = 1_024
"""The data that counts as one more log."""


@dataclass(slots=True)
class LogSearch[T]:
    """The items of one query in the blocks from `first` to `last`, oldest first."""

    emitter: Emitters
    topics: TopicFilter
    first: int = 0
    last: int = -1
    _settled: int = -1
    """The last block that is not read again."""
    _entries: list[tuple[int, T]] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def items(self) -> list[T]:
        """The items, oldest first."""
        return [item for _, item in self._entries]

    def covers(self, first: int, last: int) -> bool:
        """Return True if all of these blocks have been read."""
        return first > last or (self.first <= first and last <= self.last)

    async def extend(
        self,
        window: Window,
        first: int,
        last: int,
        convert: Callable[[ChainLog], T | None],
        max_logs: int = 0,
    ) -> None:
        """Read the new blocks and then the earlier ones, until a limit is reached. `convert` may omit a log.

        Before the window's first block, a search always stops at the budget for narrow ranges.
        """
        read = partial(window.chain.logs_matching, self.emitter, self.topics)
        throttle = LoopThrottle()
        left = max_logs = max_logs or MAX_LOGS
        settled = window.head.number - REORG_DEPTH
        if not first - 1 <= self._settled <= window.head.number or self.last < 0:
            self.first = last + 1
            self._settled = last
        self.first = max(self.first, first)
        self.last = self._settled
        self._entries = [entry for entry in self._entries if self.first <= entry[0] <= self.last]

        async def collect(logs: Sequence[ChainLog]) -> list[tuple[int, T]]:
            nonlocal left
            left -= sum(1 + len(log.data) // BYTES_PER_LOG for log in logs)
            items = await throttle.collect(map(convert, logs))
            return [(log.block, item) for log, item in zip(logs, items, strict=True) if item is not None]

        async def read_later(start: BlockNumber, end: BlockNumber) -> tuple[ChainLog, ...]:
            self._entries += await collect(logs := await read(start, end))
            self.last = end
            self._settled = max(self._settled, min(end, settled))
            return logs

        ranges = search_in_ranges(read_later, BlockNumber(self.last + 1), BlockNumber(last))
        async for _ in within_budget(ranges) if window.may_stop else ranges:
            if left <= 0:
                break
        for until, may_stop in ((max(first, window.first), window.may_stop), (first, True)):
            if left <= 0 or len(self) >= max_logs:
                break
            ranges = search_in_ranges(
                read, BlockNumber(until), BlockNumber(self.first - 1), newest_first=True
            )
            async for start, logs in within_budget(ranges) if may_stop else ranges:
                self._entries[:0] = await collect(logs)
                self.first = start
                self._settled = max(start - 1, min(self.last, settled))
                if left <= 0 or len(self) >= max_logs:
                    break
            if self.first > until:
                break
        if len(self) > max_logs:
            self.first = self._entries[-max_logs - 1][0] + 1
            self._settled = max(self._settled, self.first - 1)
            self._entries = [entry for entry in self._entries if entry[0] >= self.first]


@dataclass(slots=True)
class Trail[T]:
    """The items of one execution, oldest first."""

    unsettled: int
    """The first block that the next reading requests."""
    entries: list[tuple[int, T]] = field(default_factory=list)

    @property
    def items(self) -> list[T]:
        """The items, oldest first."""
        return [item for _, item in self.entries]


async def follow_executions[T](
    window: Window,
    emitter: Emitters,
    kinds: tuple[bytes, ...] | None,
    trails: Mapping[bytes, Trail[T]],
    convert: Callable[[ChainLog], T | None],
    is_done: Callable[[bytes, list[T]], bool],
) -> set[bytes]:
    """Extend the trails of executions, by their IDs, and return the IDs that the budget has left unfinished.

    One query serves a hundred executions, so the cost does not depend on what other executions log.
    """
    head = window.head.number
    size = sparse_search_range_size()
    throttle = LoopThrottle()
    cursors = dict[bytes, int]()
    for execution, trail in trails.items():
        trail.entries = [entry for entry in trail.entries if entry[0] < trail.unsettled]
        if trail.unsettled <= head and not is_done(execution, trail.items):
            cursors[execution] = trail.unsettled

    async def read_batch(batch: Sequence[bytes], first: BlockNumber, last: BlockNumber) -> Sequence[ChainLog]:
        logs = await window.chain.logs_matching(emitter, (kinds, tuple(batch)), first, last)
        items = await throttle.collect(map(convert, logs))
        for log, item in zip(logs, items, strict=True):
            if item is not None and log.block >= cursors.get(log.topics[1], last + 1):
                trails[log.topics[1]].entries.append((log.block, item))
        for execution in (execution_id for execution_id in batch if cursors[execution_id] <= last):
            trail = trails[execution]
            cursors[execution] = last + 1
            trail.unsettled = max(trail.unsettled, min(last, head - REORG_DEPTH) + 1)
            if last == head or is_done(execution, trail.items):
                del cursors[execution]
        return logs

    async def read_all() -> AsyncIterator[None]:
        while cursors:
            # Each range has a batch of its own, so that a few long executions share the queries of later ones.
            batch = nsmallest(MAX_ALTERNATIVES, cursors, key=cursors.__getitem__)
            first = BlockNumber(cursors[batch[0]])
            await anext(read_in_ranges(partial(read_batch, batch), first, head, size=size))
            yield

    async for _ in within_budget(read_all()):
        pass
    return set(cursors)
