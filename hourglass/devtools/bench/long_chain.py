"""A fake chain with millions of mostly empty blocks, behind an RPC endpoint that limits log query ranges."""

import asyncio
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from aggregator import node as aggregator_node
from aggregator.node import AggregatorNode
from hourglass.chain.port import Block
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.memory_settings import aggregator_settings, memory_chain_settings
from hourglass.workflow.execution.events import LoggedEvent
from hourglass.workflow.identifiers import WORD_BYTES, BlockNumber, ChainTime, ExecutionId, PhaseIndex
from messages.types import PhaseRequest
from messages.wire import decode

CACHED_METHODS = frozenset({"workflow", "operator_table"})
"""The real chain client requests these only once."""


@dataclass(slots=True)
class LongLedger(Ledger):
    """A `Ledger` that stores only blocks with content, and creates the others on demand."""

    def skip_empty_blocks(self, blocks: int, block_s: int = 2) -> None:
        """Advance the chain by `blocks` empty blocks."""
        last = self.latest_block
        number = BlockNumber(last.header.number + blocks)
        parent = _empty_block_hash(last.header, number - 1) if blocks > 1 else last.header.hash
        time = ChainTime(last.header.timestamp + blocks * block_s)
        header = Block(number, _empty_block_hash(last.header, number), parent, time)
        self._blocks.append(MinedBlock(header, last.state, last.nonces))

    def get_block(self, number: int) -> MinedBlock | None:
        """Return the block with this number, or None if it does not exist."""
        after = bisect_left(self._blocks, number, key=_block_number)
        if number < 0 or after == len(self._blocks):
            return None
        if _block_number(self._blocks[after]) == number:
            return self._blocks[after]
        begun = self._blocks[after - 1]
        ended = self._blocks[after].header
        before = begun.header
        span_s = ended.timestamp - before.timestamp
        blocks = ended.number - before.number
        time = ChainTime(before.timestamp + (number - before.number) * span_s // blocks)
        parent = before.hash if number - 1 == before.number else _empty_block_hash(before, number - 1)
        header = Block(BlockNumber(number), _empty_block_hash(before, number), parent, time)
        return MinedBlock(header, begun.state, begun.nonces)

    def stored_blocks(self, first: int, last: int) -> Iterator[MinedBlock]:
        """Yield the stored blocks in this range. All other blocks in the range are empty."""
        start = bisect_left(self._blocks, first, key=_block_number)
        end = bisect_right(self._blocks, last, key=_block_number)
        yield from self._blocks[start:end]


@dataclass(slots=True)
class CountingChain(MemoryChain):
    """An RPC endpoint for a `LongLedger` that counts requests and limits the block range of event queries."""

    max_block_range: int = 10_000
    latency_s: float = 0.0
    request_counts: Counter[str] = field(default_factory=Counter)

    def __post_init__(self) -> None:
        self.before = self._count_and_delay

    async def _count_and_delay(self, method: str) -> None:
        self.request_counts[method] += 1
        await asyncio.sleep(self.latency_s)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        """Return the events in a block range. Raises ChainError if the range is too large, as real endpoints do."""
        await self.before("events")
        if last - first >= self.max_block_range:
            raise ChainError(
                Reason.ENDPOINT_REFUSED, f"A log query may span at most {self.max_block_range} blocks."
            )
        return tuple(event for block in self.ledger.stored_blocks(first, last) for event in block.events)


@dataclass(slots=True)
class DistantChain(CountingChain):
    """One node's RPC endpoint, which can be down."""

    epoch: float = 0.0
    """The Unix time that corresponds to event loop time 0."""
    is_down: bool = False

    def clock(self) -> float:
        """Return the current Unix time."""
        return self.epoch + asyncio.get_running_loop().time()

    async def _count_and_delay(self, method: str) -> None:
        if method not in CACHED_METHODS:
            await CountingChain._count_and_delay(self, method)
            if self.is_down:
                raise ChainError(Reason.CHAIN_UNREACHABLE)


def _block_number(block: MinedBlock) -> int:
    return block.header.number


def _empty_block_hash(before: Block, number: int) -> bytes:
    return keccak(before.hash + number.to_bytes(WORD_BYTES, "big"))


@asynccontextmanager
async def run_aggregator_on_chain(chain: CountingChain, account: Account) -> AsyncIterator[RunningAggregator]:
    """Start a production aggregator with no agents. It publishes requests for each open phase."""
    hub = MemoryHub()
    ready = asyncio.get_running_loop().create_future()
    config = aggregator_settings(memory_chain_settings(chain.chain_id, chain.state_machine))
    running = asyncio.create_task(
        aggregator_node.run(config, chain, MemoryBus(hub), account, ready.set_result)
    )
    try:
        yield RunningAggregator(hub, await ready)
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


@dataclass(slots=True)
class RunningAggregator:
    """A running aggregator and the message bus on which it publishes requests."""

    hub: MemoryHub
    node: AggregatorNode

    async def wait_for_request(self, execution_id: ExecutionId, phase: PhaseIndex) -> None:
        """Wait until the aggregator has published a request for this phase."""
        while not any(
            isinstance(message := decode(stored.data), PhaseRequest)
            and (message.slot.execution_id, message.slot.phase_index) == (execution_id, phase)
            for stream in self.hub.streams.values()
            for stored in stream.messages
        ):
            await asyncio.sleep(0.05)
