"""Workflows on blocks that take their time, over real processes and a real chain."""

from pathlib import Path

import pytest
from local_network_driver import LocalNetworkDriver, Start

from hourglass.workflow.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, ExecutionId

pytestmark = pytest.mark.slow

BLOCK_S = 4


async def until_pace_is_known(play: LocalNetworkDriver) -> None:
    """The chain was set up with a block for each transaction: aggregators judge its pace by the latest ones."""
    first = (await play.chain.head()).number

    async def has_gone_on() -> bool:
        return (await play.chain.head()).number >= first + 3

    await play.until("blocks at an even pace", has_gone_on)


async def blocks_taken(play: LocalNetworkDriver, execution: ExecutionId) -> int:
    """From the start's block to that of the last phase."""
    head = await play.chain.head()
    events = await play.chain.execution_events(execution, BlockNumber(0), head.number)
    (start,) = (one.block for one in events if isinstance(one.event, WorkflowExecutionStarted))
    return max(one.block for one in events if isinstance(one.event, PhaseCompleted)) - start


@pytest.mark.parametrize("workflow", ["row", "mixed"])
async def test_a_workflow_takes_one_block(workflow: str, start: Start, workflows: Path) -> None:
    spec = f"{workflows / 'in_a_row.py'}:{workflow}"
    play = await start(spec, block_s=BLOCK_S)
    await until_pace_is_known(play)
    execution = await play.execute(spec, b"four")
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert int.from_bytes((await play.phase(execution, 4)).result, "big") >= 8
    assert await blocks_taken(play, execution) == 1
