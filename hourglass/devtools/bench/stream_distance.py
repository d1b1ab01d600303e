"""Measures a stream whose nodes are far apart: latency, RPC requests, outages and restarts. Uses virtual time."""

import asyncio
import statistics
from dataclasses import replace
from typing import Any

from hourglass.chain.quorum_limits import DAY_S
from hourglass.devtools.bench.distant_network import Distances, DistantNetwork, run_distant_network
from hourglass.testing.virtual_time import run_simulated

SETTLE_S = 3
"""Time for the aggregator to notice that an operator is absent."""
COUNTING_S = 240
"""Time over which requests are counted. It spans many refreshes of the stream's state."""
OUTAGE_S = 70
AGE_DAYS = 6
LOG_RANGE = 10
DOWN_S = 5
RESTART_TIMEOUT_S = 600
SLOW_SOURCE_S = 0.9


def measure_stream(
    agents_s: tuple[float, float], operators: int, absent: int, seconds: int
) -> list[dict[str, Any]]:
    """Return rows for latency, without and with `absent` stopped agents, and for RPC requests, outages and restarts."""
    rows = run_simulated(lambda: _measure(Distances(agents_s), operators, absent, seconds), 0)
    return [{"": label, "result": result} for label, result in rows]


async def _measure(distances: Distances, operators: int, absent: int, seconds: int) -> list[tuple[str, str]]:
    async with run_distant_network(distances, operators) as network:
        rows = [("due time to proof", _describe(await network.measure(seconds), seconds))]
        if absent:
            await stop_nearest_agents(network, absent)
            rows.append((f"the same, {absent} absent", _describe(await network.measure(seconds), seconds)))
        requests = await count_daily_requests(network, COUNTING_S)
        rows.append(("RPC requests that the stream adds to an agent", f"{requests:,} a day"))
        rows.append(("values continue with every endpoint down", f"{await survive_outage(network)} s"))
    async with run_distant_network(replace(distances, source_s=SLOW_SOURCE_S), operators) as network:
        signed, values = await count_values(network, seconds)
        label = f"signed count, with a handler that takes {SLOW_SOURCE_S} s"
        rows.append((label, f"{signed} of {values} values"))
    async with run_distant_network(distances, operators, AGE_DAYS * DAY_S) as network:
        label = f"first value after a restart, at {AGE_DAYS} days with {LOG_RANGE}-block log ranges"
        rows.append((label, f"{await restart_aggregator(network):.1f} s"))
        rows.append(("the same, if all nodes restart", f"{await restart_all_nodes(network):.1f} s"))
    return rows


async def stop_nearest_agents(network: DistantNetwork, number: int) -> None:
    """Stop the agents whose absence hurts most: the others then wait for the farthest."""
    for agent in network.agents[:number]:
        await agent.stop()
    await asyncio.sleep(SETTLE_S)


async def count_daily_requests(network: DistantNetwork, seconds: int) -> int:
    """Return an agent's RPC requests per day, except the reads of the head block that an idle agent also makes."""
    counts = network.agents[-1].chain.request_counts
    counts.clear()
    await asyncio.sleep(seconds)
    return (counts.total() - counts["head"]) * DAY_S // seconds


async def count_values(network: DistantNetwork, seconds: int) -> tuple[int, int]:
    """Return how much the signed count grows in `seconds`, and how many values arrive in that time.

    The stream's first ticks are left out. They can be certified out of order, and a value that a newer one has
    overtaken is counted but never published.
    """
    signed_before = network.count
    values_before = len(network.latencies_ms)
    await asyncio.sleep(seconds)
    return network.count - signed_before, len(network.latencies_ms) - values_before


async def survive_outage(network: DistantNetwork) -> int:
    """Take all endpoints down for OUTAGE_S, and return the number of values that were certified meanwhile."""
    nodes = (*network.agents, network.aggregator)
    for node in nodes:
        node.chain.is_down = True
    values = len(await network.measure(OUTAGE_S))
    for node in nodes:
        node.chain.is_down = False
    return values


async def restart_aggregator(network: DistantNetwork) -> float:
    """Kill the aggregator, start it again, and return the seconds until it has a value that was due after its start."""
    await network.aggregator.stop()
    await asyncio.sleep(DOWN_S)
    return await _start_aggregator(network)


async def restart_all_nodes(network: DistantNetwork, down_s: float = DOWN_S) -> float:
    """Restart all nodes, and return the seconds until there is a value that was due after their start."""
    await network.aggregator.stop()
    while network.agents:
        await network.agents.pop().stop()
    await asyncio.sleep(down_s)
    for start in network.agent_starters:
        start()
    return await _start_aggregator(network)


async def _start_aggregator(network: DistantNetwork) -> float:
    began = network.now
    network.start_aggregator(LOG_RANGE)
    while max(network.latencies_ms, default=0) < began and network.now < began + RESTART_TIMEOUT_S:
        await asyncio.sleep(0.1)
    return network.now - began


def _describe(latencies_ms: list[float], ticks: int) -> str:
    if not latencies_ms:
        return "no values"
    median = statistics.median(latencies_ms)
    missed = ticks - len(latencies_ms)
    return f"median {median:.0f} ms, maximum {max(latencies_ms):.0f} ms, {missed} missed"
