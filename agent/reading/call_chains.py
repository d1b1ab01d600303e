"""Serves one handler call's reads of other chains, at the blocks that `agent/reading/other_chains.py` chooses."""

import asyncio
from dataclasses import dataclass, field, replace

from agent.reading.chain_reads import ChainReads
from agent.reading.other_chains import OtherChain, OtherChains
from agent.reading.read_point import ReadPoint
from hourglass.chain.port import Block
from hourglass.reasons import Reason
from hourglass.workflow.handler.chain_reads import (
    ChainReader,
    ChainReadError,
)
from hourglass.workflow.identifiers import ChainTime


@dataclass(slots=True, kw_only=True)
class _OtherChainReads(ChainReads):
    """The reads of one handler call on another chain. Of `point.at`, only the time is used."""

    other: OtherChain
    source: ChainReads
    _choosing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Lets one wait poll at a time, because a handler may start thousands."""

    async def open(self) -> ChainReader:
        """Choose the block, and return its reader. Raises ChainReadError."""
        async with self._choosing:
            if self.source.point.confirmations:
                # A reorg of the source block would change the time that selects this chain's block.
                await self.source.pinned_block()
            try:
                block = await self.pinned_block()
            except ChainReadError as error:
                if error.reason is not Reason.WRONG_CHAIN:
                    raise
                # An agent never publishes WRONG_CHAIN, so the author would see an operator that does not respond.
                raise ChainReadError(Reason.ENDPOINT_MISSING, error.detail) from error.__cause__
        return ChainReader(block.number, block.timestamp, self)

    async def _fetch_pinned_block(self) -> Block:
        if self._header is None:
            choose = self.other.recent_head if self.point.is_latest else self.other.block_at
            return self._pin(await choose(self.point.at.time))
        return self._header


@dataclass(slots=True)
class CallChains:
    """The chains of one handler call. They share the call's limits, and each keeps one block."""

    source_id: int
    source: ChainReads
    others: OtherChains
    time: ChainTime
    """The source block's timestamp, or the time at which a tick without a depth is due if that is later."""
    _reads: dict[int, _OtherChainReads] = field(default_factory=dict)

    async def open(self, chain_id: int) -> ChainReader:
        """Return the reader of a chain, which may be the source chain. Raises ChainReadError."""
        source = self.source
        if chain_id == self.source_id:
            return ChainReader(source.point.at.block, source.point.at.time, source)
        if chain_id not in self._reads:
            if (other := self.others.get(chain_id)) is None:
                raise ChainReadError(Reason.ENDPOINT_MISSING)
            at = replace(source.point.at, time=self.time)
            point = ReadPoint(other.state, at, is_latest=source.point.is_latest)
            self._reads[chain_id] = _OtherChainReads(
                point, source.until, source.budget, other=other, source=source
            )
        return await self._reads[chain_id].open()
