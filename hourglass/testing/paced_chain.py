"""A fake chain that produces blocks at a fixed interval, for testing code that follows new blocks."""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, BlockNumber, ChainTime


class PacedEvent(NamedTuple):
    """An event on a `PacedChain`. A block contains at most one event."""

    block: BlockNumber
    block_hash: bytes


@dataclass(slots=True)
class PacedChain:
    """A fake source of blocks and events that counts the requests it receives. The block with the number `start` is
    created at event loop time 0.
    """

    block_s: float
    start: int = 0
    start_time: int = 0
    """The timestamp of block `start`."""
    late_s: tuple[float, float] = (0.0, 0.0)
    """The minimum and maximum delay before a block becomes visible. The maximum must be less than the block time."""
    round_trip_s: float = 0.0
    has_event: Callable[[int, int], bool] = lambda _number, _fork: False
    max_range: float = float("inf")
    requests: Counter[str] = field(default_factory=Counter)
    _forks: list[int] = field(default_factory=list)
    """The first block that each reorg replaced."""

    def block_available_at(self, number: int) -> float:
        """Return the loop time from which the endpoint has this block."""
        return (number - self.start) * self.block_s + Random(number).uniform(*self.late_s)

    @property
    def head_number(self) -> int:
        """The number of the endpoint's head."""
        number = self.start + int(loop_time() / self.block_s + 1e-9)
        return number if self.block_available_at(number) <= loop_time() + 1e-9 else number - 1

    def reorg(self, depth: int) -> None:
        """Replace the latest blocks."""
        self._forks.append(self.head_number - depth + 1)

    def header(self, number: int) -> Block:
        """Return the canonical block header directly, without simulating or counting an RPC request."""
        timestamp = self.start_time + int((number - self.start) * self.block_s // 1)
        return Block(
            BlockNumber(number), self._block_hash(number), self._block_hash(number - 1), ChainTime(timestamp)
        )

    def canonical_events(self, first: int, last: int) -> tuple[PacedEvent, ...]:
        """Return the canonical events directly, without simulating or counting an RPC request."""
        numbers = range(first, min(last, self.head_number) + 1)
        event_blocks = (number for number in numbers if self.has_event(number, self._fork_index(number)))
        return tuple(PacedEvent(BlockNumber(number), self._block_hash(number)) for number in event_blocks)

    async def head(self) -> Block:
        """Return the head block after the simulated round trip."""
        return await self._simulate_request("head", lambda: self.header(self.head_number))

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the block with the given number, or None if the block is not yet visible."""
        return await self._simulate_request(
            "block", lambda: self.header(number) if number <= self.head_number else None
        )

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[PacedEvent, ...]:
        """Return the events in a block range. Raises ChainError if the range exceeds `max_range`."""
        events = await self._simulate_request("events", lambda: self.canonical_events(first, last))
        if last - first + 1 > self.max_range:
            raise ChainError(
                Reason.ENDPOINT_REFUSED, f"A log query may span at most {self.max_range} blocks."
            )
        return events

    async def events_in_block(self, block: Block) -> tuple[PacedEvent, ...]:
        """Return the events of the given block. Raises ChainError if the block was reorged out."""
        number = block.number
        header, events = await self._simulate_request(
            "events", lambda: (self.header(number), self.canonical_events(number, number))
        )
        if header != block:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"Block {number} was replaced by a reorg.")
        return events

    async def _simulate_request[T](self, method: str, read: Callable[[], T]) -> T:
        self.requests[method] += 1
        await asyncio.sleep(self.round_trip_s / 2)
        response = read()
        await asyncio.sleep(self.round_trip_s / 2)
        return response

    def _fork_index(self, number: int) -> int:
        return max((fork for fork, first in enumerate(self._forks, 1) if first <= number), default=0)

    def _block_hash(self, number: int) -> bytes:
        return (self._fork_index(number) << 64 | number + 1).to_bytes(WORD_BYTES, "big")
