"""Which sessions an aggregator has, as what is open on the chain changes."""

import asyncio
from typing import Any

from support import samples
from support.waiting import on_virtual_time

from aggregator.attempt.terms import AttemptContext
from aggregator.leader_rotation import LeaderRotation
from aggregator.session_driver import SessionDependencies
from aggregator.sources.port import OpenWork
from aggregator.work.phases import PhaseWork
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import BlockNumber, ChainTime


class OnePhase:
    """A source with one phase, open or not, about which the endpoint never answers."""

    is_open = True
    attempt_starts = 0

    def list_open_work(self, _: ChainTime) -> list[OpenWork]:
        return [OpenWork(samples.OBSERVATION_SLOT, samples.STARTED)] if self.is_open else []

    async def read_context(self, _: OpenWork) -> AttemptContext:
        self.attempt_starts += 1
        await asyncio.Event().wait()
        raise AssertionError("unreachable")


@on_virtual_time
async def test_a_phase_that_a_reorg_closes_and_opens_again_is_worked_again() -> None:
    source: Any = OnePhase()
    nothing: Any = None
    edges = SessionDependencies(nothing, nothing, nothing, samples.BACKEND)
    work = PhaseWork(turns=LeaderRotation(samples.OPERATORS[0]), source=source, edges=edges)
    async with asyncio.TaskGroup() as group:
        working = group.create_task(work.run(group))
        for number, is_open in enumerate((True, False, True)):
            source.is_open = is_open
            block = Block(BlockNumber(number), bytes([number]), b"", samples.STARTED_AT)
            work.on_block(HeadAdvanced(block, block.timestamp, 12.0))
            await asyncio.sleep(0.01)
        working.cancel()
        work.close_all()
    assert source.attempt_starts == 2
