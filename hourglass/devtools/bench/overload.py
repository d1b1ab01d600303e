"""Measures real nodes while one creator's streams exceed their capacity, beside a second creator's keeper."""

import asyncio
import time
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

from hourglass.chain.calls import CallContract, CancelExecution, RegisterWorkflow
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import create_silent_payer
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.stream import (
    WORKFLOW,
    StreamNetwork,
    Ticks,
    count_ticks,
    start_stream_network,
)
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

KEEPER_S = 6
KEEPER = f"""\
from hourglass import Call, Context, Workflow

keeper = Workflow("bench-keeper", operator_set=1, threshold="66.67%")


@keeper.watch(every={KEEPER_S}, deliver_to="0x" + "cc" * 20)
async def upkeep(ctx: Context) -> Call | None:
    await ctx.chain.balance(ctx.operator)
    return None
"""
STEP_STREAMS = 10
"""Each step of the search for the capacity adds at least this many streams."""
STEP_WARM_UP_S = 3
"""How long a step waits before it counts the streams' values."""
STEP_S = 5
"""How long a step counts."""
KEPT_UP_SHARE = 0.9
WARM_UP_S = 15
REMAINING_STREAMS = 3
"""The number of streams that continue after the load has ended."""
FRESH_S = 1
"""A tick is fresh if it is certified within this time."""
FRESH_TICKS = 3
"""A stream is fresh after this many consecutive fresh ticks."""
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
