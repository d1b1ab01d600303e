"""Measures many monitors on a local network: missed ticks, CPU time, memory, bus storage and RPC requests.

A monitor is a stream whose handler reads the chain once per tick. The monitors of each row start in one block, so all
their ticks are due at the same moment, as they are on Ethereum with an interval of 12 s.
"""

import asyncio
import statistics
import time
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.common.screen import print_note
from hourglass.devtools.bench.endpoint_proxy import EndpointProxy, endpoint_proxy
from hourglass.devtools.bench.network import set_endpoint, start_bench_network
from hourglass.devtools.bench.overhead import cpu_ms
from hourglass.devtools.bench.stream import (
    count_due_ticks,
    describe_missed_ticks,
    fetch_samples,
    stream_payload,
    sync_chain_clock,
)
from hourglass.devtools.bench.throughput import send
from hourglass.localnet.local_network import LocalNetwork, LocalNode
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import WorkflowId
from messages.subjects import STREAMS

WORKFLOW = """\
from hourglass import Context, Workflow

monitor = Workflow("bench-monitor")


@monitor.continuous(
    operator_set=1, threshold="66.67%", timeout="1d", interval={interval_s}, until=True, tolerance="exact"
)
async def is_short(ctx: Context) -> bool:
    return await ctx.chain.balance(ctx.operator) < 0
"""
HANDLER_METHOD = "eth_getBalance"
BLOCK_GAS = 10**10
"""A block gas limit with room for the starts of thousands of monitors."""
WARM_UP_TICKS = 1.9
"""A new stream's state is read for its first two ticks. The measurement begins just before the third."""
BUS_TIMEOUT_S = 30.0
MIB = 2**20


async def measure(
    monitors: list[int], interval_s: int, seconds: int, block_s: int, operators: int
) -> list[dict[str, Any]]:
    """Return one row per figure, with a column for each number of monitors."""
    async with AsyncExitStack() as stack:
        proxies: dict[str, EndpointProxy] = {}

        async def add_proxies(network: LocalNetwork) -> None:
            for role, nodes in _nodes_by_role(network).items():
                proxies[role] = await stack.enter_async_context(endpoint_proxy(network.chain_url))
                for node in nodes:
                    set_endpoint(network, node, proxies[role].url if node is nodes[0] else network.chain_url)

        code = {"monitor": WORKFLOW.format(interval_s=interval_s)}
        async with start_bench_network(code, operators, add_proxies, block_s=1) as (network, payer):
            workflow = await require_latest_workflow(payer.chain, payer.address, "bench-monitor")
            await network.anvil.request("evm_setBlockGasLimit", hex(BLOCK_GAS))
            await sync_chain_clock(network.anvil, block_s)
            bench = _Bench(network, payer, workflow.workflow_id, interval_s, proxies)
            columns = {
                f"{number:,} monitors": await bench.measure(number, seconds) for number in sorted(monitors)
            }
    labels = next(iter(columns.values()))
    return [{"": label} | {title: cells[label] for title, cells in columns.items()} for label in labels]


@dataclass(slots=True)
class _Bench:
    network: LocalNetwork
    payer: Payer
    workflow: WorkflowId
    interval_s: int
    proxies: dict[str, EndpointProxy]
    started_at: list[int] = field(default_factory=list)
    """The timestamp of each monitor's first tick."""

    async def measure(self, number: int, seconds: int) -> dict[str, object]:
        """Add monitors until `number` are running, and measure them for a whole number of intervals."""
        print_note(f"Measuring monitors: {number:,} …")
        await self._start_monitors(number)
        await asyncio.sleep(self.started_at[-1] + WARM_UP_TICKS * self.interval_s - time.time())
        ticks = max(1, seconds // self.interval_s)
        seconds, used = ticks * self.interval_s, self._cpu_ms()
        for proxy in self.proxies.values():
            proxy.request_counts.clear()
        await asyncio.sleep(seconds)
        used = self._cpu_ms() - used
        self.proxies["agent"].request_counts.pop(HANDLER_METHOD, None)
        requests = {role: proxy.request_counts.total() for role, proxy in self.proxies.items()}
        samples = await fetch_samples(self.network.api_url, self.workflow, len(self.started_at))
        missed = describe_missed_ticks(samples, self.started_at, self.interval_s)
        cells: dict[str, object] = {"missed ticks since the start": missed}
        for role, nodes in _nodes_by_role(self.network).items():
            cells[f"{role}: CPU (% of a core)"] = round(used[role] / seconds / 10, 1)
            cells[f"{role}: CPU per tick (ms)"] = round(used[role] / ticks / number, 2)
            cells[f"{role}: memory (MiB)"] = round(statistics.mean(map(_resident_mib, nodes)))
        cells["agent: RPC requests a day, without the handlers'"] = requests["agent"] * DAY_S // seconds
        # An aggregator reads each new stream's setup once, so its first minutes say nothing about a day.
        cells[f"aggregator: RPC requests in these {seconds} s (for a day, see `bench rpc --monitors`)"] = (
            requests["aggregator"]
        )
        stored_mib = await self._stored_bytes() / MIB
        due = sum(count_due_ticks(start, time.time(), self.interval_s) for start in self.started_at)
        return cells | {
            "bus: stored (MiB)": round(stored_mib, 1),
            "bus: stored per tick (KiB)": round(1_024 * stored_mib / due, 1),
        }

    async def _start_monitors(self, number: int) -> None:
        chain, new = self.payer.chain, range(len(self.started_at), number)
        addresses = {"account": str(self.payer.address), "state_machine": str(chain.state_machine)}
        sent = [
            await send(chain.rpc, addresses, ExecuteWorkflow(self.workflow, stream_payload(index)))
            for index in new
        ]
        timestamps: dict[str, int] = {}
        for transaction in sent:
            while (receipt := await chain.rpc.request("eth_getTransactionReceipt", transaction)) is None:
                await asyncio.sleep(0.2)
            if (height := receipt["blockNumber"]) not in timestamps:
                block = await chain.rpc.request("eth_getBlockByNumber", height, False)
                timestamps[height] = int(block["timestamp"], 16)
            self.started_at.append(timestamps[height])

    def _cpu_ms(self) -> Counter[str]:
        """Return the mean CPU time that a node of each role has used so far."""
        return Counter(
            {
                role: round(statistics.mean(cpu_ms(node.process.pid) for node in nodes))
                for role, nodes in _nodes_by_role(self.network).items()
            }
        )

    async def _stored_bytes(self) -> int:
        async with NatsBus.connect(BusConfig(url=self.network.nats.url)) as bus:
            infos = [await bus.fetch_stream_info(spec.name, BUS_TIMEOUT_S) for spec in STREAMS]
        return sum(info["state"]["bytes"] for info in infos if info is not None)


def _nodes_by_role(network: LocalNetwork) -> dict[str, list[LocalNode]]:
    return {"agent": network.agents, "aggregator": network.aggregators}


def _resident_mib(node: LocalNode) -> float:
    status = Path(f"/proc/{node.process.pid}/status").read_text("ascii")
    return int(status.partition("VmRSS:")[2].split()[0]) / 1_024
