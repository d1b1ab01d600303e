"""Counts the RPC requests of nodes, and measures how quickly a node receives the events of a new block."""

import asyncio
import json
import statistics
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import aclosing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from unittest.mock import patch

from agent import node as agent_node
from agent.config import AgentConfig
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.self_check.watch import run_self_checks
from agent.signer.opening import open_signer
from aggregator import node as aggregator_node
from aggregator.config import AggregatorConfig
from aggregator.extensions.opening import open_contracts
from hourglass.bls.signatures import default_backend
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.events import followed_blocks, poll_schedule
from hourglass.chain.events.watcher import watch
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.chain.transactions.account import Account
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.phase import WORKFLOW
from hourglass.monitoring.config import AlertsConfig
from hourglass.runtime.http_fetch import FetchRequest, fetch
from hourglass.settings.loading import load_settings
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.paced_chain import PacedChain, PacedEvent
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.schedules.terms import DAY_S
from messages.subjects import STREAMS

HOUR_S = 3_600
WARM_UP_S = 120
ROUND_TRIP_S = 0.08
POLL_S = 1.0
EVENT_INTERVAL_BLOCKS = 7
"""The number of blocks between two simulated events in the measurement of event delays."""

NodeRunner = Callable[[EvmChain], Coroutine[Any, Any, None]]


@dataclass(frozen=True, slots=True)
class BlockTiming:
    """The timing of a simulated chain: the block time, and how late a new block may reach the RPC endpoint."""

    name: str
    block_s: float
    late_s: tuple[float, float] = (0.0, 0.0)

    def chain(self, **more: Any) -> PacedChain:
        """Return a simulated chain with this block timing."""
        return PacedChain(self.block_s, late_s=self.late_s, round_trip_s=ROUND_TRIP_S, **more)


STEADY = BlockTiming("12 s", 12, (0.5, 0.6))
UNEVEN = BlockTiming("12 s, 1 to 4 s late", 12, (1, 4))
FAST = BlockTiming("200 ms", 0.2, (0, 0.05))


@dataclass(slots=True)
class _Endpoint:
    """A fake RPC client that simulates headers and logs. Other requests go to a local chain and are cached."""

    url: str
    blocks: PacedChain
    requests: Counter[str] = field(default_factory=Counter)
    _cached_responses: dict[str, dict[str, Any]] = field(default_factory=dict)

    async def request(self, method: str, *parameters: Any) -> Any:
        self.requests[method] += 1
        if method == "eth_getBlockByNumber":
            block_tag = parameters[0]
            block = await (
                self.blocks.head()
                if block_tag == "latest"
                else self.blocks.block(BlockNumber(int(block_tag, 16)))
            )
            return None if block is None else _as_json(block)
        await asyncio.sleep(ROUND_TRIP_S)
        if method == "eth_getLogs":
            return []
        if method == "eth_call":
            parameters = (parameters[0], "latest", *parameters[2:])
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
        if body not in self._cached_responses:
            # The request blocks, because virtual time does not support sockets.
            response = fetch(FetchRequest(self.url, data=body.encode(), use_proxy=False), 60, 60)
            self._cached_responses[body] = json.loads(response)
        if "error" in self._cached_responses[body]:
            raise RpcRefusedError(self._cached_responses[body]["error"])
        return self._cached_responses[body]["result"]


def _as_json(block: Block) -> dict[str, str]:
    return {
        "number": hex(block.number),
        "hash": "0x" + block.hash.hex(),
        "parentHash": "0x" + block.parent_hash.hex(),
        "timestamp": hex(block.timestamp),
        "baseFeePerGas": hex(10**9),
    }


async def measure(hours: int) -> list[dict[str, Any]]:
    """Return one row per combination of idle node and block timing.

    The nodes run production code with the settings of `avs join`, on virtual time. Their contract calls go to a local
    chain with the real contracts. Block headers are simulated. These headers have no bloom filter, so a node must query
    the logs of every block.
    """
    async with start_bench_network({"echo": WORKFLOW}, 1, has_joined_timing=True) as (network, payer):
        nodes = network.agents[0], network.aggregators[0]
        for node in nodes:
            await node.process.stop()
        agent_file, aggregator_file = (network.folder / node.name / "config.yaml" for node in nodes)
        agent = _without_api(load_settings(agent_file, AgentConfig))
        aggregator = _without_api(load_settings(aggregator_file, AggregatorConfig))
        # No alert fires, so the URL is only a placeholder. It points to the network's own local chain.
        alerting = aggregator.model_copy(update={"alerts": AlertsConfig(url=network.anvil.rpc_url)})
        plain, alerts = (
            partial(_run_aggregator, config, nodes[1].account) for config in (aggregator, alerting)
        )
        cases: tuple[tuple[str, BlockTiming, NodeRunner], ...] = (
            ("agent", STEADY, partial(_run_agent, agent)),
            ("aggregator", STEADY, plain),
            ("aggregator with alerts", STEADY, alerts),
            ("aggregator", UNEVEN, plain),
            ("aggregator", FAST, plain),
        )
        head = await payer.chain.head()
        rows = []
        for name, pace, run in cases:
            endpoint = _Endpoint(
                network.anvil.rpc_url, pace.chain(start=head.number, start_time=head.timestamp)
            )
            count = partial(_count_requests_per_day, run, payer.chain, endpoint, hours * HOUR_S)
            requests = await asyncio.to_thread(run_simulated, count, 0)
            delays = await asyncio.to_thread(_delay_columns, None if name == "agent" else pace, hours)
            rows.append({"node": name, "blocks": pace.name, "requests_a_day": requests} | delays)
        return rows


def _without_api[Config: (AgentConfig, AggregatorConfig)](config: Config) -> Config:
    return config.model_copy(update={"api": None})


async def _count_requests_per_day(run: NodeRunner, chain: EvmChain, endpoint: _Endpoint, seconds: int) -> int:
    clock = asyncio.get_running_loop().time
    # Nodes compare block timestamps with the wall clock.
    with patch("time.time", lambda: endpoint.blocks.start_time + clock()):
        async with asyncio.TaskGroup() as group:
            node = group.create_task(run(replace(chain, rpc=endpoint)))
            await asyncio.sleep(WARM_UP_S)
            endpoint.requests.clear()
            await asyncio.sleep(seconds)
            node.cancel()
    return endpoint.requests.total() * DAY_S // seconds


def start_self_checks(chain: EvmChain, config: AgentConfig, node: agent_node.AgentNode) -> None:
    """Start the agent's checks of its own setup, whose requests count too."""
    node.group.create_task(run_self_checks(chain, config, node))


async def _run_agent(config: AgentConfig, chain: EvmChain) -> None:
    bus = MemoryBus(MemoryHub())
    handlers = Handlers(DirectPerformer({}), config.handler_timeout_s)
    await bus.ensure_streams(STREAMS)
    async with open_signer(config, default_backend()) as signer:
        await agent_node.run(
            config, Connections(chain, bus, signer, handlers), partial(start_self_checks, chain, config)
        )


async def _run_aggregator(config: AggregatorConfig, account: Account, chain: EvmChain) -> None:
    _, extensions = await open_contracts(config, chain)
    await aggregator_node.run(config, chain, MemoryBus(MemoryHub()), account, extensions=extensions)


def _delay_columns(pace: BlockTiming | None, hours: int) -> dict[str, str]:
    """Return the table columns that compare event delays under two polling strategies.

    One strategy is adaptive polling. The other polls every second and reads every block header.
    """
    if pace is None:
        return {"delay_ms": "", "plain_polling_ms": ""}
    seconds = min(hours * HOUR_S * pace.block_s, DAY_S)
    delays = run_simulated(partial(event_delays, pace, seconds), 0)
    with patch.object(poll_schedule, "MAX_SLOT_S", 0), patch.object(followed_blocks, "FAST_BLOCK_S", 0):
        # An interval that does not divide the block time samples every offset between polls and blocks.
        plain = run_simulated(partial(event_delays, pace, seconds, 0.997 * POLL_S), 0)
    return {"delay_ms": _summarize_delays(delays), "plain_polling_ms": _summarize_delays(plain)}


def _summarize_delays(delays_s: list[float]) -> str:
    return f"mean {1_000 * statistics.mean(delays_s):.0f}, max {1_000 * max(delays_s):.0f}"


async def event_delays(pace: BlockTiming, seconds: float, poll_s: float = POLL_S) -> list[float]:
    """Return the delay from each event's appearance at the endpoint until the chain follower yields it."""
    chain = pace.chain(has_event=lambda number, _: number % EVENT_INTERVAL_BLOCKS == 1)
    delays = []
    await asyncio.sleep(pace.block_s)
    with suppress(TimeoutError):
        async with (
            asyncio.timeout(seconds),
            aclosing(watch(chain, BlockNumber(0), poll_s, heads=HeadNotifier())) as events,
        ):
            async for event in events:
                if isinstance(event, PacedEvent):
                    delays.append(loop_time() - chain.block_available_at(event.block))  # noqa: PERF401
    return delays
