"""What nodes tell a collector of an execution: a whole network in one process, each node by itself."""

import asyncio
import subprocess
import sys

import pytest
from simulation.virtual_http import on_virtual_time_with_http
from structlog.testing import capture_logs
from support.closed_port import CLOSED_URL
from support.servers.trace_collector import collecting
from support.waiting import eventually

from hourglass import Context, Workflow, median, price_above
from hourglass.monitoring import otlp
from hourglass.reasons import Reason
from hourglass.testing.network import MemoryNetwork, memory_network
from messages.subjects import RESPONSES

PRICE = Workflow("price")
PAYLOAD = b"for the operators' eyes alone"
RESULT = 4_711_471_147


@PRICE.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=median)
async def agree(ctx: Context) -> int:
    return RESULT


@PRICE.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
async def write(ctx: Context) -> str:
    return f"{ctx.payload.decode()}: {ctx.result(agree)}"


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody waits for a batch."""
    monkeypatch.setattr(otlp, "EXPORT_INTERVAL_S", 0.01)


async def ran(network: MemoryNetwork) -> str:
    """One execution; its id's digits."""
    execution = await network.execute(PAYLOAD)
    assert str(RESULT) in await network.result(execution, write)
    return execution.hex()


@on_virtual_time_with_http
async def test_an_execution_is_one_trace_from_its_events_to_its_receipts() -> None:
    async with collecting() as collector:
        async with memory_network(PRICE, aggregators=2, collector=collector.url) as network:
            execution = await ran(network)
            for phase in range(2):
                await collector.until(f"phase {phase}")
            operators = {str(operator) for operator in network.operators}
        assert {span.trace_id for span in collector.spans} == {execution[:32]}
        assert collector.orphans() == []
        assert {span.name for span in collector.spans if not span.parent_id} == {"phase 0", "phase 1"}
        for step, phases in {"handler": {0, 1}, "reduce": {0}, "sign": {0, 1}}.items():
            told = {
                (span.attributes["hourglass.operator"], span.attributes["hourglass.phase"])
                for span in collector.named(step)
            }
            assert told == {(who, phase) for who in operators for phase in phases}, step
        sent = collector.named("send SubmitPhaseResult")
        assert {
            span.attributes["hourglass.phase"] for span in sent if "hourglass.transaction" in span.attributes
        } == {0, 1}


@on_virtual_time_with_http
async def test_a_response_that_arrives_after_the_phase_has_closed_is_in_the_trace() -> None:
    workflow, closed = Workflow("late"), asyncio.Event()

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def only(ctx: Context) -> str:
        if ctx.operator == network.operators[1]:
            await closed.wait()
        return "done"

    async with collecting() as collector:
        async with memory_network(workflow, weights=(9, 1), collector=collector.url) as network:
            await network.result(await network.execute(), only)
            await collector.until("phase 0")
            closed.set()
            await eventually(lambda: len(collector.named("hear Attestation")) >= 2)
        heard = [span.attributes["hourglass.operator"] for span in collector.named("hear Attestation")]
        assert heard == [str(operator) for operator in network.operators]
        assert collector.orphans() == []


@on_virtual_time_with_http
async def test_traces_contain_neither_payload_nor_result() -> None:
    async with collecting() as collector:
        async with memory_network(PRICE, collector=collector.url) as network:
            await ran(network)
            await collector.until("phase 1")
        for secret in (PAYLOAD, PAYLOAD.hex().encode(), str(RESULT).encode(), f"{RESULT:x}".encode()):
            assert not any(secret in body for body in collector.bodies)


@on_virtual_time_with_http
async def test_condition_wait_is_traced_once_despite_repeated_polls() -> None:
    workflow = Workflow("watched")

    async def see(ctx: Context) -> int:
        return 4_999

    @workflow.conditional(operator_set=1, threshold="66.67%", timeout=300, when=price_above(5_000), watch=see)
    async def act(ctx: Context) -> str:
        return "acted"

    async with collecting() as collector:
        async with memory_network(workflow, weights=(1,), collector=collector.url) as network:
            execution = await network.execute()
            await eventually(lambda: RESPONSES.name in network.hub.streams)
            await eventually(lambda: len(network.hub.streams[RESPONSES.name].messages) >= 5)
            assert network.refusals(execution) == ["condition_unmet"]
        (waiting,) = collector.named("condition")
        assert waiting.attributes["hourglass.reason"] == "condition_unmet"
        assert not waiting.failed, "it is nobody's fault"


async def test_collector_outage_blocks_no_execution_and_each_node_warns_once() -> None:
    with capture_logs() as logs:

        def warnings() -> list[str]:
            return [
                entry["detail"] for entry in logs if entry.get("reason") == Reason.COLLECTOR_UNREACHABLE.code
            ]

        async with memory_network(PRICE, weights=(1, 1, 1), collector=CLOSED_URL) as network:
            await ran(network)
            await eventually(lambda: len(warnings()) >= 4)
            await ran(network)
        assert len(warnings()) == 4
        assert all(f"{CLOSED_URL}/v1/traces" in line and "refused" in line for line in warnings())


@pytest.mark.processes
def test_nodes_without_tracing_do_not_import_opentelemetry() -> None:
    code = "import sys, agent.node, aggregator.node; print(*(name for name in sys.modules if 'opentelemetry' in name))"
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert run.stdout.strip() == ""
