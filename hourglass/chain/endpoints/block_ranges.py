"""Splits a log query over many blocks into ranges, using as few requests as the endpoint allows."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sized
from contextvars import ContextVar
from dataclasses import dataclass

from hourglass.errors import ChainError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.workflow.identifiers import BlockNumber

FIRST_RANGE = 1_000
MAX_RANGE = 10_000
"""The usual block range limit of providers' free plans. Some providers allow only 10 blocks."""
WIDEST_RANGE = 1_000_000
"""Maximum number of blocks in one query for rare events. An endpoint without a range limit can search this many blocks
in seconds.
"""
MANY_EVENTS = 1_000
"""The number of events that makes a response count as large. After a large response, the next query covers at most
MAX_RANGE blocks.
"""
SUCCESSES_BEFORE_PROBE = 64
"""Number of successful requests after which a larger block range is tried again. The number doubles each time.

A larger range may succeed later, because the endpoint may have rejected it only for containing too many events.
"""


@dataclass(slots=True)
class RangeSize:
    """An adaptive block range size that finds the endpoint's limit by bisection."""

    blocks: int = FIRST_RANGE
    """Number of blocks in the next range."""
    max_blocks: int = MAX_RANGE
    """The largest range size to try."""
    _last_accepted: int = 0
    """The size of the last range that succeeded."""
    _smallest_rejected: int = MAX_RANGE + 1
    """The smallest range size that the endpoint rejected."""
    _limit: int = 0
    """The endpoint's block range limit, as measured before a larger range was last tried."""
    _successes: int = 0
    _probe_after: int = SUCCESSES_BEFORE_PROBE

    @property
    def limit(self) -> int:
        """The largest range that the endpoint may still accept."""
        return self._smallest_rejected - 1

    def record_success(self, events: int = 0) -> None:
        """Record a successful request, and enlarge the next block range if possible.

        The range does not grow to a size that the endpoint has rejected, or after a response with many events.
        """
        self._last_accepted = self.blocks
        if self.blocks >= MAX_RANGE and self.max_blocks > MAX_RANGE:
            self.blocks = min(2 * self.blocks, self.max_blocks) if events < MANY_EVENTS else MAX_RANGE
            return
        self._successes += 1
        if self._successes >= self._probe_after:
            self._successes = 0
            self._probe_after = 2 * self._probe_after
            self._limit = self.blocks
            self._smallest_rejected = MAX_RANGE + 1
        between = (
            MAX_RANGE if self._smallest_rejected > MAX_RANGE else (self.blocks + self._smallest_rejected) // 2
        )
        self.blocks = min(2 * self.blocks, between)

    def record_rejection(self) -> None:
        """Record that the endpoint rejected the range, and shrink the range."""
        if self.blocks > MAX_RANGE:
            self._cap_range()
            return
        self._smallest_rejected = self.blocks
        if self._last_accepted >= self.blocks:
            self._last_accepted = 0
        self.blocks = self._last_accepted or max(1, self.blocks // 4)
        if self._last_accepted and self._last_accepted == self._limit:
            self._smallest_rejected = self._limit + 1

    def record_failure(self) -> None:
        """Record that the endpoint did not respond, possibly because of a timeout, and shrink the range."""
        if self.blocks > MAX_RANGE:
            self._cap_range()
            return
        self.blocks = max(1, self.blocks // 4)

    def _cap_range(self) -> None:
        """Shrink the block range after a request for more than MAX_RANGE blocks failed, and never grow it again.

        At this size, finding the endpoint's exact limit would save few requests.
        """
        smaller = self._last_accepted if self._last_accepted < self.blocks else self.blocks // 4
        self.blocks = self.max_blocks = max(MAX_RANGE, smaller)


def sparse_search_range_size() -> RangeSize:
    """Return a `RangeSize` suited to searching many blocks for sparse events."""
    return RangeSize(MAX_RANGE, WIDEST_RANGE)


type Read[T] = Callable[[BlockNumber, BlockNumber], Awaitable[T]]
"""A function that reads a block range, given its first and last block."""
search_progress = ContextVar[Callable[[int, int], None]](
    "search_progress", default=lambda _done, _total: None
)
"""Receives the number of blocks that a search has read, and their total."""


async def read_in_ranges[T](
    read: Read[T],
    first: BlockNumber,
    last: BlockNumber,
    *,
    newest_first: bool = False,
    size: RangeSize | None = None,
) -> AsyncIterator[tuple[BlockNumber, T]]:
    """Yield the first block and the result of each range. Raises ChainError if even a single-block range is rejected.

    `size` sets the initial range size, for callers that expect a match nearby. It adapts to the endpoint's limit.
    """
    size = size or RangeSize(MAX_RANGE)
    total = last - first + 1
    while first <= last:
        search_progress.get()(total - (last - first + 1), total)
        size.blocks = min(size.blocks, last - first + 1)
        start = BlockNumber(last - size.blocks + 1 if newest_first else first)
        end = BlockNumber(start + size.blocks - 1)
        try:
            result = await read(start, end)
        except ChainError as error:
            if error.reason is Reason.ENDPOINT_REFUSED and size.blocks > 1:
                # Endpoints word their range limits in many ways, so treat any rejection as a range limit.
                size.record_rejection()
            elif error.reason in RETRYABLE_RPC_REASONS and size.blocks > FIRST_RANGE:
                # A large range may time out. If the endpoint is down instead, the smaller ranges will fail too.
                size.record_failure()
            else:
                raise
            continue
        size.record_success(len(result) if isinstance(result, Sized) else 0)
        yield start, result
        first, last = (first, BlockNumber(start - 1)) if newest_first else (BlockNumber(end + 1), last)


def search_in_ranges[T](
    read: Read[T], first: BlockNumber, last: BlockNumber, *, newest_first: bool = False
) -> AsyncIterator[tuple[BlockNumber, T]]:
    """Return `read_in_ranges` for sparse events, with ranges that grow as wide as the endpoint allows."""
    return read_in_ranges(read, first, last, newest_first=newest_first, size=sparse_search_range_size())
