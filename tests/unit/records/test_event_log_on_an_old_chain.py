"""What commands read of a chain of a million blocks: few of them, and enough for the same answer."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from support.chain.backends import ChainUnderTest, open_memory_chain

from hourglass.chain.calls import CancelExecution
from hourglass.chain.events.execution_events import find_block_at_time
from hourglass.devtools.bench.long_chain import CountingChain, LongLedger
from hourglass.records.event_log import EventLog
from hourglass.records.executions import ExecutionFilter, list_executions
from hourglass.testing.chain_under_test import TWO_PHASES
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId

BLOCKS = 1_000_000


@dataclass
class OldChain:
    world: ChainUnderTest
    endpoint: CountingChain
    executed: list[ExecutionId] = field(default_factory=list)


@asynccontextmanager
async def old_chain(before: int = 1) -> AsyncIterator[OldChain]:
    """Ten executions, of which the first is cancelled at last. `before`: how many blocks are older."""
    async with open_memory_chain(LongLedger) as world:
        assert isinstance(world.chain, MemoryChain)
        ledger = world.chain.ledger
        assert isinstance(ledger, LongLedger)
        workflow = await world.register_workflow(TWO_PHASES)
        old = OldChain(world, CountingChain(ledger))
        ledger.skip_empty_blocks(before)
        for number in range(10):
            old.executed.append(await world.execute(workflow, b"%d" % number))
            ledger.skip_empty_blocks(BLOCKS // 10)
        await world.send(CancelExecution(old.executed[0]))
        yield old


async def test_the_latest_executions_are_found_without_the_rest() -> None:
    async with old_chain() as old:
        log = EventLog(old.endpoint)

        async def is_enough(log: EventLog) -> bool:
            return len(await list_executions(log, ExecutionFilter())) >= 2

        for _ in range(2):
            await log.read_latest(is_enough)
            found = [
                execution.execution.execution_id
                for execution in await list_executions(log, ExecutionFilter())
            ]
            assert found == old.executed[:-3:-1]
        # One range more is too large for the endpoint.
        assert old.endpoint.request_counts["events"] <= 3 + 0.2 * BLOCKS / 10_000


async def test_nothing_is_read_from_before_the_first_execution() -> None:
    async with old_chain(before=BLOCKS) as old:

        async def count(_: BlockNumber) -> int:
            return len(old.executed)

        async def never(_: EventLog) -> bool:
            return False

        log = EventLog(old.endpoint, count=count)
        await log.read_latest(never)
        assert log.is_complete
        assert list(log.executions()) == old.executed
        assert old.endpoint.request_counts["events"] <= 3 + BLOCKS / 10_000


async def test_one_execution_is_found_alone_and_followed() -> None:
    async with old_chain() as old:
        whole, log = EventLog(old.endpoint), EventLog(old.endpoint)
        await whole.read()
        old.endpoint.request_counts.clear()
        for _ in range(2):
            await log.read_execution(old.executed[3])
            assert log.events == whole.for_executions({old.executed[3]}).events
        assert old.endpoint.request_counts.total() < 20
        await old.world.send(CancelExecution(old.executed[3]))
        await log.read_execution(old.executed[3])
        assert log.execution(old.executed[3]).status is ExecutionStatus.CANCELLED


async def test_changed_executions_are_read_with_their_full_history() -> None:
    async with old_chain() as old:
        whole, log = EventLog(old.endpoint), EventLog(old.endpoint)
        await whole.read()
        head = await old.endpoint.head()
        since = await find_block_at_time(old.endpoint, ChainTime(head.timestamp - BLOCKS // 4))
        assert BlockNumber(int(0.8 * BLOCKS)) < since < head.number
        await log.read_since(since)
        assert log.events == whole.for_executions({old.executed[0], old.executed[9]}).events
