"""Measures the response times of the web console on an aggregator with a large history.

Only a few executions really run, to give the aggregator some operator responses to display. The rest of the history is
synthetic. The client shares a core with the server, so the times include the client's work. The benchmark also measures
the pages of the largest possible execution, with 1,024 operators.
"""

import asyncio
import gc
import logging
import secrets
import statistics
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import aiohttp

from aggregator.attempt.events import (
    AttestationReceived,
    ChainTimeAdvanced,
    Event,
    RefusalReceived,
    SessionOpened,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.node import AggregatorNode
from aggregator.session_driver import SessionDriver
from aggregator.sources.phases import PhaseSource
from hourglass.certificate.ecdsa import SIGNATURE_BYTES
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.cli.common.log_setup import set_up_logs
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import TIMEOUT_S, build_phase_definition
from hourglass.testing.network import memory_network
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted, WorkflowExecutionStarted
from hourglass.workflow.execution.history import History
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    ChainTime,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    StakeWeight,
    WorkflowId,
)
from hourglass.workflow.limits import MAX_PHASES
from messages.types import Attestation, Refusal

REAL_EXECUTIONS = 30
"""The number of executions that really run. It roughly equals the number for which an aggregator keeps operator
responses.
"""
WARM_UP = 3
"""Number of warm-up requests per page, during which templates are compiled and block timestamps are fetched."""
SYNC_TIMEOUT_S = 30.0
POLL_S = 0.01
STALL_PROBE_INTERVAL_S = 0.001
OPERATORS = 1_024

steps = Workflow("bench-console")
REFUSAL_EVERY = 10
"""The interval between the operators that refuse to sign: one operator in this many sends a refusal."""
PAYLOAD = b"payload"


@steps.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def first(ctx: Context) -> bytes:
    """Return the payload."""
    return ctx.payload


@steps.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def second(ctx: Context) -> int:
    """Return the payload's length."""
    return len(ctx.payload)


@steps.immediate(after=[first, second], operator_set=1, threshold="66.67%", timeout=600)
async def third(ctx: Context) -> str:
    """Combine the results of both earlier phases."""
    return f"{ctx.result(first).decode()}, {ctx.result(second)}"


async def measure(executions: int, visits: int) -> list[dict[str, Any]]:
    """Return one row per page, with the time from the request to the last byte of the response."""
    set_up_logs(logging.CRITICAL)
    async with memory_network(steps) as network:
        for number in range(REAL_EXECUTIONS):
            latest = await network.execute(b"%d" % number)
            await network.ended(latest)
        node = network.aggregator_nodes[0]
        assert isinstance(node.phases.source, PhaseSource)
        history = node.phases.source.history
        # Wait until the aggregator has seen every execution end. Otherwise the copies would add thousands of open
        # phases.
        async with asyncio.timeout(SYNC_TIMEOUT_S):
            while history.running or latest not in history.executions:
                await asyncio.sleep(POLL_S)
        _pad_history(history, latest, executions)
        pages = {
            "executions": "console/",
            "the last page": f"console/?page={executions // 50}",
            "a search": "console/?q=bench&state=completed",
            "a search for nothing": "console/?q=nothing+of+that+name",
            "one execution": f"console/executions/0x{latest.hex()}",
            "results over time": f"console/workflows/0x{network.workflow_id.hex()}",
            "operators": "console/operators",
        }
        base_url = f"http://127.0.0.1:{node.port}/"
        usual = await _time_pages(base_url, pages, visits, WARM_UP)
        largest = largest_execution_pages(add_largest_execution(node, OPERATORS))
        return usual + await _time_pages(base_url, largest, 1, 1)


def largest_execution_pages(execution: ExecutionId) -> dict[str, str]:
    """Return the console pages to measure for the largest execution. These pages grow with the number of operators and
    phases.
    """
    return {
        "the largest execution": f"console/executions/0x{execution.hex()}",
        "its data": f"executions/0x{execution.hex()}",
        "a thousand operators": "console/operators",
        "status": "status",
        "metrics": "metrics",
    }


def _pad_history(history: History, template: ExecutionId, count: int) -> None:
    events = tuple(history.events[template])
    for number in range(count - len(history.executions)):
        execution = ExecutionId(number.to_bytes(WORD_BYTES, "big"))
        for block, event in events:
            history.add(block, replace(event, execution_id=execution))


@contextmanager
def measure_loop_stalls() -> Iterator[list[float]]:
    """Record how long each event loop iteration blocks other tasks, in seconds of CPU time."""
    stops = [0.0]

    async def measure() -> None:
        while True:
            began = time.thread_time()
            await asyncio.sleep(STALL_PROBE_INTERVAL_S)
            stops.append(time.thread_time() - began)

    task = asyncio.create_task(measure())
    # A process-wide garbage collection would be blamed on the page being served. Production nodes rarely collect.
    gc.disable()
    try:
        yield stops
    finally:
        gc.enable()
        task.cancel()


async def _time_pages(
    base_url: str, pages: Mapping[str, str], visits: int, warm_up: int
) -> list[dict[str, Any]]:
    rows = []
    async with aiohttp.ClientSession() as session:
        for name, address in pages.items():
            durations_ms = []
            size = 0
            with measure_loop_stalls() as stops:
                for _ in range(warm_up + visits):
                    began = time.perf_counter()
                    async with session.get(base_url + address) as response:
                        response.raise_for_status()
                        size = len(await response.read())
                    durations_ms.append(1000 * (time.perf_counter() - began))
            ordered = sorted(durations_ms[warm_up:])
            rows.append(
                {
                    "page": name,
                    "first (ms)": round(durations_ms[0], 1),
                    "median (ms)": round(statistics.median(ordered), 1),
                    "max (ms)": round(ordered[-1], 1),
                    "longest stop (ms)": round(1000 * max(stops), 1),
                    "KiB": round(size / 1024, 1),
                }
            )
    return rows


def add_largest_execution(node: AggregatorNode, operators: int) -> ExecutionId:
    """Add an execution with 64 phases to an aggregator's state. Each phase depends on all earlier phases. Half of the
    phases are in progress.
    """
    source = node.phases.source
    me = node.edges.account.address
    head = node.head
    assert isinstance(source, PhaseSource)
    assert head is not None
    workflow = WorkflowId(secrets.token_bytes(WORD_BYTES))
    execution = ExecutionId(secrets.token_bytes(WORD_BYTES))
    definition = _build_definition()
    table = _build_operator_table(operators)
    source.definitions.put(workflow, definition)
    source.history.add(head.number, WorkflowExecutionStarted(execution, workflow, me, PAYLOAD))
    for number, defined in enumerate(definition.phases):
        attempt_key = execution, PhaseIndex(number), Attempt(1)
        ends = ChainTime(head.timestamp + TIMEOUT_S)
        inputs = InputsHash(bytes(WORD_BYTES))
        started = PhaseStarted(*attempt_key, table.operator_set, table.reference_timestamp, ends, inputs)
        source.history.add(head.number, started)
        source.history.add(head.number, PhaseCompleted(*attempt_key, Round(0), PAYLOAD, 9, 10, me))
        slot = source.slot(started)
        terms = AttemptContext(me, slot, started, head.timestamp, defined, PAYLOAD, (), None, table, (me,))
        driver = SessionDriver(PhaseSession(terms), node.edges, StepTimes())
        _feed_responses(driver, table)
        if number % 2:
            node.phases.drivers[slot] = driver
        else:
            driver.closed_at = asyncio.get_running_loop().time()
            node.phases.closed_sessions[slot] = driver
    return execution


def _build_definition() -> WorkflowDefinition:
    phases = (
        build_phase_definition(f"phase {number}", *range(number), metadata=b"")
        for number in range(MAX_PHASES)
    )
    return WorkflowDefinition("largest", tuple(phases))


def _build_operator_table(operators: int) -> EcdsaOperatorTable:
    addresses = [Address(secrets.token_bytes(ADDRESS_BYTES)) for _ in range(operators)]
    rows = tuple(EcdsaOperator(address, address, (StakeWeight(100),)) for address in addresses)
    operator_set = OperatorSetId(Address(secrets.token_bytes(ADDRESS_BYTES)), 1)
    return EcdsaOperatorTable(operator_set, ReferenceTimestamp(1), 0, rows, bytes(WORD_BYTES))


def _feed_responses(driver: SessionDriver, table: EcdsaOperatorTable) -> None:
    """Give the aggregator one response from every operator, either an attestation or a refusal."""
    terms = driver.session.terms
    reason = Reason.HANDLER_FAILED
    operator_set = terms.operator_set
    events = list[Event]((SessionOpened(), ChainTimeAdvanced(terms.started_at)))
    for number, operator in enumerate(table.operators):
        address = operator.address
        if number % REFUSAL_EVERY:
            signed = terms.inputs_hash, table.reference_timestamp, PAYLOAD, bytes(SIGNATURE_BYTES)
            attestation = Attestation(terms.slot.in_round(Round(0)), operator_set, address, *signed)
            events.append(AttestationReceived(attestation))
        else:
            refusal = Refusal(terms.slot, operator_set, address, reason.code, "No price.")
            events.append(RefusalReceived(refusal))
            driver.diagnostics.record(address, reason, "No price.")
    driver._receive(events, asyncio.get_running_loop().time())
