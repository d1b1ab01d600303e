"""Measures real nodes under many streams: monitors, or one creator's excess load beside a second one's keeper."""

import asyncio
import statistics
import time
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack
from itertools import pairwise
from typing import Any

from agent.sandbox.quota import MIB
from hourglass.chain.calls import CallContract, CancelExecution, RegisterWorkflow
from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import create_silent_payer
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.endpoints import EndpointProxy, endpoint_proxy
from hourglass.devtools.bench.figures import memory_mib
from hourglass.devtools.bench.network import set_endpoint
from hourglass.devtools.bench.stream import (
    WORKFLOW,
    StreamNetwork,
    Ticks,
    count_ticks,
    nodes_by_role,
    start_stream_network,
)
from hourglass.errors import ConfigError
from hourglass.localnet.local_network import LocalNetwork
from hourglass.reasons import Reason
from messages.subjects import STREAMS

KEEPER_S = 6
KEEPER = f"""\
from hourglass import Call, Context, Workflow

keeper = Workflow("bench-keeper", operator_set=1, threshold="66.67%")


@keeper.watch(every={KEEPER_S}, deliver_to="0x" + "cc" * 20)
async def upkeep(ctx: Context) -> Call | None:
    await ctx.chain.balance(ctx.operator)
    return None
"""
STEP_STREAMS, STEP_WARM_UP_S, STEP_S = 10, 3, 5
"""The search for the capacity adds at least this many streams, waits, and then counts their values."""
KEPT_UP_SHARE = 0.9
WARM_UP_S = 15
REMAINING_STREAMS = 3
"""The number of streams that continue after the load has ended."""
FRESH_S, FRESH_TICKS = 1, 3
"""A stream is fresh once this many consecutive ticks were each certified within `FRESH_S`."""
RECOVERY_TIMEOUT_S = 45


def count_values(streams: Iterable[Ticks], start: float, end: float) -> int:
    """Return the number of values that were certified in this period."""
    return sum(start <= at < end for ticks in streams for at in ticks.values())


def longest_wait_s(ticks: Ticks, start: float, end: float) -> float:
    """Return the longest part of this period in which the stream got no value."""
    times = sorted(at for at in ticks.values() if start <= at < end)
    return max(later - earlier for earlier, later in pairwise([start, *times, end]))


def find_recovery_s(streams: Sequence[Ticks], ended: int) -> int | None:
    """Return the time from `ended` to the first tick from which all streams are fresh, or None if there is none yet."""
    fresh = set.intersection(
        *({due for due, at in ticks.items() if at <= due + FRESH_S} for ticks in streams)
    )
    starts = (due for due in fresh if due >= ended and fresh.issuperset(range(due, due + FRESH_TICKS)))
    return min((due - ended for due in starts), default=None)


def summarize(
    streams: Sequence[Ticks], keeper: Ticks, capacity: int, end: float, seconds: int
) -> dict[str, Any]:
    """Return the cells for the `seconds` before `end`, which are a whole number of the keeper's intervals."""
    start = end - seconds
    rate = count_values(streams, start, end) / seconds
    timely = {due: at for due, at in keeper.items() if at < due + KEEPER_S}
    return {
        "streams": len(streams),
        "values a second": round(rate, 1),
        "share of capacity (%)": round(100 * rate / capacity),
        "streams with values": sum(count_values([ticks], start, end) > 0 for ticks in streams),
        "longest wait (s)": round(max(longest_wait_s(ticks, start, end) for ticks in streams), 1),
        "keeper's ticks": f"{count_ticks(timely, start, end, KEEPER_S)} of {seconds // KEEPER_S}",
    }


async def measure(
    loads: list[int], capacity: int | None, seconds: int, block_s: int, operators: int
) -> list[dict[str, Any]]:
    """Return a row for each multiple of the capacity. Without a `capacity`, find it first.

    The load consists of one-second streams. Each load gets a new network, so nodes that never recover spoil only one
    row.
    """
    code = {"ticker": WORKFLOW, "keeper": KEEPER}
    seconds = -(-seconds // KEEPER_S) * KEEPER_S
    if capacity is None:
        async with start_stream_network(code, operators, block_s) as network:
            capacity = await find_capacity(network)
    rows = []
    for multiple in loads:
        print_note(f"Offering {multiple} times the capacity of {capacity} values a second …")
        async with start_stream_network(code, operators, block_s) as network:
            keeper = await _start_keeper(network, block_s)
            remaining = await network.grow_to(min(capacity, REMAINING_STREAMS), mine=True)
            await asyncio.sleep(STEP_WARM_UP_S)  # Nodes load the operator table.
            streams = await network.grow_to(multiple * capacity, mine=True)
            await asyncio.sleep(WARM_UP_S + seconds)
            cells = summarize(streams, keeper, capacity, time.time(), seconds)
            print_note(f"The nodes certified {cells['values a second']} values a second. Ending the load …")
            cells["fresh after (s)"] = await _end_load(network, remaining)
        rows.append({"times capacity": multiple} | cells)
    return rows


async def find_capacity(network: StreamNetwork) -> int:
    """Add streams until the nodes fall behind, and return the most values a second that they reached."""
    number = 0
    best = 0.0
    rate = 0.0
    while rate >= KEPT_UP_SHARE * number:
        number += max(STEP_STREAMS, number // 5)
        streams = await network.grow_to(number, mine=True)
        await asyncio.sleep(STEP_WARM_UP_S + STEP_S)
        rate = count_values(streams, time.time() - STEP_S, time.time()) / STEP_S
        best = max(best, rate)
        print_note(f"Finding the capacity: {number} streams get {rate:.0f} values a second …")
    if best < 1:
        detail = (
            f"{number} streams got no values. Use an idle machine and fewer --operators, or set --capacity."
        )
        raise ConfigError(Reason.QUORUM_NOT_REACHED, detail)
    return round(best)


async def _start_keeper(network: StreamNetwork, block_s: int) -> Ticks:
    admin = network.payer
    anvil = network.nodes.anvil
    creator = create_silent_payer(anvil.accounts[1], admin.chain, admin.network)
    keeper = await require_latest_workflow(admin.chain, admin.address, "bench-keeper")
    grant = admin.chain.machine.encode_call("authorizeWorkflowCreator", str(creator.address), True)
    await anvil.set_interval_mining(1)
    await admin.sender.send(CallContract(admin.chain.state_machine, grant))
    await creator.sender.send(RegisterWorkflow(keeper.definition))
    execution = await start_execution(creator, "bench-keeper", b"")
    await anvil.set_interval_mining(block_s)
    return network.ticks[execution]


async def _end_load(network: StreamNetwork, remaining: Sequence[Ticks]) -> int | str:
    """Cancel all other streams, and return the seconds from that block until the remaining streams are fresh."""
    excess = map(CancelExecution, list(network.started)[len(remaining) :])
    ended = max((at for _, at in await network.send_all(excess, mine=True)), default=int(time.time()))
    while (recovery_s := find_recovery_s(remaining, ended)) is None:
        if time.time() > ended + RECOVERY_TIMEOUT_S + FRESH_TICKS:
            return f"over {RECOVERY_TIMEOUT_S}"
        await asyncio.sleep(1)
    return recovery_s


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
    """Return missed ticks, CPU time, memory, bus storage and RPC requests, with a column for each number of monitors.

    A monitor is a stream whose handler reads the chain once per tick. The monitors of each row start in one block, so
    all their ticks are due at the same moment, as they are on Ethereum with an interval of 12 s.
    """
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
