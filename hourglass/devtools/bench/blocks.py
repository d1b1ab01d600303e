"""Measures how many blocks and how much gas a multi-phase workflow takes on a chain with slow blocks.

Two workflows run alternately on one local network. The first allows speculative execution. The second is identical,
except that its handlers read `ctx.deadline`. This prevents speculation, so each phase must wait for its start on chain.
"""

import asyncio
import statistics
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.network import start_bench_network, wait_for_execution_end
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import BlockNumber, ExecutionId

SPECULATIVE_WORKFLOW = "together"
SEQUENTIAL_WORKFLOW = "apart"
ROW_LABELS = {SPECULATIVE_WORKFLOW: "nothing but results", SEQUENTIAL_WORKFLOW: "the deadline, too"}
FIRST_PHASE_TEMPLATE = """\
from hourglass import Context, Workflow

{name} = Workflow("{name}")


@{name}.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def phase_0(ctx: Context) -> int:
    return len(ctx.payload)
"""
NEXT_PHASE_TEMPLATE = """

@{name}.immediate(after=[phase_{before}], operator_set=1, threshold="66.67%", timeout=600)
async def phase_{number}(ctx: Context) -> int:
    {reads}return ctx.result(phase_{before}) + 1
"""
WARM_UP_BLOCKS = 4
"""Number of blocks to wait so that aggregators can estimate the block time before the measurement begins."""


async def measure_blocks(block_s: int, phases: int, runs: int) -> list[dict[str, Any]]:
    """Return each workflow's blocks and gas on a chain with slow blocks. Its first execution is not counted."""
    code = {name: _workflow_source(name, phases) for name in ROW_LABELS}
    samples_by_workflow: dict[str, list[tuple[int, int]]] = {name: [] for name in ROW_LABELS}
    async with start_bench_network(code, block_s=block_s) as (_, payer):
        await asyncio.sleep(WARM_UP_BLOCKS * block_s)
        for number in range(1 + runs):
            for name, samples in samples_by_workflow.items():
                execution = await start_execution(payer, name, b"%d" % number)
                samples.append(await _measure_blocks_and_gas(payer.chain, execution))
    rows = []
    for name, samples in samples_by_workflow.items():
        blocks, gas = (round(statistics.median(column)) for column in zip(*samples[1:], strict=True))
        rows.append(
            {"code reads": ROW_LABELS[name], "blocks from the start to the last phase": blocks, "gas": gas}
        )
    return rows


def _workflow_source(name: str, phases: int) -> str:
    reads = "assert ctx.deadline\n    " if name == SEQUENTIAL_WORKFLOW else ""
    following = (
        NEXT_PHASE_TEMPLATE.format(name=name, before=number - 1, number=number, reads=reads)
        for number in range(1, phases)
    )
    return FIRST_PHASE_TEMPLATE.format(name=name) + "".join(following)


async def _measure_blocks_and_gas(chain: EvmChain, execution: ExecutionId) -> tuple[int, int]:
    """Wait for the execution to end. Return the blocks it took and the total gas of its result submissions."""
    await wait_for_execution_end(chain, execution, 0.5)
    head = await chain.head()
    events = await chain.execution_events(execution, BlockNumber(0), head.number)
    (start,) = (logged.block for logged in events if isinstance(logged.event, WorkflowExecutionStarted))
    completed = [logged for logged in events if isinstance(logged.event, PhaseCompleted)]
    receipts = [await chain.receipt(tx_hash) for tx_hash in {logged.tx_hash for logged in completed}]
    return completed[-1].block - start, sum(receipt.gas_used for receipt in receipts if receipt is not None)
