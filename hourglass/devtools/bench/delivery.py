"""Measures the delay from the block that certifies a result to the block that delivers it, on a local network."""

import asyncio
from typing import Any

from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.port import Block
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.figures import spread
from hourglass.devtools.bench.gas import FIRST_PHASE, create_bare_consumer
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.phase import WORKFLOW
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call, require_deliveries
from hourglass.extensions.delivery.contracts.port import Delivered
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import ExecutionId

DELIVERY_WARM_UP = 2
POLL_INTERVAL_S = 0.01
"""Interval between polls for a new block, which limits the precision of the measurement."""
DELIVERY_TIMEOUT_S = 120.0


async def measure_delivery(block_times_s: list[int], runs: int) -> list[dict[str, Any]]:
    """Return two rows per block time: the delay in seconds and in blocks. Block time 0 means automining."""
    async with start_bench_network({"echo": WORKFLOW}) as (network, payer):
        deliveries = await require_deliveries(payer.chain, payer.network.chain)
        workflow = await require_latest_workflow(payer.chain, payer.address, "bench-echo")
        bare = Consumer(await create_bare_consumer(network.anvil))
        await payer.sender.send(
            build_set_consumer_call(deliveries.address, workflow.workflow_id, FIRST_PHASE, bare)
        )
        rows = []
        for block_s in block_times_s:
            if block_s:
                await network.anvil.set_interval_mining(block_s)
            delays = []
            for number in range(DELIVERY_WARM_UP + runs):
                execution = await start_execution(payer, "bench-echo", b"%d" % number)
                delays.append(await _measure_delivery_delay(deliveries, execution))
            rows += _build_delivery_rows(block_s, delays[DELIVERY_WARM_UP:])
        return rows


async def _measure_delivery_delay(deliveries: EvmDeliveries, execution: ExecutionId) -> tuple[float, int]:
    """Return the seconds and blocks from certification to delivery. Raises TimeoutError."""
    clock = asyncio.get_running_loop().time
    certified = None
    async with asyncio.timeout(DELIVERY_TIMEOUT_S):
        event_source = AllEvents(deliveries.chain, (deliveries,))
        seen: Block = await event_source.head()
        first = seen.number
        while True:
            now = clock()
            for logged in await event_source.events(first, seen.number):
                match logged.event:
                    case PhaseCompleted(execution_id=execution_id) if (
                        execution_id == execution and certified is None
                    ):
                        certified = now, logged.block
                    case Delivered(execution_id=execution_id) if (
                        execution_id == execution and certified is not None
                    ):
                        return now - certified[0], logged.block - certified[1]
            before = seen
            while seen.number == before.number:
                await asyncio.sleep(POLL_INTERVAL_S)
                seen = await event_source.head()


def _build_delivery_rows(block_s: int, delays: list[tuple[float, int]]) -> list[dict[str, Any]]:
    blocks = f"a block every {block_s} s" if block_s else "a block for each transaction"
    return [
        {"blocks": blocks, "from certificate to effect": unit} | spread(values, 2)
        for unit, values in zip(("seconds", "blocks"), zip(*delays, strict=True), strict=True)
    ]
