"""Serves a handler's chain reads, pinned to one block and limited in number and size.

Reads are made by block hash, so a reorg cannot mix two forks in one result. If the RPC endpoint does not have the block
yet, the read waits. If the endpoint has pruned the block's state, the read fails immediately.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from agent.reading.read_limits import (
    MAX_BLOCKS,
    MAX_BYTES,
    ReadBudget,
    require_recent_events,
    require_recent_state,
    unknown_transaction_error,
)
from agent.reading.read_point import ReadPoint
from hourglass.chain.block_time import first_block_since, require_block
from hourglass.chain.encoding.call_batches import CallOutcome
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.endpoints.provider_errors import RESPONSE_TOO_LONG, STATE_RETENTION_BLOCKS
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.reading.handler_values import to_seen_event
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.abi_signatures import describe_revert
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter
from hourglass.workflow.handler.block_header import BlockHeader
from hourglass.workflow.handler.chain_reads import (
    MIN_BATCH_CALLS,
    CallResult,
    ChainReadError,
    ContractError,
    SeenEvent,
    Transaction,
)
from hourglass.workflow.handler.simulation import Simulation
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, TxHash

MAX_CONCURRENT_READS = 8
"""Maximum concurrent reads per handler call. Further reads are queued, because RPC endpoints apply rate limits."""
RETRY_INTERVAL_S = 0.5
RETRY_TIMEOUT_S = 12.0
"""Seconds for which a failed read is retried. This covers an unreachable RPC endpoint, and an endpoint that has the
block but rejects the read. One URL may serve several nodes, so a retry can reach a node that is in sync.
"""


def to_block_header(block: Block) -> BlockHeader:
    """Convert a header to the type that handlers receive."""
    amounts = block.base_fee_wei, block.gas_used, block.gas_limit
    return BlockHeader(block.number, block.hash, block.parent_hash, block.timestamp, *amounts)


@dataclass(slots=True)
class ChainReads:
    """Performs the chain reads of one handler call. `until` is the deadline for all reads, in event loop time."""

    point: ReadPoint
    until: float
    budget: ReadBudget = field(default_factory=ReadBudget)
    _header: Block | None = None
    _semaphore: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_CONCURRENT_READS))
    _earlier: dict[BlockNumber, _EarlierReads] = field(default_factory=dict)
    _undecided: Counter[tuple[Address, bytes]] = field(default_factory=Counter)
    """The calls that `call_many` has counted and left to `call`."""
    _endpoint_has_block: bool = False

    async def pinned_block(self) -> Block:
        """Wait for the pinned block, with the retries of any read, and return its header. This counts as no read."""

        async def unchanged(block: Block) -> Block:
            return block

        return await self._read_with_retries(unchanged)

    async def at(self, block: BlockNumber) -> ChainReads:
        """Return the reads of a recent ancestor of the pinned block. The first use of a block counts as a read."""
        self.budget.count_earlier_block(id(self), block)
        if block not in self._earlier:
            self._earlier[block] = _EarlierReads(
                self.point, self.until, self.budget, _semaphore=self._semaphore, latest=self, number=block
            )
        return self._earlier[block]

    async def header(self, number: BlockNumber | None = None) -> BlockHeader:
        """Return the header of the pinned block, whose hash selects the state of every read, or of an ancestor."""
        if number is not None:
            return to_block_header(await self._read(partial(self._fetch_ancestor, number)))
        self.point.on_read()
        return to_block_header(await self.pinned_block())

    async def call(self, to: Address, data: bytes) -> bytes:
        """Call a contract at the pinned block and return the raw result."""
        if self._undecided[to, data]:
            self._undecided[to, data] -= 1
        else:
            # Count the calldata first, so that a handler cannot send the endpoint more than the limit.
            self.budget.count_calls([(to, data)])
        result = await self._read_uncounted(partial(self.point.chain.call_at_block, to, data))
        self.budget.count_bytes(len(result))
        return result

    async def call_many(self, calls: Sequence[tuple[Address, bytes]]) -> list[CallResult]:
        """Make the calls in batches. A call whose result a batch cannot establish is left to `call`."""
        self.budget.count_calls(calls)
        outcomes: list[CallOutcome | None] = []
        while len(rest := calls[len(outcomes) :]) >= MIN_BATCH_CALLS:
            fetched = await self._read_uncounted(partial(self.point.chain.call_batch, rest))
            self.budget.count_bytes(sum(len(outcome.data) for outcome in fetched if outcome is not None))
            outcomes += fetched
        outcomes += [None] * len(rest)
        self._undecided.update(call for call, outcome in zip(calls, outcomes, strict=True) if outcome is None)
        return list(map(_to_call_result, outcomes))

    async def simulate(self, request: Simulation) -> list[CallOutcome | None]:
        """Make the calls from a forwarder at the pinned block, in one request."""
        if not request.calls:
            return []  # No limit would count the request.
        self.budget.count_calls(request.calls)
        outcomes = await self._read_uncounted(partial(self.point.chain.simulate_at, request))
        self.budget.count_bytes(sum(len(outcome.data) for outcome in outcomes if outcome is not None))
        return outcomes

    async def balance(self, account: Address) -> int:
        """Return the account's balance in wei at the pinned block."""
        return await self._read(partial(self.point.chain.balance_at, account))

    async def nonce(self, account: Address) -> int:
        """Return the account's nonce at the pinned block."""
        return await self._read(partial(self.point.chain.nonce_at, account))

    async def code(self, account: Address) -> bytes:
        """Return the account's runtime code at the pinned block."""
        code = await self._read(partial(self.point.chain.code_at, account))
        self.budget.count_bytes(len(code))
        return code

    async def storage(self, account: Address, slot: int) -> bytes:
        """Return a storage slot at the pinned block. Some endpoints omit its leading zeros."""
        return (await self._read(partial(self.point.chain.word_at, account, slot))).rjust(WORD_BYTES, b"\0")

    async def transaction(self, tx_hash: bytes) -> Transaction:
        """Return a transaction of the pinned block or of an ancestor."""
        transaction = await self._read(partial(self._fetch_transaction, TxHash(tx_hash)))
        self.budget.count_transaction(transaction)
        return transaction

    async def _fetch_transaction(self, tx_hash: TxHash, last: Block) -> Transaction:
        await self._require_caught_up(last)
        mined = await self.point.chain.mined_transaction(tx_hash)
        if mined is None or mined.block > last.number:
            await self._require_canonical(last)
            raise unknown_transaction_error(tx_hash, last.number)
        if (await self._fetch_ancestor(mined.block, last)).hash != mined.block_hash:
            raise _block_replaced_error(mined.block)
        return mined

    async def logs(
        self, emitters: Emitters, topics: TopicFilter, blocks: int, last: BlockNumber | None = None
    ) -> tuple[SeenEvent, ...]:
        """Return the matching events of the `blocks` blocks that end with `last`, or with the pinned block."""
        if last is not None:
            self.budget.count_fixed_range(blocks)
        logs = await self._read(partial(self._fetch_logs, emitters, tuple(topics), blocks, last))
        return tuple(map(to_seen_event, logs))

    async def count_recent_blocks(self, seconds: int) -> int:
        """Count the blocks, up to and including the pinned block, that are at most `seconds` older than it."""
        return await self._read(partial(self._count_recent_blocks, seconds))

    async def _count_recent_blocks(self, seconds: int, last: Block) -> int:
        first = await first_block_since(self.point.chain, last, last.timestamp - seconds)
        await self._require_canonical(last)
        return last.number - first + 1

    async def _fetch_logs(
        self, emitters: Emitters, topics: TopicFilter, blocks: int, fixed_end: BlockNumber | None, last: Block
    ) -> list[ChainLog]:
        end = last.number if fixed_end is None else min(fixed_end, last.number)
        first = BlockNumber(max(0, end - blocks + 1))
        await self._require_caught_up(last)
        if fixed_end is None and blocks > MAX_BLOCKS:
            age_s = last.timestamp - (await require_block(self.point.chain, first)).timestamp
            require_recent_events(blocks, age_s, last.number)
        read = partial(self.point.chain.logs_matching, emitters, topics)
        collected: list[ChainLog] = []
        try:
            async for _, logs in search_in_ranges(read, first, end):
                self.budget.count_logs(logs)
                collected += logs
            # Logs are fetched by block number, so confirm afterwards that the pinned block is still canonical.
            await self._require_canonical(last)
        except ChainError:
            self.budget.refund_logs(collected)
            raise
        return collected

    # ── Internals ─────────────────────────────────────────────────────────────────────────────────────

    async def _read[T](self, read: Callable[[Block], Awaitable[T]]) -> T:
        self.budget.count_read()
        return await self._read_uncounted(read)

    async def _read_uncounted[T](self, read: Callable[[Block], Awaitable[T]]) -> T:
        self.point.on_read()
        async with self._semaphore:
            return await self._read_with_retries(read)

    async def _read_with_retries[T](self, read: Callable[[Block], Awaitable[T]]) -> T:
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
            chain = self.point.chain
            at = self.point.at
            confirmations = self.point.confirmations
            header = self.point.known_header
            if header is None or (header.number, header.timestamp) != (at.block, at.time):
                header = await chain.block(at.block)
                self._endpoint_has_block = header is not None
            if header is None:
                raise _lag_error(at.block)
            if header.timestamp != at.time:
                raise _block_replaced_error(at.block)
            if confirmations and await chain.block(BlockNumber(at.block + confirmations)) is None:
                raise ChainError(
                    Reason.ENDPOINT_LAGS, f"Block {at.block} does not have {confirmations} confirmations yet."
                )
            return self._pin(header)
        return self._header

    def _pin(self, header: Block) -> Block:
        """Keep the first header for all reads, because concurrent reads may have fetched headers of two forks."""
        self._header = self._header or header
        return self._header

    async def _fetch_ancestor(self, number: BlockNumber, last: Block) -> Block:
        """Return the header with this number on the fork of `last`. Raises ChainReadError after a reorg."""
        if number > last.number:
            raise ChainReadError(Reason.HANDLER_FAILED, f"Block {number} is later than block {last.number}.")
        if number == last.number:
            return last
        ancestor = await require_block(self.point.chain, number)
        # Headers are fetched by number, so confirm afterwards that `last` is still canonical.
        if ancestor.hash != last.parent_hash and await require_block(self.point.chain, last.number) != last:
            raise _block_replaced_error(last.number)
        return ancestor

    async def _require_caught_up(self, block: Block) -> None:
        """Check that the endpoint has the block, before a request that a lagging node would answer with nothing.

        A check after the request is not enough, because the node may catch up in between.
        """
        if not self._endpoint_has_block:
            await self._require_canonical(block)

    async def _require_canonical(self, block: Block) -> None:
        """Raise ChainError(ENDPOINT_LAGS) if the endpoint lacks the block, and ChainReadError after a reorg."""
        canonical = await self.point.chain.block(block.number)
        self._endpoint_has_block = canonical is not None
        if canonical is None:
            raise _lag_error(block.number)
        if canonical.hash != block.hash:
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


@dataclass(slots=True, kw_only=True)
class _EarlierReads(ChainReads):
    """The reads at an ancestor of the block that `latest` reads."""

    latest: ChainReads
    number: BlockNumber

    async def at(self, block: BlockNumber) -> ChainReads:
        """Return the reads of another ancestor. The limit on its age counts from the handler's own block."""
        return await self.latest.at(block)

    async def _fetch_pinned_block(self) -> Block:
        if self._header is None:
            last = await self.latest._fetch_pinned_block()
            ancestor = await self._fetch_ancestor(self.number, last)
            require_recent_state(last.number - ancestor.number, last.timestamp - ancestor.timestamp)
            return self._pin(ancestor)
        return self._header


@dataclass(slots=True, kw_only=True)
class _LaterStateReads(ChainReads):
    """The headers, logs and transactions of the pinned block, with the state that `later` reads."""

    later: ChainReads

    async def call(self, to: Address, data: bytes) -> bytes:
        return await self.later.call(to, data)

    async def call_many(self, calls: Sequence[tuple[Address, bytes]]) -> list[CallResult]:
        return await self.later.call_many(calls)

    async def simulate(self, request: Simulation) -> list[CallOutcome | None]:
        return await self.later.simulate(request)

    async def balance(self, account: Address) -> int:
        return await self.later.balance(account)

    async def nonce(self, account: Address) -> int:
        return await self.later.nonce(account)

    async def code(self, account: Address) -> bytes:
        return await self.later.code(account)

    async def storage(self, account: Address, slot: int) -> bytes:
        return await self.later.storage(account, slot)


def open_reads(point: ReadPoint, until: float) -> ChainReads:
    """Return the reads of one handler call at this point."""
    if point.state_at is None:
        return ChainReads(point, until)
    later = ChainReads(replace(point, at=point.state_at, state_at=None), until)
    return _LaterStateReads(point, until, later.budget, _semaphore=later._semaphore, later=later)


def _to_call_result(outcome: CallOutcome | None) -> CallResult:
    if outcome is None:
        return None
    return (
        ContractError(describe_revert(outcome.data), data=outcome.data)
        if outcome.has_reverted
        else outcome.data
    )


def _lag_error(number: BlockNumber) -> ChainError:
    return ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {number} yet.")


def _block_replaced_error(number: BlockNumber) -> ChainReadError:
    return ChainReadError(Reason.BLOCK_REPLACED, f"Block {number} was replaced by a reorg.")
