"""Waits for the block of a tick with a `depth`, and records the block before the handler reads it."""

import asyncio
from dataclasses import replace

from agent.journal.block_log import BlockLog
from agent.reading.read_point import ReadBlock, ReadPoint
from agent.rules.checks import ChainSnapshot
from hourglass.chain.block_time import DatedBlock
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, Chain
from hourglass.chain.reading.tick_blocks import TickBlock, TickBlockFinder
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.streams.series import depth_of

POLL_S = 0.5
"""Seconds between reads of the head while any tick waits. All ticks share these reads."""
WAIT_SHARE, MAX_WAIT_S = 0.75, 15.0
"""Limits on one wait. The refusal must reach the aggregators within the tick's window. They then repeat the request."""


class TickReads:
    """Chooses the blocks of one agent's ticks."""

    def __init__(self, chain: Chain, log: BlockLog) -> None:
        self._chain, self._finder, self._log = chain, TickBlockFinder(chain), log
        self._head = CachedRead(self._read_head, POLL_S)

    async def _read_head(self) -> Block:
        return await self._chain.head()

    async def pin(self, tick: Tick, snapshot: ChainSnapshot, chain: Chain) -> tuple[ReadPoint, ChainSnapshot]:
        """Return the tick's read point on the handler's connection, and the snapshot with the time after the wait.

        Raises ChainError if the block is not known in time.
        """
        began = loop_time()
        found = await self._wait_for_block(tick, snapshot)
        await self._log.record(found)
        point = ReadPoint(
            chain, ReadBlock(found.header.number, found.header.timestamp), known_header=found.header
        )
        return point, replace(snapshot, clock=snapshot.tick_time + loop_time() - began)

    async def _wait_for_block(self, tick: Tick, snapshot: ChainSnapshot) -> TickBlock:
        view, schedule = snapshot.view, snapshot.schedule
        start, head = DatedBlock(view.started_block, view.started_at), DatedBlock(view.block, view.as_of)
        until = loop_time() + min(MAX_WAIT_S, WAIT_SHARE * (schedule.close_time(tick) - snapshot.tick_time))
        has_polled = False
        while True:
            try:
                return await self._finder.find(start, head, schedule.due_time(tick), depth_of(snapshot.phase))
            except ChainError as error:
                is_temporary = error.reason in (Reason.ENDPOINT_LAGS, Reason.BLOCK_REPLACED)
                if not is_temporary or (has_polled and loop_time() + POLL_S > until):
                    raise
            if has_polled:  # the first head comes from the snapshot, which may be old
                await asyncio.sleep(POLL_S)
            latest, has_polled = await self._head.read(), True
            head = DatedBlock(latest.number, latest.timestamp)
