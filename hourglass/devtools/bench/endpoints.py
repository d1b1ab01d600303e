"""Compares an aggregator that polls for blocks over HTTP with an aggregator that subscribes over WebSocket.

Each aggregator connects through a proxy that counts its requests. Both follow the same chain at the same time, so
background load affects them equally.
"""

import asyncio
import random
import statistics
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any

from hourglass.bus.nats import NatsBus
from hourglass.chain.loop_time import loop_time
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.endpoint_proxy import EndpointProxy, endpoint_proxy
from hourglass.devtools.bench.network import set_endpoint, start_bench_network, wait_for_execution_end
from hourglass.devtools.bench.phase import WARM_UP
from hourglass.localnet.local_network import LocalNetwork
from hourglass.operations.payer import Payer
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Address, PhaseIndex
from messages.subjects import PHASES
from messages.types import PhaseRequest
from messages.wire import decode

WORKFLOW = """\
import asyncio

from hourglass import Context, Workflow

slow = Workflow("bench-slow")


@slow.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def repeat(ctx: Context) -> bytes:
    await asyncio.sleep(2)  # keep the phase open until the polling aggregator sees it
    return ctx.payload
"""
BLOCK_S = 12
"""Ethereum's block time."""
POLL_S = 1.0
HOUR_S = 3_600
PHASE_TIMEOUT_S = 60.0
"""Timeout for an aggregator's first request for a phase, and for the phase to end."""


@dataclass(slots=True)
class _RequestRecorder:
    """Records when each aggregator first publishes a phase request. Requests are distinguished by the execution's
    payload.
    """

    requested_at: dict[tuple[bytes, Address], float] = field(default_factory=dict)

    async def listen(self, bus: NatsBus) -> None:
        async with bus.subscribe(PHASES.name, "bench", ("phase.>",)) as deliveries:
            async for delivery in deliveries:
                message = decode(delivery.data)
                if isinstance(message, PhaseRequest):
                    self.requested_at.setdefault((message.payload, message.aggregator), loop_time())
                await delivery.ack()

    async def wait_for_request(self, payload: bytes, aggregator: Address) -> float:
        """Wait for the aggregator's first request with this payload and return its time. Raises TimeoutError."""
        async with asyncio.timeout(PHASE_TIMEOUT_S):
            while (payload, aggregator) not in self.requested_at:
                await asyncio.sleep(0.01)
        return self.requested_at[payload, aggregator]


async def measure(seconds: int, runs: int) -> list[dict[str, Any]]:
    """Return two table rows: the RPC requests of idle aggregators, and the delay from a block to a phase request."""
    async with AsyncExitStack() as stack:
        proxies: list[EndpointProxy] = []

        async def add_proxies(network: LocalNetwork) -> None:
            for node in network.aggregators:
                proxy = await stack.enter_async_context(endpoint_proxy(network.anvil.rpc_url))
                set_endpoint(network, node, proxy.websocket_url if proxies else proxy.url)
                proxies.append(proxy)

        async with start_bench_network({"slow": WORKFLOW}, 1, add_proxies, aggregators=2) as (network, payer):
            delays = await _measure_delays(network, payer, runs)
            requests = await _measure_idle_requests(network, proxies, seconds)
    delay_label = "from the block with PhaseStarted to the first request on the bus, median (ms)"
    return [
        _build_result_row(f"requests an hour, idle, with a block every {BLOCK_S} s", requests),
        _build_result_row(delay_label, delays),
    ]


def _build_result_row(label: str, measured: tuple[float, float]) -> dict[str, Any]:
    polling, subscribed = measured
    return {
        "measured": label,
        "polling": round(polling),
        "subscribed": round(subscribed),
        "ratio": round(polling / subscribed, 1),
    }


async def _measure_idle_requests(
    network: LocalNetwork, proxies: list[EndpointProxy], seconds: int
) -> tuple[float, float]:
    """Return the number of RPC requests per hour for two idle aggregators. One polls for blocks, and the other
    subscribes to them.
    """
    await network.anvil.request("evm_setIntervalMining", BLOCK_S)
    await asyncio.sleep(BLOCK_S)
    before = [proxy.request_counts.total() for proxy in proxies]
    await asyncio.sleep(seconds)
    polling, subscribed = (
        (proxy.request_counts.total() - count) * HOUR_S / seconds
        for proxy, count in zip(proxies, before, strict=True)
    )
    return polling, subscribed


async def _measure_delays(network: LocalNetwork, payer: Payer, runs: int) -> tuple[float, float]:
    """Return each aggregator's median delay from a new block to its phase request, in milliseconds.

    Blocks are mined manually, so that their arrival time is known. Only the leader of a phase sends its request
    immediately, so only the leader can be measured. The benchmark runs executions until each aggregator has been the
    leader often enough.
    """
    config = payer.network
    chain = payer.chain
    anvil = network.anvil
    recorder = _RequestRecorder()
    assert config.bus is not None
    delays: dict[Address, list[float]] = {node.account.address: [] for node in network.aggregators}
    async with NatsBus.connect(config.bus) as bus:
        await anvil.request("evm_setIntervalMining", 0)
        listening = asyncio.create_task(recorder.listen(bus))
        try:
            while min(map(len, delays.values())) < runs + WARM_UP:
                payload = b"%d" % sum(map(len, delays.values()))
                await anvil.set_automine(False)
                starting = asyncio.create_task(start_execution(payer, "bench-slow", payload))
                while await chain.next_nonce(payer.address) == await chain.mined_nonce(payer.address):
                    await asyncio.sleep(0.01)
                began = loop_time()
                await anvil.mine()
                await anvil.set_automine(True)
                execution = await starting
                first, _ = submission_order(list(delays), execution, PhaseIndex(0))
                delays[first].append(1_000 * (await recorder.wait_for_request(payload, first) - began))
                async with asyncio.timeout(PHASE_TIMEOUT_S):
                    await wait_for_execution_end(chain, execution, 0.05)
                # Start the next execution at a random point in the polling interval.
                await asyncio.sleep(random.uniform(0, POLL_S))
        finally:
            listening.cancel()
            await asyncio.gather(listening, return_exceptions=True)
    polling, subscribed = (statistics.median(samples[WARM_UP:]) for samples in delays.values())
    return polling, subscribed
