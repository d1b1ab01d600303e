"""Serves one handler call's reads of other chains, at the blocks that `agent/other_chains.py` chooses."""

from dataclasses import dataclass, field, replace

from agent.chain_reads import ChainReads
from agent.other_chains import OtherChain, OtherChains
from agent.read_point import ReadPoint
from hourglass.chain.port import Block
from hourglass.reasons import Reason
from hourglass.workflow.chain_reads import ChainReader, ChainReadError
from hourglass.workflow.identifiers import ChainTime


@dataclass(slots=True, kw_only=True)
class _OtherChainReads(ChainReads):
    """The reads of one handler call on another chain. Of `point.at`, only the time is used."""

    other: OtherChain

    async def open(self) -> ChainReader:
        """Choose the block, with the retries of any read, and return its reader."""

        async def to_reader(block: Block) -> ChainReader:
            return ChainReader(block.number, block.timestamp, self)

        return await self._read_with_retries(to_reader)

    async def _fetch_pinned_block(self) -> Block:
        choose = self.other.recent_head if self.point.is_latest else self.other.block_at
        chosen = self._header or await choose(self.point.at.time)
        # A concurrent read may have chosen first.
        self._header = self._header or chosen
        return self._header


@dataclass(slots=True)
class CallChains:
    """The chains of one handler call. They share the call's limits, and each keeps one block."""

    source_id: int
    source: ChainReads
    others: OtherChains
    time: ChainTime
    """The source block's timestamp, or the time at which a tick is due if that is later."""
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
            self._reads[chain_id] = _OtherChainReads(point, source.until, source.budget, other=other)
        return await self._reads[chain_id].open()
