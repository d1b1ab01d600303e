"""Serves a handler's chain reads, pinned to one block and limited in number and size.

Reads are made by block hash, so a reorg cannot mix two forks in one result. If the RPC endpoint does not have the block
yet, the read waits. If the endpoint has pruned the block's state, the read fails immediately.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TypeVar

from agent.read_point import ReadPoint
from hourglass.chain.block_time import first_block_since, require_block
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.endpoints.provider_errors import RESPONSE_TOO_LONG
from hourglass.chain.port import Block, ChainLog
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.block_header import BlockHeader
from hourglass.workflow.chain_reads import ChainReadError, ContractError, SeenEvent
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

MAX_READS = 100
MAX_BYTES = 1_048_576
"""Maximum total number of bytes that one handler call may read, including revert data."""
MAX_BLOCKS, MAX_LOOK_BACK_S = 500_000, 7 * 86_400
"""How far back an event query may reach, in blocks and in seconds. A query is allowed if it meets either limit. Seconds
are measured by block timestamps, so all operators get the same result.
"""
MAX_CONCURRENT_READS = 8
"""Maximum concurrent reads per handler call. Further reads are queued, because RPC endpoints apply rate limits."""
RETRY_INTERVAL_S = 0.5
RETRY_TIMEOUT_S = 12.0
"""Seconds for which a failed read is retried. This covers an unreachable RPC endpoint, and an endpoint that has the
block but rejects the read. One URL may serve several nodes, so a retry can reach a node that is in sync.
"""
STATE_RETENTION_BLOCKS = 100
"""Number of recent blocks whose state an endpoint is expected to have. Most nodes keep 128. If a read of an older block
is rejected, the agent assumes that the endpoint has pruned the state.
"""

T = TypeVar("T")


def to_seen_event(log: ChainLog) -> SeenEvent:
    """Convert a chain log to the event type that handlers receive."""
    return SeenEvent(log.emitter, log.topics, log.data, log.block, log.log_index, log.tx_hash)


def to_block_header(block: Block) -> BlockHeader:
    """Convert a header to the type that handlers receive."""
    amounts = block.base_fee_wei, block.gas_used, block.gas_limit
    return BlockHeader(block.number, block.hash, block.parent_hash, block.timestamp, *amounts)


@dataclass(slots=True)
class ReadBudget:
    """Counts the chain reads of one handler call. Each method raises ChainReadError once a limit is exceeded."""

    reads: int = 0
    bytes_read: int = 0

    def count_read(self) -> None:
        """Count one read."""
        self.reads += 1
        if self.reads > MAX_READS:
            raise ChainReadError(
                Reason.TOO_MANY_READS, f"The handler exceeded the limit of {MAX_READS} chain reads per call."
            )

    def count_bytes(self, size: int) -> None:
        """Count calldata, return data or revert data."""
        self.bytes_read += size
        self.require_within_byte_limit()

    def count_logs(self, logs: Iterable[ChainLog | SeenEvent]) -> None:
        """Count the data and topics of logs."""
        self.count_bytes(sum(len(log.data) + WORD_BYTES * len(log.topics) for log in logs))

    def require_within_byte_limit(self) -> None:
        """Check the bytes that were counted so far."""
        if self.bytes_read > MAX_BYTES:
            raise ChainReadError(
                Reason.TOO_MANY_READS,
                f"The handler exceeded the limit of {MAX_BYTES} bytes of chain reads per call.",
            )


@dataclass(slots=True)
class ChainReads:
    """Performs the chain reads of one handler call. `until` is the deadline for all reads, in event loop time."""

    point: ReadPoint
    until: float
    budget: ReadBudget = field(default_factory=ReadBudget)
    _header: Block | None = None
    _semaphore: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_CONCURRENT_READS))

    async def pinned_block(self) -> Block:
        """Wait for the pinned block, with the retries of any read, and return its header. This counts as no read."""

        async def unchanged(block: Block) -> Block:
            return block

        return await self._read_with_retries(unchanged)

    async def header(self) -> BlockHeader:
        """Return the header of the pinned block, whose hash selects the state of every read."""
        self.point.on_read()
        return to_block_header(await self.pinned_block())

    async def call(self, to: Address, data: bytes) -> bytes:
        """Call a contract at the pinned block and return the raw result."""
        # Count the calldata first, so that a handler cannot send the endpoint more than the limit.
        self.budget.count_bytes(len(data))
        result = await self._read(partial(self.point.chain.call_at_block, to, data))
        self.budget.count_bytes(len(result))
        return result

    async def balance(self, account: Address) -> int:
        """Return the account's balance in wei at the pinned block."""
        return await self._read(partial(self.point.chain.balance_at, account))

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], blocks: int
    ) -> tuple[SeenEvent, ...]:
        """Return the contract's matching events from the last `blocks` blocks, up to the pinned block."""
        found = await self._read(partial(self._fetch_logs, emitter, tuple(topics), blocks))
        return tuple(map(to_seen_event, found))

    async def count_recent_blocks(self, seconds: int) -> int:
        """Count the blocks, up to and including the pinned block, that are at most `seconds` older than it."""
        return await self._read(partial(self._count_recent_blocks, seconds))

    async def _count_recent_blocks(self, seconds: int, last: Block) -> int:
        first = await first_block_since(self.point.chain, last, last.timestamp - seconds)
        await self._require_canonical(last)
        return last.number - first + 1

    async def _fetch_logs(
        self, emitter: Address, topics: tuple[bytes | None, ...], blocks: int, last: Block
    ) -> list[ChainLog]:
        first = BlockNumber(max(0, last.number - blocks + 1))
        if blocks > MAX_BLOCKS:
            age_s = last.timestamp - (await require_block(self.point.chain, first)).timestamp
            if blocks > last.number + 1 or age_s > MAX_LOOK_BACK_S:
                limits = f"{MAX_BLOCKS} blocks or {MAX_LOOK_BACK_S} s, whichever is more"
                raise ChainReadError(
                    Reason.TOO_MANY_READS,
                    f"The handler requested events from {blocks} blocks; the limit is {limits}.",
                )
        read = partial(self.point.chain.logs_matching, emitter, topics)
        found: list[ChainLog] = []
        async for _, logs in read_in_ranges(read, first, last.number, size=sparse_search_range_size()):
            self.budget.count_logs(logs)
            found += logs
        # Logs are fetched by block number, so confirm afterwards that the pinned block is still canonical.
        await self._require_canonical(last)
        return found

    # ── Internals ─────────────────────────────────────────────────────────────────────────────────────

    async def _read(self, read: Callable[[Block], Awaitable[T]]) -> T:
        self.point.on_read()
        self.budget.count_read()
        async with self._semaphore:
            return await self._read_with_retries(read)

    async def _read_with_retries(self, read: Callable[[Block], Awaitable[T]]) -> T:
        failed = ChainError(Reason.CHAIN_UNREACHABLE, "The RPC endpoint did not respond in time.")
        loop = asyncio.get_running_loop()
        retry_until = self.until
        try:
            async with asyncio.timeout_at(self.until):
                while True:
                    self.budget.require_within_byte_limit()
                    try:
                        return await read(await self._fetch_pinned_block())
                    except RevertedError as error:
                        self.budget.count_bytes(len(error.data))
                        raise ContractError(error.detail, data=error.data) from error
                    except ChainError as error:
                        failed = error
                    if failed.reason is Reason.ENDPOINT_REFUSED and RESPONSE_TOO_LONG in failed.detail:
                        self.budget.count_bytes(MAX_BYTES + 1)
                    if failed.reason is not Reason.ENDPOINT_LAGS:
                        await self._require_state_available(failed)
                        retry_until = min(retry_until, loop.time() + RETRY_TIMEOUT_S)
                        if loop.time() + RETRY_INTERVAL_S > retry_until:
                            break
                    await asyncio.sleep(RETRY_INTERVAL_S)
        except TimeoutError:
            pass
        raise ChainReadError(failed.reason, failed.detail) from failed

    async def _fetch_pinned_block(self) -> Block:
        """Return the pinned block's header. Raises ChainError(ENDPOINT_LAGS) if the endpoint does not have it yet."""
        if self._header is None:
            chain, at, confirmations = self.point.chain, self.point.at, self.point.confirmations
            found = self.point.known_header
            if found is None or (found.number, found.timestamp) != (at.block, at.time):
                found = await chain.block(at.block)
            if found is None:
                raise ChainError(
                    Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {at.block} yet."
                )
            if found.timestamp != at.time:
                raise _block_replaced_error(at.block)
            if confirmations and await chain.block(BlockNumber(at.block + confirmations)) is None:
                raise ChainError(
                    Reason.ENDPOINT_LAGS, f"Block {at.block} does not have {confirmations} confirmations yet."
                )
            return self._pin(found)
        return self._header

    def _pin(self, found: Block) -> Block:
        """Keep the first header for all reads, because concurrent reads may have fetched headers of two forks."""
        self._header = self._header or found
        return self._header

    async def _require_canonical(self, block: Block) -> None:
        """Raise ChainReadError if a reorg has replaced the block."""
        found = await self.point.chain.block(block.number)
        if found is not None and found.hash != block.hash:
            raise _block_replaced_error(block.number)

    async def _require_state_available(self, failed: ChainError) -> None:
        """Raise ChainReadError if a retry cannot succeed, because the block was reorged out or its state was pruned."""
        if self._header is None or failed.reason is not Reason.ENDPOINT_REFUSED:
            return
        try:
            await self._require_canonical(self._header)
            age = (await self.point.chain.head()).number - self._header.number
        except ChainError:
            return
        if age > STATE_RETENTION_BLOCKS:
            detail = f"The handler reads at block {self._header.number}, {age} blocks ago. {failed.detail}"
            raise ChainReadError(Reason.STATE_UNAVAILABLE, detail) from failed


def _block_replaced_error(number: BlockNumber) -> ChainReadError:
    return ChainReadError(Reason.BLOCK_REPLACED, f"Block {number} was replaced by a reorg.")
