"""Chooses the block at which a handler reads a chain other than the source chain.

A deterministic handler reads the last block whose timestamp is not later than that of its source block. The choice
depends only on the two chains. It is certain once a later block exists, so the read waits for that block: an operator
cannot distinguish a halted chain from a lagging endpoint, and must not guess. A handler that makes an observation reads
the head block, unless its tick has a depth.
"""

from collections.abc import Mapping
from functools import partial

from hourglass.chain.block_time import first_block_since, require_block
from hourglass.chain.endpoints.shared_reads import CachedRead, CoalescedReads
from hourglass.chain.port import Block, ChainState
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.handler.chain_reads import ChainReadError
from hourglass.workflow.identifiers import ChainTime

HEAD_CACHE_S = 0.25
"""Seconds for which handlers share a head block. Many may wait for one chain, or observe it in the same tick."""
MAX_HEAD_AGE_S = 60
"""Maximum age of the head block that an observation reads. An older state would pass for the current one."""


class OtherChain:
    """One connection's view of a chain that handlers may read. It sends no request until a handler does."""

    def __init__(self, state: ChainState, confirmations: int = 1) -> None:
        self.state = state
        self._confirmations = confirmations
        self._head = CachedRead(state.head, HEAD_CACHE_S)
        self._searches = CoalescedReads[ChainTime, Block]()

    async def recent_head(self, now: ChainTime) -> Block:
        """Return the head block. Raises ChainError, or ChainReadError if the block is too old."""
        head = await self._head.read()
        if (age_s := now - head.timestamp) > MAX_HEAD_AGE_S:
            detail = f"The endpoint's head block is {age_s} s old; the limit is {MAX_HEAD_AGE_S} s."
            raise ChainReadError(Reason.ENDPOINT_LAGS, detail)
        return head

    async def block_at(self, time: ChainTime) -> Block:
        """Return the last block whose timestamp is at most `time`.

        Raises ChainError(ENDPOINT_LAGS) until that block has its confirmations, and ChainReadError if there is none.
        """
        return await self._searches.read(time, partial(self._search, time))

    async def _search(self, time: ChainTime) -> Block:
        last = await self._head.read()
        if last.timestamp > time and self._confirmations > 1:
            last = await require_block(self.state, max(0, last.number - self._confirmations + 1))
        if last.timestamp <= time:
            detail = f"The endpoint has fewer than {self._confirmations} blocks after Unix time {time}."
            raise ChainError(Reason.ENDPOINT_LAGS, detail)
        number = await first_block_since(self.state, last, time + 1)
        if number == 0:
            raise ChainReadError(Reason.STATE_UNAVAILABLE, f"The chain began after Unix time {time}.")
        chosen = await require_block(self.state, number - 1)
        child = await require_block(self.state, number)
        # The search may have read headers of two forks. A parent and its child prove the choice by themselves.
        if child.parent_hash != chosen.hash or not chosen.timestamp <= time < child.timestamp:
            raise ChainError(Reason.ENDPOINT_LAGS, f"A reorg replaced block {number} during the search.")
        return chosen


OtherChains = Mapping[int, OtherChain]
"""The chains for which an operator has endpoints, by chain ID."""
