"""Measures the memory of an aggregator and an agent during one long stream, on virtual time like `memory.py`."""

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.cli.common.log_setup import set_up_logs
from hourglass.cli.common.progress import update_progress
from hourglass.devtools.bench.memory import Nodes, start_nodes, ticker_workflow
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import PHASES
from messages.types import TickCertificate
from messages.wire import decode

STREAM_BLOCK_S = 12


@dataclass(frozen=True, slots=True)
class StreamMemory:
    """The nodes' memory usage after a number of ticks."""

    ticks: int
    values: int
    """Number of ticks that were certified."""
    agent_mib: float
    aggregator_mib: float


def measure_stream(counts: Sequence[int]) -> list[StreamMemory]:
    """Return one measurement per tick count, in ascending order."""
    set_up_logs(logging.ERROR)
    return run_simulated(lambda: _sample_stream(counts), 0)


async def _sample_stream(counts: Sequence[int]) -> list[StreamMemory]:
    samples = []
    elapsed_s = 0
    async with start_nodes(ticker_workflow(step=1)) as nodes:
        nodes.ledger.send(ExecuteWorkflow(nodes.workflow, b""), nodes.admin)
        for count in counts:
            # The execution starts with the first block.
            while elapsed_s < count + STREAM_BLOCK_S:
                await asyncio.sleep(STREAM_BLOCK_S)
                nodes.ledger.mine(STREAM_BLOCK_S)
                nodes.prune()
                elapsed_s += STREAM_BLOCK_S
                update_progress(elapsed_s, counts[-1])
            sizes = nodes.memory_usage_mib()
            samples.append(StreamMemory(*_latest_certified_tick(nodes), sizes["agent"], sizes["aggregator"]))
    return samples


def _latest_certified_tick(nodes: Nodes) -> tuple[int, int]:
    """Return the latest certified tick and the number of values so far, or zeros if no tick is certified yet."""
    for stored in reversed(nodes.hub.streams[PHASES.name].messages):
        if isinstance(message := decode(stored.data), TickCertificate):
            return message.certified.tick, StreamValue.decode(message.certified.value).count
    return 0, 0
