"""A network for tests of time bounds: production nodes with their default timing, on virtual time.

Messages, RPC requests and blocks take time, and computing takes none, so a bound holds or fails on every machine alike.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from typing import Any
from unittest.mock import AsyncMock, patch

import aiohttp
from aiohttp import web
from simulation.memory_http import MemoryHttp

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.api.stream_readers import StreamReaders
from aggregator.api.stream_routes import StreamRoutes
from hourglass import Workflow
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.block_time import MEDIAN_BLOCKS
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.contracts.registration import register
from hourglass.chain.tables.acceptance import TableChecker
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.distant_network import DistantBus, DistantChain
from hourglass.devtools.bench.long_chain import LongLedger
from hourglass.localnet.node_files import operator_keys
from hourglass.operations.connection import Connection
from hourglass.operations.streaming import verified_proofs
from hourglass.records.sources import Sources
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import Link, MemoryHub
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import (
    agent_settings,
    aggregator_settings,
    memory_chain_settings,
    operator_table_rows,
)
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, OperatorSetId, PhaseIndex

BUS_ONE_WAY_S, RPC_S = 0.02, 0.04
CHAIN_ID, MACHINE = ChainId(31_337), Address(b"\xaa" * 20)
OPERATOR_SET = OperatorSetId(Address(b"\xbb" * 20), 1)
CHAIN_SETTINGS = memory_chain_settings(CHAIN_ID, MACHINE)


def account_of(name: str) -> Account:
    """Return a fixed account, because addresses decide the leader rotation."""
    key = keccak(name.encode())
    return Account(address_of(key), key)


@dataclass
class TimedNetwork:
    """Nodes are named `operator-1`, `aggregator-1` and so on. The task that mines blocks is named `miner`."""

    ledger: LongLedger
    chain: DistantChain
    sender: TransactionSender
    operators: dict[str, tuple[MemoryJournal, OperatorKeys]]
    aggregator_urls: tuple[str, ...]
    hub: MemoryHub = field(default_factory=MemoryHub)
    http: MemoryHttp = field(default_factory=MemoryHttp)
    served: dict[bytes, Workflow] = field(default_factory=dict)
    tasks: dict[str, asyncio.Task[None]] = field(default_factory=dict)
    latest: RegisteredWorkflow = field(init=False)

    async def register(self, workflow: Workflow) -> None:
        """Give every operator the code, and register the workflow as `latest`."""
        self.served[definition_hash(workflow.compile())] = workflow
        registered = await register(self.sender, workflow.compile())
        self.latest = self.ledger.latest_block.state.workflows[registered.event.workflow_id]

    async def execute(self, payload: bytes = b"") -> ExecutionId:
        receipt = await self.sender.send(ExecuteWorkflow(self.latest.workflow_id, payload))
        events = (logged.event for logged in receipt.events)
        return next(event.execution_id for event in events if isinstance(event, WorkflowExecutionStarted))

    def status(self, execution: ExecutionId) -> ExecutionStatus:
        return self.ledger.latest_block.state.executions[execution].status

    def read_stream(self) -> list[StreamProof]:
        """Start the reader behind `Client.stream`, and return the list that receives its values."""
        connection = Connection(self.chain, None, 1.0, sources=Sources(self.aggregator_urls))
        proofs, received = verified_proofs(connection, self.latest, PhaseIndex(0), b"", follow=True), []

        async def read() -> None:
            async with aclosing(proofs):
                while True:
                    received.append(await anext(proofs))

        self.start("reader", read())
        return received

    def start(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks[name] = asyncio.create_task(work)

    async def kill(self, name: str) -> None:
        """Cancel a task, and raise its exception if it had failed."""
        self.http.kill(name)
        task = self.tasks.pop(name)
        task.cancel()
        await asyncio.wait([task])
        if not task.cancelled():
            task.result()

    async def run_agent(self, name: str) -> None:
        config, signer = agent_settings(CHAIN_SETTINGS, [OPERATOR_SET]), Signer(*self.operators[name])
        handlers = Handlers(DirectPerformer(self.served), config.handler_timeout_s)
        initiators = MemoryInitiators(self.chain)
        await agent_node.run(
            config, Connections(self.chain, self.bus(), signer, handlers, initiators=initiators)
        )

    async def run_aggregator(self, name: str, **settings: object) -> None:
        def serve_streams(node: aggregator_node.AggregatorNode) -> None:
            handlers = StreamRoutes(StreamReaders(node.streams)).handlers()
            self.start(f"{name} API", self.http.serve(name, [web.get(*route) for route in handlers]))

        await aggregator_node.run(
            aggregator_settings(CHAIN_SETTINGS, **settings),
            self.chain,
            self.bus(),
            account_of(name),
            serve_streams,
            aggregator_node.Contracts(get_execution_number=MemoryDeliveries(self.chain).get_execution_number),
        )

    async def mine_after(self, seconds: int) -> None:
        """Mine a block once the head is this old."""
        await asyncio.sleep(self.ledger.head.timestamp + seconds - self.chain.clock())
        self.ledger.mine(seconds)

    async def mine_every(self, seconds: int) -> None:
        while True:
            await self.mine_after(seconds)

    def bus(self) -> DistantBus:
        return DistantBus(self.hub, link=Link(delay_s=(BUS_ONE_WAY_S, BUS_ONE_WAY_S)))


@asynccontextmanager
async def timed_network(
    workflow: Workflow, stakes: Sequence[int], *, aggregators: int = 1, block_s: int = 1, **settings: object
) -> AsyncIterator[TimedNetwork]:
    """Start a network and register the workflow. `settings` apply to the aggregators."""
    admin, names = account_of("admin"), [f"aggregator-{number + 1}" for number in range(aggregators)]
    machine = StateMachineSettings(CHAIN_ID, MACHINE, OPERATOR_SET.avs, admin.address)
    ledger = LongLedger(machine, tuple(account_of(name).address for name in names), auto_mine=False)
    operators = {
        name: (MemoryJournal(), operator_keys(account_of(name), [OPERATOR_SET], ()))
        for name in (f"operator-{number + 1}" for number in range(len(stakes)))
    }
    rows = operator_table_rows(OPERATOR_SET, stakes, [keys for _, keys in operators.values()])
    ledger.publish_table(OPERATOR_SET, rows)
    for _ in range(MEDIAN_BLOCKS):  # Aggregators measure the block time.
        ledger.mine(block_s)
    chain = DistantChain(
        ledger, latency_s=RPC_S, epoch=ledger.head.timestamp - asyncio.get_running_loop().time()
    )
    urls = tuple(f"http://{name}" for name in names)
    network = TimedNetwork(ledger, chain, TransactionSender(chain, admin), operators, urls)
    with (
        patch.object(aiohttp, "ClientSession", network.http.open_session),
        # Alerts and readers use the wall clock, and throttles sleep for as long as they have computed.
        patch.multiple(time, time=chain.clock, thread_time=lambda: 0.0),
        # The fake chain has no verifier contract that could disable a table.
        patch.object(TableChecker, "accepts", AsyncMock(return_value=True)),
    ):
        network.start("miner", network.mine_every(block_s))
        for name, (journal, keys) in operators.items():
            Signer(journal, keys).record_heartbeat(ledger.head.timestamp)
            network.start(name, network.run_agent(name))
        for name in names:
            network.start(name, network.run_aggregator(name, **settings))
        try:
            await network.register(workflow)
            yield network
        finally:
            for name in reversed(list(network.tasks)):
                await network.kill(name)
