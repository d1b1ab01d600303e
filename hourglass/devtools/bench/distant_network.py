"""Runs production nodes with one stream on virtual time, with network delays between them.

Computing takes no virtual time, so the results show only the protocol's round trips and waits, whatever the machine.
"""

import asyncio
import statistics
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.streams.latest import ProvenStreamValue, StreamKey, Streams
from hourglass.avs.membership.joined_settings import RECOMMENDED_CONFIRMATIONS
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.quorum_limits import DAY_S
from hourglass.chain.tables.acceptance import TableCheck
from hourglass.chain.transactions.account import Account
from hourglass.devtools.bench.long_chain import DistantChain, LongLedger
from hourglass.devtools.bench.memory import machine_settings, set_up_ledger, start_agent, ticker_workflow
from hourglass.localnet.node_files import new_account
from hourglass.testing.fakes.bus import Link, MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import aggregator_settings, memory_chain_settings
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import ChainId

BLOCK_S = 12
WARM_UP_S = (1 + RECOMMENDED_CONFIRMATIONS) * BLOCK_S + 7


@dataclass(frozen=True, slots=True)
class Distances:
    """The round-trip times of a network, in seconds."""

    agents_s: tuple[float, float] = (0.04, 0.12)
    """Between the bus and the nearest and farthest agent. The other agents are spread evenly between them."""
    aggregator_s: float = 0.03
    endpoint_s: float = 0.08
    source_s: float = 0.0
    """The time that the handler takes."""


@dataclass(slots=True)
class DistantBus(MemoryBus):
    """A bus client whose messages and acknowledgements also take time on their way to the server and back."""

    async def publish(
        self, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        """Publish a message after the link's delay, and return after the same delay again."""
        await asyncio.sleep(self.link.delay_s[0])
        await MemoryBus.publish(self, subject, data, traceparent, ttl_s)
        await asyncio.sleep(self.link.delay_s[0])


@dataclass(frozen=True, slots=True)
class DistantNode:
    """A running agent or aggregator."""

    chain: DistantChain
    task: asyncio.Task[None]

    async def stop(self) -> None:
        """Kill the node."""
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)


@dataclass(slots=True)
class DistantNetwork:
    """Agents with equal stakes and one aggregator."""

    ledger: LongLedger
    distances: Distances
    admin: Account
    submitter: Account
    epoch: float
    table_checks: Mapping[ChainId, TableCheck]
    hub: MemoryHub = field(default_factory=MemoryHub)
    keys: list[OperatorKeys] = field(default_factory=list)
    agents: list[DistantNode] = field(default_factory=list)
    agent_starters: list[Callable[[], None]] = field(default_factory=list)
    """For each operator, a function that starts its agent."""
    aggregator: DistantNode = field(init=False)
    streams: Streams = field(init=False)
    latencies_ms: dict[int, float] = field(default_factory=dict)
    """For each value's timestamp, the time until the aggregator had its proof."""
    count: int = 0
    """The signed count of the latest value."""

    @property
    def now(self) -> float:
        """The current Unix time."""
        return self.epoch + asyncio.get_running_loop().time()

    async def measure(self, seconds: int) -> list[float]:
        """Wait for the values that are due in the next `seconds`, and return the latencies of those that arrived."""
        first = int(self.now) + 1
        await asyncio.sleep(seconds + 3)
        return [self.latencies_ms[due] for due in range(first, first + seconds) if due in self.latencies_ms]

    def start_aggregator(self, max_block_range: int = 10_000) -> None:
        """Start the aggregator, with an endpoint that limits log queries to this many blocks."""
        chain = self._endpoint()
        chain.max_block_range = max_block_range
        running = aggregator_node.run(
            aggregator_settings(memory_chain_settings(chain.chain_id, chain.state_machine)),
            chain,
            self._bus(self.distances.aggregator_s),
            self.submitter,
            self._follow,
            aggregator_node.Contracts(
                get_execution_number=MemoryDeliveries(chain).get_execution_number,
                table_checks=self.table_checks,
            ),
        )
        self.aggregator = DistantNode(chain, asyncio.create_task(running))

    def start_agent(self, keys: OperatorKeys, served: Workflow, round_trip_s: float) -> None:
        """Start an operator's agent with an empty journal."""
        chain = self._endpoint()
        signer = Signer(MemoryJournal(), keys)
        signer.record_heartbeat(self.ledger.head.timestamp)
        self.agents.append(DistantNode(chain, start_agent(chain, self._bus(round_trip_s), signer, served)))

    async def mine(self) -> None:
        """Mine a block every BLOCK_S until cancelled."""
        while True:
            await asyncio.sleep(self.ledger.head.timestamp + BLOCK_S - self.now)
            self.ledger.mine(BLOCK_S)

    def _endpoint(self) -> DistantChain:
        return DistantChain(self.ledger, latency_s=self.distances.endpoint_s, epoch=self.epoch)

    def _bus(self, round_trip_s: float) -> DistantBus:
        return DistantBus(self.hub, link=Link(delay_s=(round_trip_s / 2, round_trip_s / 2)))

    def _follow(self, node: aggregator_node.AggregatorNode) -> None:
        assert node.edges.streams is not None
        self.streams = node.edges.streams
        self.streams.certified.connect(self._record)

    def _record(self, _key: StreamKey, value: ProvenStreamValue) -> None:
        self.latencies_ms.setdefault(value.time, 1_000 * (self.now - value.time))
        self.count = value.proof.signed.count


def build_distant_network(
    distances: Distances,
    operators: int,
    age_s: int = 0,
    served: Workflow | None = None,
    table_checks: Mapping[ChainId, TableCheck] | None = None,
    streams: int = 1,
) -> DistantNetwork:
    """Return a network whose nodes are not started yet. The stream's execution began `age_s` earlier."""
    served = served or ticker_workflow(distances.source_s)
    admin = new_account()
    submitter = new_account()
    ledger = LongLedger(machine_settings(admin), (submitter.address,), auto_mine=False)
    workflow, keys = set_up_ledger(ledger, admin, served.compile(), operators)
    for number in range(streams):
        ledger.send(ExecuteWorkflow(workflow, bytes(number)), admin)
    if age_s:
        ledger.mine()
        ledger.skip_empty_blocks(age_s // BLOCK_S, BLOCK_S)
    epoch = ledger.head.timestamp - asyncio.get_running_loop().time()
    network = DistantNetwork(ledger, distances, admin, submitter, epoch, table_checks or {}, keys=keys)
    nearest_s, farthest_s = distances.agents_s
    for number, own in enumerate(keys):
        round_trip_s = nearest_s + (farthest_s - nearest_s) * number / (operators - 1)
        network.agent_starters.append(partial(network.start_agent, own, served, round_trip_s))
    return network


@asynccontextmanager
async def run_distant_network(*args: Any, **options: Any) -> AsyncIterator[DistantNetwork]:
    """Start the network that `build_distant_network` returns, and wait until its stream produces values."""
    network = build_distant_network(*args, **options)
    for start in (network.start_aggregator, *network.agent_starters):
        start()
    mining = asyncio.create_task(network.mine())
    try:
        await asyncio.sleep(WARM_UP_S + 0.5)
        yield network
    finally:
        mining.cancel()
        await asyncio.gather(
            mining, *(node.stop() for node in (*network.agents, network.aggregator)), return_exceptions=True
        )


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
        await network.measure(seconds)
        counted = f"{network.count} of {len(network.latencies_ms)} values"
        rows.append((f"signed count, with a handler that takes {SLOW_SOURCE_S} s", counted))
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
