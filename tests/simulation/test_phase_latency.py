"""The time that phases take on a healthy network and after an outage of the bus, on virtual time."""

import asyncio

import pytest
from e2e.workflows.in_a_row import mixed, row
from simulation.timed_network import timed_network
from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow
from hourglass.avs.membership.joined_settings import RECOMMENDED_CONFIRMATIONS
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.testing.network import WEIGHTS
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber
from messages.subjects import RESPONSES


def echo(timeout_s: int) -> Workflow:
    workflow = Workflow("echo")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=timeout_s)
    async def answer(ctx: Context) -> bytes:
        return ctx.payload

    return workflow


@pytest.mark.parametrize("workflow", [row, mixed], ids=["row", "mixed"])
@on_virtual_time
async def test_five_dependent_phases_complete_in_one_block_of_4_s(workflow: Workflow) -> None:
    async with timed_network(workflow, WEIGHTS, block_s=4) as network:
        await asyncio.sleep(3 * 4)
        execution = await network.execute(b"four")
        await eventually(lambda: network.status(execution) is ExecutionStatus.COMPLETED, "the last result")
        events = await network.chain.execution_events(execution, BlockNumber(0), network.ledger.head.number)
    (start,) = (logged.block for logged in events if isinstance(logged.event, WorkflowExecutionStarted))
    assert {logged.block - start for logged in events if isinstance(logged.event, PhaseCompleted)} == {
        RECOMMENDED_CONFIRMATIONS + 1
    }


@on_virtual_time
async def test_a_new_networks_first_phase_meets_a_deadline_of_4_s() -> None:
    async with timed_network(echo(timeout_s=4), WEIGHTS) as network:
        execution = await network.execute(b"work")
        await eventually(
            lambda: network.status(execution) is not ExecutionStatus.RUNNING, "the execution's end"
        )
    assert network.status(execution) is ExecutionStatus.COMPLETED


@pytest.mark.parametrize("loses_responses", [False, True], ids=["responses kept", "responses lost"])
@on_virtual_time
async def test_the_backlog_of_a_bus_outage_meets_deadlines_of_120_s(loses_responses: bool) -> None:
    """Executions keep starting while the bus is down for 30 s, and while its servers take 30 s to recover."""
    async with timed_network(echo(timeout_s=120), (1, 1), aggregators=2) as network:
        ledger = network.ledger

        async def keep_executing(seconds: int) -> None:
            for _ in range(seconds):
                ledger.send(ExecuteWorkflow(network.latest.workflow_id, b"beat"), network.sender.account)
                await asyncio.sleep(1)

        def statuses() -> list[ExecutionStatus]:
            return [execution.status for execution in ledger.latest_block.state.executions.values()]

        await keep_executing(3)
        network.hub.up = False
        await keep_executing(60)
        assert statuses().count(ExecutionStatus.RUNNING) >= 60
        if loses_responses:
            network.hub.delete_stream(RESPONSES.name)
        network.hub.up = True
        await keep_executing(3)
        await eventually(
            lambda: ExecutionStatus.RUNNING not in statuses(), "the backlog's end", timeout_s=300
        )
    assert statuses() == [ExecutionStatus.COMPLETED] * 66
