"""Measures an aggregator's startup time on a long chain, compared with reading all past events first.

The production aggregator runs on virtual time, so every RPC request takes exactly `LATENCY_S`.
"""

from contextlib import aclosing
from functools import partial
from typing import Any

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.events.watcher import HeadAdvanced, watch
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.bench.long_chain import CountingChain, LongLedger, run_aggregator_on_chain
from hourglass.devtools.bench.memory import machine_settings, set_up_ledger
from hourglass.localnet.node_files import new_account
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.virtual_time import run_simulated

LATENCY_S = 0.05
BLOCK_RANGE_LIMITS = (10_000, 10)
"""The maximum block ranges of a log query that the benchmark simulates. One is typical of RPC providers, and the
smaller one is typical of free plans.
"""
MAX_SCANNED_RANGES = 1_600
"""The maximum number of log queries for measuring a scan of the whole chain. If the scan needs more queries, its
duration is extrapolated.
"""


def measure(blocks: int) -> list[dict[str, Any]]:
    """Return one row per block range limit."""
    return [run_simulated(partial(_build_result_row, blocks, limit), 0) for limit in BLOCK_RANGE_LIMITS]


async def _build_result_row(blocks: int, limit: int) -> dict[str, Any]:
    admin = new_account()
    ledger = LongLedger(machine_settings(admin), (THIRD_PARTY.address,))
    creator = TransactionSender(MemoryChain(ledger), admin, timeout_s=10)
    workflow, _ = set_up_ledger(ledger, admin, ONE_PHASE, operators=1)
    part = min(blocks, limit * MAX_SCANNED_RANGES)
    ledger.skip_empty_blocks(part)
    endpoint = CountingChain(ledger, max_block_range=limit, latency_s=LATENCY_S)
    all_s, all_requests = await _scan_all_events(endpoint)
    ledger.skip_empty_blocks(blocks - part + 1)
    endpoint.request_counts.clear()
    began = loop_time()
    async with run_aggregator_on_chain(endpoint, THIRD_PARTY) as aggregator:
        (execution,) = (await creator.send(ExecuteWorkflow(workflow, b"payload"))).started_executions
        await aggregator.wait_for_request(execution, FIRST)
        start_s = loop_time() - began
        requests = endpoint.request_counts.total()
    all_s = all_s * blocks / part
    all_requests = all_requests * blocks // part
    return {
        "blocks a request": limit,
        "requests": requests,
        "seconds": round(start_s, 1),
        "requests, reading all": all_requests,
        "seconds, reading all": round(all_s),
        "ratio": round(all_s / start_s),
    }


async def _scan_all_events(chain: CountingChain) -> tuple[float, int]:
    """Read all past events, as the aggregator of version 0.5.0 does. Return the seconds and requests needed."""
    began = loop_time()
    async with aclosing(watch(chain, await chain.start_block(), 1.0)) as events:
        async for event in events:
            if isinstance(event, HeadAdvanced):
                break
    return loop_time() - began, chain.request_counts.total()
