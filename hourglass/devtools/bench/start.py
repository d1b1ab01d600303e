"""Measures an aggregator's startup time on a long chain, compared with reading all past events first.

The production aggregator runs on virtual time, so every RPC request takes exactly `LATENCY_S`.
"""

import logging
from contextlib import aclosing
from functools import partial
from typing import Any

from hourglass.bls.signatures import default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.operator_table import Operator
from hourglass.chain.calls import Account, ExecuteWorkflow
from hourglass.chain.contracts.registration import register
from hourglass.chain.events.watcher import HeadAdvanced, watch
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.log_setup import set_up_logs
from hourglass.devtools.bench.long_chain import CountingChain, LongLedger, run_aggregator_on_chain
from hourglass.testing.chain_under_test import FIRST, KEYS, MAIN_SET_ID, ONE_PHASE, OPERATORS, THIRD_PARTY
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, ChainId, StakeWeight

ADMIN = Account(address_of(b"\x11" * 32), b"\x11" * 32)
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
    set_up_logs(logging.ERROR)
    return [run_simulated(partial(_build_result_row, blocks, limit), 0) for limit in BLOCK_RANGE_LIMITS]


async def _build_result_row(blocks: int, limit: int) -> dict[str, Any]:
    ledger = _create_ledger()
    creator = TransactionSender(MemoryChain(ledger), ADMIN, timeout_s=10)
    workflow = (await register(creator, ONE_PHASE, ())).event.workflow_id
    part = min(blocks, limit * MAX_SCANNED_RANGES)
    ledger.skip_empty_blocks(part)
    endpoint = CountingChain(ledger, max_block_range=limit, latency_s=LATENCY_S)
    all_s, all_requests = await _scan_all_events(endpoint)
    ledger.skip_empty_blocks(blocks - part + 1)
    endpoint.request_counts.clear()
    began = loop_time()
    async with run_aggregator_on_chain(endpoint, THIRD_PARTY) as aggregator:
        started = (await creator.send(ExecuteWorkflow(workflow, b"payload"))).events[0].event
        assert isinstance(started, WorkflowExecutionStarted)
        await aggregator.wait_for_request(started.execution_id, FIRST)
        start_s, requests = loop_time() - began, endpoint.request_counts.total()
    all_s, all_requests = all_s * blocks / part, all_requests * blocks // part
    return {
        "blocks a request": limit,
        "requests": requests,
        "seconds": round(start_s, 1),
        "requests, reading all": all_requests,
        "seconds, reading all": round(all_s),
        "ratio": round(all_s / start_s),
    }


def _create_ledger() -> LongLedger:
    """Return a chain with a state machine and one operator table."""
    settings = StateMachineSettings(ChainId(31_337), Address(b"\xaa" * 20), MAIN_SET_ID.avs, ADMIN.address)
    ledger = LongLedger(settings, (THIRD_PARTY.address,))
    key = KEYS[0].public_key(default_backend())
    ledger.publish_table(MAIN_SET_ID, [Operator(OPERATORS[0], key.g1, key.g2, (StakeWeight(1),))])
    return ledger


async def _scan_all_events(chain: CountingChain) -> tuple[float, int]:
    """Read all past events, as the aggregator of version 0.5.0 does. Return the seconds and requests needed."""
    began = loop_time()
    async with aclosing(watch(chain, await chain.start_block(), 1.0)) as events:
        async for event in events:
            if isinstance(event, HeadAdvanced):
                break
    return loop_time() - began, chain.request_counts.total()
