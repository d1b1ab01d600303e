"""An aggregator that starts on a chain of sixteen million blocks: what it works at once, and what it knows later."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest
from support.chain.backends import ChainUnderTest, open_memory_chain

from aggregator.sources.phases import PhaseSource
from hourglass.devtools.bench.long_chain import CountingChain, LongLedger, run_aggregator_on_chain
from hourglass.testing.chain_under_test import FIRST, SECOND, THIRD_PARTY, build_phase_definition
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.history import History
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

BLOCKS, BLOCK_S = 16_000_000, 2
DAY = 86_400 // BLOCK_S
WEEK_S = 7 * 86_400
TWO = WorkflowDefinition(
    "two",
    (
        build_phase_definition("first", timeout_s=WEEK_S),
        build_phase_definition("second", 0, timeout_s=WEEK_S),
    ),
)
LATENCY_S = 0.05
START_S = 5.0
MOST_REQUESTS = 40
"""Until a new phase is worked."""


@dataclass
class OldChain:
    """Executions of all ages: most are over, and two have a phase open."""

    world: ChainUnderTest
    ledger: LongLedger
    workflow: WorkflowId
    waits: ExecutionId
    """Its first phase is open since yesterday."""
    goes_on: ExecutionId
    """Its first phase ended two hours ago, after five days."""

    def whole(self) -> History:
        """What reading everything gives."""
        history = History()
        for block in self.ledger.stored_blocks(0, self.ledger.head.number):
            for logged in block.events:
                history.add(logged.block, logged.event)
        return history


@asynccontextmanager
async def old_chain() -> AsyncIterator[OldChain]:
    async with open_memory_chain(LongLedger) as world:
        assert isinstance(world.chain, MemoryChain)
        ledger = world.chain.ledger
        assert isinstance(ledger, LongLedger)
        workflow = await world.register_workflow(TWO)

        async def complete(execution: ExecutionId) -> None:
            for index in (FIRST, SECOND):
                await world.send(await world.build_result_submission(execution, index, b"result"))

        for _ in range(6):
            await complete(await world.execute(workflow))
            ledger.skip_empty_blocks((BLOCKS - 6 * DAY) // 6, BLOCK_S)
        goes_on = await world.execute(workflow, b"goes on")
        ledger.skip_empty_blocks(4 * DAY, BLOCK_S)
        waits = await world.execute(workflow, b"waits")
        ledger.skip_empty_blocks(DAY, BLOCK_S)
        await world.send(await world.build_result_submission(goes_on, FIRST, b"after five days"))
        ledger.skip_empty_blocks(DAY // 24, BLOCK_S)
        await complete(await world.execute(workflow, b"just now"))
        ledger.skip_empty_blocks(DAY // 24, BLOCK_S)
        assert ledger.head.number > 0.99 * BLOCKS
        yield OldChain(world, ledger, workflow, waits, goes_on)


@pytest.mark.parametrize("most_blocks", [10_000, 10])
def test_aggregator_handles_a_new_phase_first_and_then_older_open_phases(most_blocks: int) -> None:
    async def main() -> None:
        async with old_chain() as old:
            endpoint = CountingChain(old.ledger, max_block_range=most_blocks, latency_s=LATENCY_S)
            async with run_aggregator_on_chain(endpoint, THIRD_PARTY) as aggregator:
                new = await old.world.execute(old.workflow, b"new")
                async with asyncio.timeout(START_S):
                    await aggregator.wait_for_request(new, FIRST)
                assert endpoint.request_counts.total() <= MOST_REQUESTS
                async with asyncio.timeout(86_400):
                    await aggregator.wait_for_request(old.goes_on, SECOND)
                    await aggregator.wait_for_request(old.waits, FIRST)
                days = 86_400 / BLOCK_S / most_blocks
                assert endpoint.request_counts["events"] <= 20 + 1.3 * days, (
                    "the newest first, and none twice"
                )

    run_simulated(main, 0)


def test_backfilled_history_equals_a_full_read() -> None:
    async def main() -> None:
        async with old_chain() as old:
            endpoint = CountingChain(old.ledger)
            async with run_aggregator_on_chain(endpoint, THIRD_PARTY) as aggregator:
                source = aggregator.node.phases.source
                assert isinstance(source, PhaseSource)
                await aggregator.wait_for_request(old.waits, FIRST)
                while not source.history.is_backfilled:
                    await asyncio.sleep(60)
                found, expected = source.history, old.whole()
                assert list(found.executions.items()) == list(expected.executions.items())
                assert (found.running, found.events) == (expected.running, expected.events)
                assert found.names == expected.names
                assert endpoint.request_counts["events"] < 1.1 * BLOCKS / 10_000

    run_simulated(main, 0)


def test_a_phase_that_opens_in_an_execution_from_before_the_start_is_worked_at_once() -> None:
    async def main() -> None:
        async with old_chain() as old:
            endpoint = CountingChain(old.ledger, max_block_range=10, latency_s=LATENCY_S)
            async with run_aggregator_on_chain(endpoint, THIRD_PARTY) as aggregator:
                await old.world.send(await old.world.build_result_submission(old.waits, FIRST, b"the first"))
                async with asyncio.timeout(START_S):
                    await aggregator.wait_for_request(old.waits, SECOND)
                for number in (1, 2):
                    # A reorg that reaches behind the start: what is worked goes on.
                    old.ledger.reorg(1, keep_transactions=True, grow=number)
                    await asyncio.sleep(START_S)
                    assert [
                        driver.session.terms.started.phase_index
                        for driver in aggregator.node.phases.drivers.values()
                    ]

    run_simulated(main, 0)
