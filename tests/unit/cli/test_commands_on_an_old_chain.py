"""What `logs --workflow` and `debug` read of a chain of a million blocks: the latest, until there is enough."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any, cast

from support.chain.backends import ChainUnderTest, open_memory_chain

from hourglass.cli.executions import debug, timeline
from hourglass.devtools.bench.long_chain import CountingChain, LongLedger
from hourglass.records.event_log import EventLog
from hourglass.testing.chain_under_test import TWO_PHASES
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ExecutionId

BLOCKS = 1_000_000
A_TENTH = BLOCKS // 10 // 10_000
"""Requests for a tenth of the blocks."""
FEW = 5


@dataclass
class OldChain:
    world: ChainUnderTest
    endpoint: CountingChain
    workflow: RegisteredWorkflow
    executed: list[ExecutionId] = field(default_factory=list)


@asynccontextmanager
async def old_chain() -> AsyncIterator[OldChain]:
    """Ten executions that nobody works, the last one a tenth of the blocks ago. All phases are past their deadlines."""
    async with open_memory_chain(LongLedger) as world:
        assert isinstance(world.chain, MemoryChain)
        ledger = world.chain.ledger
        assert isinstance(ledger, LongLedger)
        ledger.skip_empty_blocks(BLOCKS)
        which = await world.register_workflow(TWO_PHASES)
        workflow = await world.chain.workflow(which)
        assert workflow is not None
        old = OldChain(world, CountingChain(ledger), workflow)
        for number in range(10):
            old.executed.append(await world.execute(which, b"%d" % number))
            ledger.skip_empty_blocks(BLOCKS // 10)
        yield old


def logs_asked(since: str | None = None, limit: int | None = None) -> timeline.TimelineQuery:
    return timeline.TimelineQuery("0x", None, None, None, since, limit)


async def test_logs_of_a_workflow_begin_with_its_latest_executions() -> None:
    async with old_chain() as old:
        log = EventLog(old.endpoint)
        await timeline._read_workflow(log, old.workflow, logs_asked(limit=2))
        assert log.workflow_executions(old.workflow.workflow_id) == old.executed[-2:]
        assert old.endpoint.request_counts["events"] <= 2 * A_TENTH + FEW


async def test_logs_of_all_executions_need_no_block_from_before_the_registration() -> None:
    async with old_chain() as old:
        log = EventLog(old.endpoint)
        await timeline._read_workflow(log, old.workflow, logs_asked())
        assert log.workflow_executions(old.workflow.workflow_id) == old.executed
        assert old.endpoint.request_counts["events"] <= 10 * A_TENTH + FEW, (
            "the first million blocks are not read"
        )


async def test_logs_since_some_days_ago_read_these_days() -> None:
    async with old_chain() as old:
        log = EventLog(old.endpoint)
        await timeline._read_workflow(log, old.workflow, logs_asked("3d"))
        assert log.workflow_executions(old.workflow.workflow_id) == old.executed[-1:]
        assert old.endpoint.request_counts["events"] <= 2 * A_TENTH + FEW


async def timed_out(old: OldChain, **options: Any) -> tuple[list[ExecutionId], bool]:
    """The executions whose phases timed out, and whether there may be older ones."""
    asked = debug.AttemptFilter(
        None, **{"workflow": None, "limit": 4, "since": None, "limit_lookback": True} | options
    )
    log = EventLog(old.endpoint)
    found, looked_back_to = await debug._find_latest_timeouts(old.endpoint, log, cast(Any, None), asked)
    return [execution.started.execution_id for execution in found], looked_back_to is not None


async def test_debug_searches_back_until_it_has_enough_timeouts() -> None:
    async with old_chain() as old:
        found, may_be_more = await timed_out(old, limit=2)
        assert found == old.executed[-2:]
        assert may_be_more
        assert old.endpoint.request_counts["events"] <= 2 * A_TENTH + FEW


async def test_debug_searches_a_million_blocks_by_default_and_further_on_request() -> None:
    async with old_chain() as old:
        found, may_be_more = await timed_out(old, limit=100)
        assert found[-9:] == old.executed[-9:]
        assert may_be_more
        assert old.endpoint.request_counts["events"] <= 10 * A_TENTH + FEW
        assert await timed_out(old, limit=100, limit_lookback=False) == (old.executed, False)
        assert await timed_out(old, since="3d") == (old.executed[-1:], True)
