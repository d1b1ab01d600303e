"""A month of a service is tested in seconds, by the rules of the contract."""

import asyncio
from datetime import UTC, datetime, timedelta

from support.waiting import on_virtual_time

from hourglass import Context, Workflow
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import ExecutionStatus


def service(release: asyncio.Event | None = None) -> Workflow:
    workflow = Workflow("service")

    async def work(ctx: Context) -> bytes:
        if release is not None:
            await release.wait()
        return ctx.payload

    workflow.immediate(operator_set=1, timeout=600, threshold="66.67%")(work)
    return workflow


@on_virtual_time
async def test_the_clock_moves_through_what_a_schedule_has_due() -> None:
    workflow = service()
    daily, times = workflow.every("0 8 * * 1-5", payload=b"ETH/USD"), []
    async with memory_network(workflow) as network:
        async for execution in network.run_schedule(daily, timedelta(days=14)):
            view = await network.ended(execution)
            assert (view.status, view.payload) == (ExecutionStatus.COMPLETED, b"ETH/USD")
            times.append(datetime.fromtimestamp(view.started_at, UTC))
    assert len(times) == 10
    assert {(at.hour, at.minute) for at in times} == {(8, 0)}
    assert {at.isoweekday() for at in times} == {1, 2, 3, 4, 5}


@on_virtual_time
async def test_an_occurrence_is_skipped_while_the_execution_before_runs() -> None:
    release = asyncio.Event()
    workflow = service(release)
    often = workflow.every("1m")
    async with memory_network(workflow) as network:
        (begun,) = [run async for run in network.run_schedule(often, timedelta(minutes=5))]
        release.set()
        assert (await network.ended(begun)).status is ExecutionStatus.COMPLETED
