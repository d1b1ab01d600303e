"""Measures the overhead of monitoring by comparing two local networks. Only one of them has metrics and tracing
enabled.

The networks run the same executions alternately, so background load affects both equally.
"""

import asyncio
import statistics
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp
from aiohttp import web

from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.figures import cpu_ms
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.phase import WARM_UP, WORKFLOW, fetch_step_times
from hourglass.localnet.local_network import LocalNetwork
from hourglass.operations.payer import Payer
from hourglass.runtime.local_server import serve_locally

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
    """Return rows for a phase's latency and CPU time on two networks, of which only one has metrics and tracing."""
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
