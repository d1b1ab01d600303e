"""The list of executions, however many there are."""

from dataclasses import dataclass
from typing import Any, cast

from support.chain.backends import open_memory_chain

from hourglass.chain.port import Block, Chain
from hourglass.records.event_log import EventLog
from hourglass.records.executions import ExecutionFilter, list_executions
from hourglass.testing.chain_under_test import ONE_PHASE
from hourglass.workflow.identifiers import BlockNumber, ChainTime

MANY = 64


@dataclass(slots=True)
class Counted:
    """A chain that counts how many blocks it is asked for."""

    chain: Chain
    blocks: int = 0

    async def block(self, number: BlockNumber) -> Block | None:
        self.blocks += 1
        return await self.chain.block(number)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.chain, name)


async def test_of_thousands_of_executions_the_endpoint_is_asked_for_the_times_of_a_few() -> None:
    async with open_memory_chain() as world:
        workflow = await world.register_workflow(ONE_PHASE)
        started, times = [], []
        for _ in range(MANY):
            started.append(await world.execute(workflow))
            times.append((await world.chain.head()).timestamp)
            await world.advance(60)
        counted = Counted(world.chain)
        log = EventLog(cast(Chain, counted))
        await log.read()
        assert [
            execution.execution.execution_id for execution in await list_executions(log, ExecutionFilter())
        ] == started[::-1]
        assert counted.blocks == 0
        for latest in (1, 10, MANY):
            found = await list_executions(log, ExecutionFilter(since=times[-latest]))
            assert [execution.execution.execution_id for execution in found] == started[::-1][:latest]
        assert await list_executions(log, ExecutionFilter(since=ChainTime(times[-1] + 1))) == []
        assert counted.blocks < MANY // 2
