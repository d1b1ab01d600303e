"""Polls one chain for the events of every contract that claims to be a feed.

The query names no address, because nothing registers a pull-only feed. For that reason, and because nodes follow no
events on destination chains, it cannot share the event dispatcher's request.
"""

from collections import deque
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import structlog

from hourglass.chain.block_time import BlockSpan, estimate_span_start_block
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.decoding import decode_chain_logs
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.chain.endpoints.block_ranges import RangeSize, read_in_ranges
from hourglass.chain.port import Block, ChainLog
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.feed_events import (
    EVENTS,
    FeedIdentity,
    build_view_call,
    read_identity,
)
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

LOOK_BACK = BlockSpan(seconds=600, min_blocks=50)
"""The blocks before the first poll that are read, so that a restart leaves no gap."""
READS_PER_BLOCK = 3
"""Successive polls overlap, which finds the events that a reorg has added or a lagging endpoint has omitted."""
MAX_BLOCKS = 1_000
"""Maximum number of blocks that one poll reads."""
MAX_NEW_EMITTERS = 500
"""Maximum number of unknown contracts that one poll examines."""
MAX_NEW_FEEDS = 20
"""Maximum number of contracts that claim to be feeds, and that one poll checks for being genuine."""
MAX_EMITTERS = 8_192
RECHECK_POLLS = 20
"""The polls after which a failed query without addresses, and a contract that seemed to be no feed, are tried again."""

log = structlog.get_logger(__name__)


@dataclass
class FeedLogs:
    """A cursor over a chain's feed events."""

    chain: EvmChain
    state_machine: Address
    is_overloaded: bool = False
    """True if the last poll reached one of its limits."""
    skipped: set[Address] = field(default_factory=set)
    """The contracts that the last poll could not identify within its limits, and whose events no poll reads again."""
    read_until: int | None = None
    """The timestamp of the latest head that the cursor has reached, or else of the first poll's head."""
    _starts: deque[int] = field(default_factory=partial(deque, maxlen=READS_PER_BLOCK))
    _feeds: BoundedCache[Address, FeedIdentity] = field(default_factory=lambda: BoundedCache(MAX_EMITTERS))
    _others: BoundedCache[Address, None] = field(default_factory=lambda: BoundedCache(MAX_EMITTERS))
    _polls: int = 0
    _failures: int = 0

    @property
    def finds_all_feeds(self) -> bool:
        """False while the endpoint serves logs only for given addresses."""
        return self._failures < READS_PER_BLOCK

    def reset(self) -> None:
        """Make the next poll start near the head."""
        self._starts.clear()
        self.read_until = None

    async def poll(self, head: Block, named: Collection[Address]) -> list[tuple[FeedIdentity, ChainLog]]:
        """Return the new events, and the recent ones. After a ChainError, the next poll covers the same blocks."""
        if not self._starts:
            self._starts.append(await estimate_span_start_block(self.chain, head, LOOK_BACK))
        self._polls += 1
        if is_recheck := self._polls % RECHECK_POLLS == 0:
            self._others.clear()
        first = min(*self._starts, head.number)
        last = min(head.number, self._starts[-1] + MAX_BLOCKS)
        logs = None
        if self.finds_all_feeds or is_recheck:
            with suppress(ChainError):
                logs = await self._read(None, first, last)
        is_complete = logs is not None
        self.is_overloaded = last < head.number
        if logs is None:
            addresses = list(dict.fromkeys((*named, *self._feeds)))[: max(len(named), MAX_NEW_EMITTERS)]
            logs = await self._read_contracts(addresses or [self.state_machine], first, last)
        self._failures = 0 if is_complete else self._failures + 1
        await self._identify(
            sorted({chain_log.emitter for chain_log in logs}, key=lambda emitter: emitter not in named)
        )
        self._starts.append(last + 1)
        if last == head.number or self.read_until is None:
            self.read_until = head.timestamp
        passed = {chain_log.emitter for chain_log in logs if chain_log.block < self._starts[0]}
        self.skipped = {
            emitter for emitter in passed if emitter not in self._feeds and emitter not in self._others
        }
        return [
            (identity, chain_log) for chain_log in logs if (identity := self._feeds.get(chain_log.emitter))
        ]

    async def _read_contracts(self, addresses: list[Address], first: int, last: int) -> list[ChainLog]:
        """Read these contracts' events, and skip each contract whose events the endpoint refuses to return.

        Any contract can pose as a feed and fill one block with more events than an endpoint returns. Without skipping
        that contract, the cursor would never pass the block.
        """
        try:
            return await self._read(addresses, first, last)
        except ChainError as error:
            if error.reason is not Reason.ENDPOINT_REFUSED:
                raise
        # The state machine emits no feed events, so this fails only if the endpoint refuses the blocks themselves.
        await self._read([self.state_machine], first, last)
        if half := len(addresses) // 2:
            parts = addresses[:half], addresses[half:]
            return [
                chain_log for part in parts for chain_log in await self._read_contracts(part, first, last)
            ]
        self.is_overloaded = True
        log.warning(
            "the endpoint refuses a feed's events, so its updates were not checked",
            chain=str(self.chain.chain_id),
            feed=str(addresses[0]),
            first_block=first,
            last_block=last,
        )
        return []

    async def _read(self, addresses: list[Address] | None, first: int, last: int) -> list[ChainLog]:
        query: dict[str, object] = {"topics": [["0x" + topic.hex() for topic in EVENTS]]}
        if addresses is not None:
            query["address"] = list(map(str, addresses))

        async def read(start: BlockNumber, end: BlockNumber) -> tuple[ChainLog, ...]:
            return await self.chain.logs(
                query | {"fromBlock": hex(start), "toBlock": hex(end)}, decode_chain_logs
            )

        ranges = read_in_ranges(read, BlockNumber(first), BlockNumber(last), size=RangeSize())
        return [log async for _, logs in ranges for log in logs]

    async def _identify(self, emitters: list[Address]) -> None:
        """Find the feeds among new emitters. Most are Chainlink's and Pyth's contracts, which emit the same events."""
        new = [emitter for emitter in emitters if emitter not in self._feeds and emitter not in self._others]
        claimants = []
        for start in range(0, min(len(new), MAX_NEW_EMITTERS), MAX_VIEWS):
            batch = new[start : start + MAX_VIEWS]
            words = await self.chain.call_views(
                [build_view_call(emitter, "stateMachine") for emitter in batch]
            )
            for emitter, word in zip(batch, words, strict=True):
                if word == self.state_machine.rjust(WORD_BYTES, b"\0"):
                    claimants.append(emitter)
                else:
                    self._others[emitter] = None
        self.is_overloaded |= len(new) > MAX_NEW_EMITTERS or len(claimants) > MAX_NEW_FEEDS
        for emitter in claimants[:MAX_NEW_FEEDS]:
            if (identity := await read_identity(self.chain, emitter)) is None:
                self._others[emitter] = None
            else:
                self._feeds[emitter] = identity
