"""Measures the latency of each step of a phase on a local network, from `PhaseStarted` to the mined result."""

import asyncio
import statistics
from typing import Any

from hourglass.cli.common.aggregator_reports import fetch_phase_reports
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.figures import spread
from hourglass.devtools.bench.network import start_bench_network
from hourglass.operations.network_config import NetworkConfig
from hourglass.workflow.identifiers import ExecutionId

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
