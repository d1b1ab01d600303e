"""Measures many monitors on a local network: missed ticks, CPU time, memory, bus storage and RPC requests.

A monitor is a stream whose handler reads the chain once per tick. The monitors of each row start in one block, so all
their ticks are due at the same moment, as they are on Ethereum with an interval of 12 s.
"""

import asyncio
import statistics
import time
from contextlib import AsyncExitStack
from typing import Any

from agent.sandbox.quota import MIB
from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.screen import print_note
from hourglass.devtools.bench.endpoint_proxy import EndpointProxy, endpoint_proxy
from hourglass.devtools.bench.figures import memory_mib
from hourglass.devtools.bench.network import set_endpoint
from hourglass.devtools.bench.stream import (
    StreamNetwork,
    Ticks,
    count_ticks,
    nodes_by_role,
    start_stream_network,
)
from hourglass.localnet.local_network import LocalNetwork
from messages.subjects import STREAMS

MONITOR = """\
from hourglass import Context, Workflow

monitor = Workflow("bench-monitor")


@monitor.continuous(
    operator_set=1, threshold="66.67%", timeout="1d", interval={interval_s}, until=True, tolerance="exact"
)
async def is_short(ctx: Context) -> bool:
    return await ctx.chain.balance(ctx.operator) < 0
"""
HANDLER_METHOD = "eth_getBalance"
WARM_UP_TICKS = 1.9
"""A new stream's state is read for its first two ticks. The measurement begins just before the third."""
BUS_TIMEOUT_S = 30.0


async def measure_monitors(
    monitors: list[int], interval_s: int, seconds: int, block_s: int, operators: int
) -> list[dict[str, Any]]:
    """Return missed ticks, CPU time, memory, bus storage and RPC requests, in a column for each number of monitors."""
    async with AsyncExitStack() as stack:
        proxies: dict[str, EndpointProxy] = {}

        async def add_proxies(network: LocalNetwork) -> None:
            for role, nodes in nodes_by_role(network).items():
                proxies[role] = await stack.enter_async_context(endpoint_proxy(network.chain_url))
                for node in nodes:
                    set_endpoint(network, node, proxies[role].url if node is nodes[0] else network.chain_url)

        code = {"monitor": MONITOR.format(interval_s=interval_s)}
        async with start_stream_network(code, operators, block_s, prepare=add_proxies) as network:
            columns = {
                f"{number:,} monitors": await _measure_column(network, proxies, number, interval_s, seconds)
                for number in sorted(monitors)
            }
    labels = next(iter(columns.values()))
    return [{"": label} | {title: cells[label] for title, cells in columns.items()} for label in labels]


async def _measure_column(
    network: StreamNetwork, proxies: dict[str, EndpointProxy], number: int, interval_s: int, seconds: int
) -> dict[str, object]:
    """Add monitors until `number` are running, and measure them for a whole number of intervals."""
    print_note(f"Measuring monitors: {number:,} …")
    monitors = await network.grow_to(number)
    started_at = list(network.started.values())
    await asyncio.sleep(started_at[-1] + WARM_UP_TICKS * interval_s - time.time())
    ticks = max(1, seconds // interval_s)
    seconds = ticks * interval_s
    before = network.cpu_ms()
    for proxy in proxies.values():
        proxy.request_counts.clear()
    await asyncio.sleep(seconds)
    used = {role: total - before[role] for role, total in network.cpu_ms().items()}
    proxies["agent"].request_counts.pop(HANDLER_METHOD, None)
    requests = {role: proxy.request_counts.total() for role, proxy in proxies.items()}
    missed, due = count_missed_ticks(monitors, started_at, time.time(), interval_s)
    cells: dict[str, object] = {"missed ticks since the start": f"{missed:,} of {due:,}"}
    for role, nodes in nodes_by_role(network.nodes).items():
        cells[f"{role}: CPU (% of a core)"] = round(used[role] / seconds / 10, 1)
        cells[f"{role}: CPU per tick (ms)"] = round(used[role] / ticks / number, 2)
        cells[f"{role}: memory (MiB)"] = round(
            statistics.mean(memory_mib(node.process.pid) for node in nodes)
        )
    cells["agent: RPC requests a day, without the handlers'"] = requests["agent"] * DAY_S // seconds
    # An aggregator reads each new stream's setup once, so its first minutes say nothing about a day.
    cells[f"aggregator: RPC requests in these {seconds} s (for a day, see `bench rpc --monitors`)"] = (
        requests["aggregator"]
    )
    infos = [await network.bus.fetch_stream_info(spec.name, BUS_TIMEOUT_S) for spec in STREAMS]
    stored_mib = sum(info["state"]["bytes"] for info in infos if info is not None) / MIB
    return cells | {
        "bus: stored (MiB)": round(stored_mib, 1),
        "bus: stored per tick (KiB)": round(1_024 * stored_mib / due, 1),
    }


def count_missed_ticks(
    monitors: list[Ticks], started_at: list[int], now: float, interval_s: int
) -> tuple[int, int]:
    """Return the missed and the due ticks since each start. A tick whose window is open is due, but not missed."""
    closed = sum(int(now - start) // interval_s for start in started_at)
    return closed - sum(count_ticks(ticks, 0, now, interval_s) for ticks in monitors), closed + len(monitors)
