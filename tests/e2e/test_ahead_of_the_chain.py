"""Speculative execution over real processes and a real chain, whose blocks the test mines by hand."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from typing import Any

import pytest
import pytest_asyncio
from support.nodes.local_network_driver import TWO_OPERATORS, WORKFLOWS, LocalNetworkDriver, start_serving

from hourglass.chain.block_time import MEDIAN_BLOCKS
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.contracts.registration import register
from hourglass.chain.encoding.decoding import decode_execution
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.monitoring.status_client import fetch_status
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, ExecutionId

pytestmark = [pytest.mark.network, pytest.mark.asyncio(loop_scope="module")]

BLOCK_S = 12
NEVER_S = 3_600
"""A mining interval that no test outlasts."""
SPECS = {name: f"{WORKFLOWS / 'in_a_row.py'}:{name}" for name in ("row", "mixed")}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def play() -> AsyncIterator[LocalNetworkDriver]:
    async with start_serving(*SPECS.values(), weights=TWO_OPERATORS, block_s=NEVER_S) as driver:
        yield driver


async def mine_next_block(play: LocalNetworkDriver) -> None:
    """Mine a block one slot after the head, and wait until the aggregator has read the block."""
    await play.network.anvil.increase_time(BLOCK_S)
    head = await play.chain.head()

    async def has_read_block() -> bool:
        status = await asyncio.to_thread(fetch_status, play.network.api_url)
        return status is not None and status["head"] == head.number

    await play.until("the aggregator to read the block", has_read_block)


async def mine_transaction[T](play: LocalNetworkDriver, sending: Coroutine[Any, Any, T]) -> T:
    """Send a transaction and mine it in the next block."""

    async def is_in_mempool() -> bool:
        senders = (await play.network.anvil.request("txpool_content"))["pending"]
        return str(play.admin.address).lower() in map(str.lower, senders)

    async with asyncio.TaskGroup() as tasks:
        sent = tasks.create_task(sending)
        await play.until("the transaction", is_in_mempool)
        await mine_next_block(play)
    return sent.result()


async def until_next_block_completes(play: LocalNetworkDriver, execution: ExecutionId) -> None:
    """Wait until the transactions in the mempool suffice to complete the execution."""
    machine = play.chain.machine
    data = machine.encode_call("getExecution", execution)
    call = {"to": str(play.chain.state_machine), "data": f"0x{data.hex()}"}

    async def would_complete() -> bool:
        returned = await play.network.anvil.request("eth_call", call, "pending")
        (view,) = machine.decode_result("getExecution", bytes.fromhex(returned[2:]))
        return decode_execution(view).status is ExecutionStatus.COMPLETED

    await play.until("every phase's result in the mempool", would_complete)


async def blocks_taken(play: LocalNetworkDriver, execution: ExecutionId) -> int:
    """From the start's block to that of the last phase."""
    head = await play.chain.head()
    events = await play.chain.execution_events(execution, BlockNumber(0), head.number)
    (start,) = (logged.block for logged in events if isinstance(logged.event, WorkflowExecutionStarted))
    return max(logged.block for logged in events if isinstance(logged.event, PhaseCompleted)) - start


@pytest.mark.parametrize("workflow", SPECS)
async def test_a_workflow_takes_one_block(workflow: str, play: LocalNetworkDriver) -> None:
    sender = TransactionSender(play.chain, play.admin)
    registered = await mine_transaction(play, register(sender, load_workflow(SPECS[workflow]).compile()))
    # The aggregator speculates only after it has measured the block time.
    for _ in range(MEDIAN_BLOCKS):
        await mine_next_block(play)
    receipt = await mine_transaction(
        play, sender.send(ExecuteWorkflow(registered.event.workflow_id, b"four"))
    )
    (execution,) = (
        logged.event.execution_id
        for logged in receipt.events
        if isinstance(logged.event, WorkflowExecutionStarted)
    )
    await until_next_block_completes(play, execution)
    await mine_next_block(play)
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert int.from_bytes((await play.phase(execution, 4)).result, "big") >= 8
    assert await blocks_taken(play, execution) == 1
