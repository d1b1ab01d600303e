"""Compares an aggregator that polls for blocks over HTTP with an aggregator that subscribes over WebSocket.

Each aggregator connects through a proxy that counts its requests. Both follow the same chain at the same time, so
background load affects them equally.
"""

import asyncio
import json
import random
import statistics
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import aiohttp
from aiohttp import web

from hourglass.bus.nats import NatsBus
from hourglass.chain.loop_time import loop_time
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.network import set_endpoint, start_bench_network, wait_for_execution_end
from hourglass.devtools.bench.phase import WARM_UP
from hourglass.localnet.local_network import LocalNetwork
from hourglass.operations.payer import Payer
from hourglass.runtime.local_server import serve_locally
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Address, PhaseIndex
from messages.subjects import PHASES
from messages.types import PhaseRequest
from messages.wire import decode


@dataclass(slots=True)
class EndpointProxy:
    """Forwards JSON-RPC traffic between a client and an Ethereum node, counting requests by method."""

    node: str
    """The node's HTTP URL. WebSocket uses the same port."""
    session: aiohttp.ClientSession
    required_headers: Mapping[str, str]
    """Headers that every request must carry. Other requests get HTTP 401."""
    url: str = ""
    request_counts: Counter[str] = field(default_factory=Counter)
    """Request counts by JSON-RPC method. Each request in a batch is counted separately."""

    @property
    def websocket_url(self) -> str:
        """This proxy's WebSocket URL."""
        return self.url.replace("http", "ws", 1)

    async def handle_request(self, request: web.Request) -> web.StreamResponse:
        """Handle a request, or a whole WebSocket connection."""
        if any(request.headers.get(name) != value for name, value in self.required_headers.items()):
            return web.Response(status=401)
        if "Upgrade" in request.headers:
            return await self._connect(request)
        body = await request.read()
        self._count_request(body)
        headers = {"Content-Type": "application/json"}
        async with self.session.post(self.node, data=body, headers=headers) as answer:
            return web.Response(body=await answer.read(), content_type="application/json")

    async def _connect(self, request: web.Request) -> web.WebSocketResponse:
        client = web.WebSocketResponse(max_msg_size=0)
        await client.prepare(request)
        async with self.session.ws_connect(self.node, max_msg_size=0) as node:

            async def pass_on() -> None:
                async for message in client:
                    self._count_request(message.data)
                    await node.send_str(
                        message.data if isinstance(message.data, str) else message.data.decode()
                    )
                await node.close()

            passing = asyncio.create_task(pass_on())
            async for message in node:
                await client.send_str(message.data)
            await client.close()
            await passing
        return client

    def _count_request(self, body: str | bytes) -> None:
        sent = json.loads(body)
        self.request_counts.update(
            request["method"] for request in (sent if isinstance(sent, list) else [sent])
        )


@asynccontextmanager
async def endpoint_proxy(node: str, wanted: Mapping[str, str] | None = None) -> AsyncIterator[EndpointProxy]:
    """Run a proxy for this node on a free loopback port."""
    async with aiohttp.ClientSession() as session:
        proxy = EndpointProxy(node, session, wanted or {})
        app = web.Application()
        app.router.add_route("*", "/{path:.*}", proxy.handle_request)
        async with serve_locally(app, shutdown_timeout_s=0.1) as proxy.url:
            yield proxy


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
