"""The events of one execution on an old chain, found in few requests: the same as by reading every block."""

from collections.abc import Awaitable, Callable

import pytest
from support.chain.backends import ChainUnderTest, open_memory_chain

from hourglass.chain.calls import CancelExecution, CheckPhaseTimeout, Trigger
from hourglass.chain.events.execution_events import ScannedBlocks, events_of_execution
from hourglass.devtools.bench.long_chain import CountingChain, LongLedger
from hourglass.testing.chain_under_test import FIRST, SECOND, build_phase_definition
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.workflow.definition import FailurePolicy, TriggerMode, WorkflowDefinition
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.phases import PhaseType

DAY_S, BLOCK_S = 86_400, 2
DAY = DAY_S // BLOCK_S
YEAR = 365 * DAY
THIRD = PhaseIndex(2)
WORKFLOW = WorkflowDefinition(
    "many ways",
    (
        build_phase_definition("first", timeout_s=DAY_S, max_attempts=3),
        build_phase_definition("beside it", timeout_s=6 * DAY_S),
        build_phase_definition(
            "gated", 0, kind=PhaseType.CONDITIONAL, timeout_s=DAY_S, trigger_mode=TriggerMode.SOURCE
        ),
        build_phase_definition(
            "fails", 2, 1, timeout_s=60, on_failure=FailurePolicy.FALLBACK, fallback_phase=PhaseIndex(4)
        ),
        build_phase_definition("stands in", 2, 1, timeout_s=DAY_S),
    ),
)
Act = Callable[[ChainUnderTest, LongLedger, ExecutionId], Awaitable[None]]


async def complete(world: ChainUnderTest, execution: ExecutionId, index: PhaseIndex) -> None:
    await world.send(await world.build_result_submission(execution, index, b"result"))


async def nothing(world: ChainUnderTest, ledger: LongLedger, execution: ExecutionId) -> None:
    """Both first phases are open."""


async def cancelled(world: ChainUnderTest, ledger: LongLedger, execution: ExecutionId) -> None:
    ledger.skip_empty_blocks(300, BLOCK_S)
    await world.send(CancelExecution(execution))


async def everything(world: ChainUnderTest, ledger: LongLedger, execution: ExecutionId) -> None:
    for _ in range(2):
        ledger.skip_empty_blocks(DAY + 5, BLOCK_S)
        await world.send(CheckPhaseTimeout(execution, FIRST))
    ledger.skip_empty_blocks(DAY // 2, BLOCK_S)
    await complete(world, execution, FIRST)
    ledger.skip_empty_blocks(50, BLOCK_S)
    await world.send(Trigger(execution, THIRD, b""))
    await complete(world, execution, THIRD)
    ledger.skip_empty_blocks(DAY, BLOCK_S)
    await complete(world, execution, SECOND)
    ledger.skip_empty_blocks(DAY, BLOCK_S)
    await world.send(CheckPhaseTimeout(execution, PhaseIndex(3)))
    ledger.skip_empty_blocks(7, BLOCK_S)
    await complete(world, execution, PhaseIndex(4))


@pytest.mark.parametrize(
    ("happens", "most_blocks", "most_requests"),
    [
        (nothing, 10_000, 1),
        (nothing, 10, 6),
        (cancelled, 10_000, 4),
        (cancelled, 10, 60),
        (everything, 10_000, 45),
    ],
)
async def test_search_finds_every_event(happens: Act, most_blocks: int, most_requests: int) -> None:
    async with open_memory_chain(LongLedger) as world:
        assert isinstance(world.chain, MemoryChain)
        ledger = world.chain.ledger
        assert isinstance(ledger, LongLedger)
        workflow = await world.register_workflow(WORKFLOW)
        ledger.skip_empty_blocks(YEAR, BLOCK_S)
        execution = await world.execute(workflow)
        await world.execute(workflow, b"another one")
        await happens(world, ledger, execution)
        ledger.skip_empty_blocks(3 * DAY if happens is nothing else YEAR, BLOCK_S)
        endpoint = CountingChain(ledger, max_block_range=most_blocks)
        found = await events_of_execution(endpoint, execution)
        whole = [event for block in ledger.stored_blocks(0, ledger.head.number) for event in block.events]
        assert list(found) == [
            logged for logged in whole if getattr(logged.event, "execution_id", None) == execution
        ]
        assert endpoint.request_counts["events"] <= most_requests
        assert endpoint.request_counts.total() - endpoint.request_counts["events"] < 40


async def test_an_execution_that_there_is_not_has_no_events() -> None:
    async with open_memory_chain() as world:
        assert await events_of_execution(world.chain, ExecutionId(bytes(32))) == ()


def test_blocks_that_were_read_are_not_read_again() -> None:
    read = ScannedBlocks()
    assert read.next_unscanned_range(5, 9) == (5, 9)
    read.add(10, 19)
    read.add(30, 39)
    assert read.next_unscanned_range(5, 50) == (5, 9)
    assert read.next_unscanned_range(12, 50) == (20, 29)
    read.add(20, 29)
    assert read.ranges == [(10, 39)]
    assert read.next_unscanned_range(12, 50) == (40, 50)
    assert read.next_unscanned_range(12, 39) is None
