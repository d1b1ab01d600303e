"""Measures the latency of phases on a local network, from `PhaseStarted` to the mined or the delivered result."""

import asyncio
import statistics
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp
from aiohttp import web

from hourglass.chain.client import EvmChain
from hourglass.chain.events.past_events import AllEvents
from hourglass.chain.port import Block
from hourglass.cli.common.aggregator_reports import fetch_phase_reports
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.figures import cpu_ms, spread
from hourglass.devtools.bench.gas import FIRST_PHASE, create_bare_consumer
from hourglass.devtools.bench.network import start_bench_network, wait_for_execution_end
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call, require_deliveries
from hourglass.extensions.delivery.contracts.port import Delivered
from hourglass.localnet.local_network import LocalNetwork
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.runtime.local_server import serve_locally
from hourglass.workflow.definition import Consumer
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import BlockNumber, ExecutionId

WORKFLOW = """\
from hourglass import Context, Workflow

echo = Workflow("bench-echo")


@echo.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def repeat(ctx: Context) -> bytes:
    return ctx.payload
"""
WARM_UP = 3
"""Number of warm-up executions, during which nodes load operator tables, parse keys and open connections."""
TIMEOUT_S = 60.0
STEPS = ("opened", "asked", "first attestation", "quorum", "certified", "submitted", "mined")


async def measure(operators: int, runs: int) -> list[dict[str, Any]]:
    """Return one table row per step of a phase. Each row shows the milliseconds since `PhaseStarted` and the step's
    share of the total time.
    """
    async with start_bench_network({"echo": WORKFLOW}, operators) as (_, payer):
        journeys = []
        for number in range(runs + WARM_UP):
            execution = await start_execution(payer, "bench-echo", b"%d" % number)
            journeys.append(await fetch_step_times(payer.network, execution))
    reached = {step: [1000 * timeline[step] for timeline in journeys[WARM_UP:]] for step in STEPS}
    whole = statistics.median(reached["mined"]) or 1.0
    rows = []
    before = 0.0
    for step in STEPS:
        median = statistics.median(reached[step])
        name = "calldata ready" if step == "submitted" else step
        share = f"{100 * (median - before) / whole:.0f} %"
        low, middle, high = spread(reached[step]).values()
        rows.append({"step": name, "min (ms)": low, "median (ms)": middle, "max (ms)": high, "share": share})
        before = median
    return rows


async def fetch_step_times(config: NetworkConfig, execution: ExecutionId) -> dict[str, float]:
    """Wait for the mined result. Return the seconds from `PhaseStarted` to each step. Raises TimeoutError."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            for phase in await asyncio.to_thread(fetch_phase_reports, config, execution):
                reached: dict[str, float] = phase["journey"]
                if "mined" in reached:
                    return reached
            await asyncio.sleep(0.1)


SCRAPE_INTERVAL_S = 15.0
"""A typical scrape interval. Prometheus defaults to one minute."""


@dataclass(slots=True)
class _MeasuredNetwork:
    """One of the two compared networks, with its measured latencies."""

    network: LocalNetwork
    payer: Payer
    latencies_ms: list[float] = field(default_factory=list)

    async def run(self, payload: bytes) -> None:
        """Run one execution and record its latency from `PhaseStarted` to the mined result."""
        execution = await start_execution(self.payer, "bench-echo", payload)
        self.latencies_ms.append(1_000 * (await fetch_step_times(self.payer.network, execution))["mined"])

    def cpu_ms(self) -> float:
        """Return the nodes' total CPU time so far, excluding the handler processes, which run the AVS's own code."""
        nodes = (*self.network.agents, *self.network.aggregators)
        return sum(cpu_ms(node.process.pid) for node in nodes)


async def measure_overhead(operators: int, runs: int) -> list[dict[str, Any]]:
    """Return rows for a phase's latency and CPU time on two networks, of which only one has metrics and tracing.

    The networks run the same executions alternately, so background load affects both equally.
    """
    async with (
        _run_mock_collector() as collector,
        start_bench_network({"echo": WORKFLOW}, operators) as unwatched,
        start_bench_network({"echo": WORKFLOW}, operators, _serve_metrics, collector=collector) as watched,
    ):
        sides = [_MeasuredNetwork(*unwatched), _MeasuredNetwork(*watched)]
        scraping = asyncio.create_task(_scrape_metrics(sides[1].network))
        try:
            await _run_interleaved(sides, WARM_UP)
            before = [side.cpu_ms() for side in sides]
            for side in sides:
                side.latencies_ms.clear()
            await _run_interleaved(sides, runs)
        finally:
            scraping.cancel()
        used = [(side.cpu_ms() - start) / runs for side, start in zip(sides, before, strict=True)]
    latencies = [statistics.median(side.latencies_ms) for side in sides]
    return [
        _build_result_row("from PhaseStarted to mined, median", latencies),
        _build_result_row("CPU time of all nodes, a phase", used),
    ]


def _build_result_row(label: str, measured: Sequence[float]) -> dict[str, Any]:
    unwatched, watched = measured
    return {
        "measured": label,
        "unwatched (ms)": round(unwatched, 1),
        "watched (ms)": round(watched, 1),
        "ratio": round(watched / unwatched, 3),
    }


async def _run_interleaved(sides: Sequence[_MeasuredNetwork], rounds: int) -> None:
    """Run executions on both networks, alternating which network goes first."""
    for number in range(rounds):
        for side in sides if number % 2 else reversed(sides):
            await side.run(b"%d" % number)


async def _serve_metrics(network: LocalNetwork) -> None:
    """Enable the agents' metrics API. Aggregators always serve metrics."""
    for node in network.agents:
        with (network.folder / node.name / "config.yaml").open("a", encoding="utf-8") as settings:
            settings.write("api: {port: 0}\n")


async def _scrape_metrics(network: LocalNetwork) -> None:
    async with aiohttp.ClientSession() as session:
        while True:
            for node in (*network.agents, *network.aggregators):
                async with session.get(f"http://127.0.0.1:{node.process.ready_text}/metrics") as response:
                    response.raise_for_status()
                    await response.read()
            await asyncio.sleep(SCRAPE_INTERVAL_S)


@asynccontextmanager
async def _run_mock_collector() -> AsyncIterator[str]:
    """Run a mock trace collector that discards everything it receives. Yield its URL."""

    async def accept(request: web.Request) -> web.Response:
        await request.read()
        return web.Response()

    application = web.Application()
    application.router.add_post("/v1/traces", accept)
    async with serve_locally(application) as url:
        yield url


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
    """Return each workflow's blocks and gas on a chain with slow blocks. Its first execution is not counted.

    Two workflows run alternately on one local network. The first allows speculative execution. The second is identical,
    except that its handlers read `ctx.deadline`. This prevents speculation, so each phase must wait for its start on
    chain.
    """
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
