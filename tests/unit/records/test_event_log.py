"""What the commands read of a chain."""

import asyncio
from dataclasses import dataclass
from typing import Any, cast

import pytest
from support.chain.backends import open_memory_chain
from support.samples import DEADLINE, EXECUTION

from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH, EventLog
from hourglass.records.sources import Sources
from hourglass.records.timeline_reader import read_timeline
from hourglass.testing.chain_under_test import ONE_PHASE
from hourglass.workflow.execution.events import LoggedEvent, PhaseTimedOut
from hourglass.workflow.identifiers import Attempt, BlockNumber, ChainTime, PhaseIndex, TxHash


@dataclass(slots=True)
class Pruned:
    """An endpoint that has only the end of a story."""

    left: LoggedEvent

    async def head(self) -> Block:
        return Block(self.left.block, b"\x01" * 32, b"\x00" * 32, ChainTime(DEADLINE))

    async def start_block(self) -> BlockNumber:
        return BlockNumber(0)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        return (self.left,) if first <= self.left.block <= last else ()


async def test_an_endpoint_that_has_only_a_part_of_the_history_is_told_as_that() -> None:
    over = PhaseTimedOut(EXECUTION, PhaseIndex(0), Attempt(1), DEADLINE)
    chain = Pruned(LoggedEvent(BlockNumber(20), b"\x01" * 32, 0, TxHash(b"\x02" * 32), over))
    with pytest.raises(ChainError, match="never started") as refused:
        await EventLog(cast(Chain, chain)).read()
    assert refused.value.reason is Reason.ENDPOINT_REFUSED
    assert "use another endpoint" in str(refused.value)


async def test_an_aggregator_that_is_away_is_asked_about_one_execution_and_not_about_thousands() -> None:
    asked = 0

    async def hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal asked
        asked += 1
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        url = "http://{}:{}".format(*server.sockets[0].getsockname())
        nothing = EventLog(cast(Chain, None))
        assert await read_timeline(nothing, Sources([url]), [EXECUTION] * 9, with_bus=False) == []
    assert asked in (1, 2)  # one request, which aiohttp may repeat once after a disconnect


async def test_failed_read_is_retried_and_no_event_is_duplicated() -> None:
    async with open_memory_chain() as world:
        executed = [await world.register_and_execute(ONE_PHASE)]
        chain = Moody(world.chain)
        log = EventLog(cast(Chain, chain))
        for _ in range(2):
            chain.fails = True
            with pytest.raises(ChainError):
                await log.read()
            await log.read()
            assert list(log.executions()) == executed
            for _ in range(REORG_DEPTH + 1):
                await world.mine()
            executed.append(await world.execute(log.execution(executed[0]).workflow_id))
            for _ in range(REORG_DEPTH + 1):
                await world.mine()


@dataclass(slots=True)
class Moody:
    """A chain that may fail in the middle of its story."""

    chain: Chain
    fails: bool = False

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        if self.fails:
            self.fails = False
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        return await self.chain.events(first, last)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.chain, name)
