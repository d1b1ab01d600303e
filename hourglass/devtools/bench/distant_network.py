"""Runs production nodes with one stream on virtual time, with network delays between them.

Computing takes no virtual time, so the results show only the protocol's round trips and waits, whatever the machine.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.streams.latest import ProvenStreamValue, StreamKey, Streams
from hourglass.avs.membership.joined_settings import RECOMMENDED_CONFIRMATIONS
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.tables.acceptance import TableCheck
from hourglass.chain.transactions.account import Account
from hourglass.devtools.bench.long_chain import DistantChain, LongLedger
from hourglass.devtools.bench.memory import machine_settings, set_up_ledger, start_agent, ticker_workflow
from hourglass.localnet.node_files import new_account
from hourglass.testing.fakes.bus import Link, MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import aggregator_settings, memory_chain_settings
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
