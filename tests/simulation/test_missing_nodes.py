"""What happens to a phase while operators or the aggregator are down."""

import asyncio

import pytest
from simulation.timed_network import timed_network
from support.waiting import on_virtual_time

from hourglass import Context, Workflow
from hourglass.workflow.execution.state import ExecutionStatus

STAKES = (450, 300, 250)
TIMEOUT_S = 60
single = Workflow("single")


@single.immediate(operator_set=1, threshold="66.67%", timeout=TIMEOUT_S)
async def answer(ctx: Context) -> int:
    await asyncio.sleep(5)
    return 7


@pytest.mark.parametrize(
    ("absent", "after_s", "expected"),
    [("operator-3", 20, ExecutionStatus.COMPLETED), ("operator-1", TIMEOUT_S + 10, ExecutionStatus.FAILED)],
)
@on_virtual_time
async def test_a_phase_completes_without_a_minority_and_times_out_without_a_quorum(
    absent: str, after_s: int, expected: ExecutionStatus
) -> None:
    async with timed_network(single, STAKES) as network:
        await network.kill(absent)
        execution = await network.execute()
        await asyncio.sleep(after_s)
        assert network.status(execution) is expected


@on_virtual_time
async def test_an_aggregator_that_crashes_mid_phase_completes_the_phase_after_its_restart() -> None:
    async with timed_network(single, STAKES) as network:
        execution = await network.execute()
        await asyncio.sleep(3)
        for name in ("aggregator-1", "aggregator-1 API"):
            await network.kill(name)
        await asyncio.sleep(5)
        assert network.status(execution) is ExecutionStatus.RUNNING
        network.start("aggregator-1", network.run_aggregator("aggregator-1"))
        await asyncio.sleep(20)
        assert network.status(execution) is ExecutionStatus.COMPLETED
