"""Production nodes on virtual time, each on a core of limited speed.

A node pays a fixed time for each callback and each received message, and runs nothing else meanwhile. Queues therefore
form as in production, but do not depend on the machine. Pairings are skipped, and the chain and the bus cost nothing.
"""

import asyncio
import heapq
from collections import Counter, deque
from contextlib import asynccontextmanager
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from unittest.mock import patch

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import Signer
from aggregator import node as aggregator_node
from hourglass.bls.signatures import default_backend
from hourglass.bus.port import subject_matches_any
from hourglass.certificate.digests import definition_hash
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.distant_network import DistantChain
from hourglass.devtools.bench.long_chain import LongLedger
from hourglass.devtools.bench.memory import AcceptAllBackend
from hourglass.localnet.node_files import operator_keys
from hourglass.testing import memory_settings
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.memory_settings import (
    agent_settings,
    aggregator_settings,
    memory_chain_settings,
    operator_table_rows,
)
from hourglass.testing.virtual_time import VirtualTimeLoop
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import STREAMS
from messages.wire import decode

CORE = ContextVar("core", default=None)
BUS_DELAY_S, ENDPOINT_DELAY_S = 0.02, 0.02
MESSAGE_STEPS, PULL = 2, 256
AVS = Address(b"\xbb" * 20)


@dataclass(eq=False)
class Core:
    step_s: float = 0.0
    steps: int = 0
    busy_until: float = 0.0
    queue: deque = field(default_factory=deque)
    task: asyncio.Task | None = None
    node: object = None
    rewrite: object = None
    """Changes the bytes that the node sends and receives."""


class CoreLoop(VirtualTimeLoop):
    def __init__(self):
        super().__init__(0)
        self.cores = []

    def run_in_executor(self, _executor, func, *args):
        async def run():
            return func(*args)

        return self.create_task(run())

    def _run_once(self):
        timers, ready = self._scheduled, self._ready
        if not ready:
            times = [core.busy_until for core in self.cores if core.queue] + [t.when() for t in timers[:1]]
            self._now = max(self._now, min(times))
        while timers and timers[0].when() <= self._now:
            timers[0]._scheduled = False
            ready.append(heapq.heappop(timers))
        for _ in range(len(ready)):
            if (core := (handle := ready.popleft())._context.get(CORE)) is not None:
                core.queue.append(handle)
            elif not handle._cancelled:
                handle._run()
        for core in self.cores:
            while core.queue and core.busy_until <= self._now:
                if not (handle := core.queue.popleft())._cancelled:
                    before = core.steps
                    handle._run()
                    core.steps += 1
                    core.busy_until = self._now + (core.steps - before) * core.step_s + 1e-7


async def _ack():
    pass


class QueuedBus(MemoryBus):
    """A bus with one queue for each durable consumer, which a node reads as fast as it can."""

    async def publish(self, subject, data, traceparent=None, ttl_s=None):
        data = self.core.rewrite(data) if self.core.rewrite else data
        asyncio.get_running_loop().call_later(
            BUS_DELAY_S, self.network.store, subject, data, context=Context()
        )
        await asyncio.sleep(BUS_DELAY_S)

    @asynccontextmanager
    async def subscribe(self, stream, durable, subjects, notes=dict, only=None):
        (stored,) = (spec.subjects for spec in STREAMS if spec.name == stream)
        consumer = (stored, subjects), deque(), asyncio.Event()
        _, queue, arrived = self.network.consumers.setdefault(durable, consumer)
        connected_at, core = asyncio.get_running_loop().time(), self.core

        async def deliveries():
            while True:
                for _ in range(PULL):
                    while not queue:
                        arrived.clear()
                        await arrived.wait()
                    subject, data, at = queue.popleft()
                    core.steps += MESSAGE_STEPS
                    yield SimpleNamespace(
                        subject=subject,
                        data=core.rewrite(data) if core.rewrite else data,
                        traceparent=None,
                        backlog_age_s=max(0.0, connected_at - at),
                        ack=_ack,
                    )
                await asyncio.sleep(BUS_DELAY_S)

        yield deliveries()


def confirming_s(block_s=4):
    """Return the time for which this test's agents wait after an execution's start."""
    return memory_settings.joined_agent_chain()["confirmations"] * block_s


def account(label):
    secret = keccak(label.encode())
    return Account(address_of(secret), secret)


class LoadedNetwork:
    """Operators with equal stakes. `creators` lists the workflows of each creator."""

    def __init__(self, creators, operators=2, aggregators=1, block_s=12):
        self.loop, self.block_s = asyncio.get_running_loop(), block_s
        accounts = [account(f"creator {number}") for number in range(len(creators))]
        self.submitters = [account(f"aggregator {number}") for number in range(aggregators)]
        backend = AcceptAllBackend(default_backend())
        settings = StateMachineSettings(
            ChainId(31_337), Address(b"\xaa" * 20), AVS, accounts[0].address, backend
        )
        self.ledger = LongLedger(settings, tuple(one.address for one in self.submitters), auto_mine=False)
        operator_set = OperatorSetId(AVS, 1)
        self.keys = [operator_keys(account(f"operator {n}"), [operator_set], ()) for n in range(operators)]
        self.ledger.publish_table(
            operator_set, operator_table_rows(operator_set, [100] * operators, self.keys)
        )
        head = self.ledger.latest_block
        allowed = frozenset(creator.address for creator in accounts)
        self.ledger._blocks[-1] = replace(head, state=replace(head.state, creators=allowed))
        self.workflows, self.served = {}, {}
        for creator, workflows in zip(accounts, creators, strict=True):
            for workflow in workflows:
                known = set(self.ledger.latest_block.state.workflows)
                self.ledger.send(RegisterWorkflow(workflow.compile()), creator)
                self.ledger.mine()
                (workflow_id,) = set(self.ledger.latest_block.state.workflows) - known
                self.workflows[workflow.name] = workflow_id, creator
                self.served[definition_hash(workflow.compile())] = workflow
        self.epoch = self.ledger.head.timestamp - self.loop.time()
        self.consumers, self.sent, self.started = {}, Counter(), 0
        self.values = {}
        """For each stream and timestamp, when an aggregator first had the value."""
        self.counts = {}
        """For each attempt, the signed count of each tick that has a certificate on the bus."""
        self.signers = [Signer(MemoryJournal(), keys) for keys in self.keys]
        self.agents, self.aggregators = [Core() for _ in self.keys], [Core() for _ in self.submitters]
        self.loop.cores += [*self.agents, *self.aggregators]
        for number in range(aggregators):
            self.start_aggregator(number)
        for number in range(operators):
            self.start_agent(number)
        self.mining = asyncio.create_task(self._mine())

    @property
    def now(self):
        return self.epoch + self.loop.time()

    def execute(self, name, count=1, initiator=None):
        workflow_id, creator = self.workflows[name]
        for _ in range(count):
            self.started += 1
            self.ledger.send(ExecuteWorkflow(workflow_id, b"%d" % self.started), initiator or creator)

    def ages(self, name, since):
        """Return, for each of the workflow's streams, the ages at which its values since this time arrived."""
        ages = {}
        for (stream, due), at in self.values.items():
            if at >= since and self.workflows[name][0] in stream:
                ages.setdefault(stream, []).append(at - due)
        return ages

    def count_values(self, since):
        return sum(at >= since for at in self.values.values())

    def completed(self, name):
        """Return the block times at which phases of the workflow completed."""
        executions = self.ledger.latest_block.state.executions
        return [
            block.header.timestamp
            for block in self.ledger._blocks
            for logged in block.events
            if isinstance(logged.event, PhaseCompleted)
            and executions[logged.event.execution_id].workflow_id == self.workflows[name][0]
        ]

    async def next_block(self):
        """Wait until the nodes can have seen the next block."""
        await asyncio.sleep(self.ledger.head.timestamp + self.block_s - self.now + 0.001)

    async def wait_for_confirmations(self):
        """Let as much time pass as agents wait after an execution's start."""
        await asyncio.sleep(confirming_s(self.block_s))

    def store(self, subject, data):
        self.sent[verb := subject.partition(".")[0]] += 1
        if verb == "tick":
            tick = (message := decode(data)).certified
            self.counts.setdefault(message.slot, {})[tick.tick] = StreamValue.decode(tick.value).count
        for filters, queue, arrived in self.consumers.values():
            if all(subject_matches_any(subjects, subject) for subjects in filters):
                queue.append((subject, data, self.loop.time()))
                arrived.set()

    def start_agent(self, number):
        chain, signer, core = self._endpoint(), self.signers[number], self.agents[number]
        signer.record_heartbeat(self.ledger.head.timestamp)
        config = agent_settings(
            memory_chain_settings(chain.chain_id, chain.state_machine), self.keys[number].bls
        )
        handlers = Handlers(DirectPerformer(self.served), config.handler_timeout_s)
        connections = Connections(chain, self._bus(core), signer, handlers)
        self._start(core, agent_node.run(config, connections, lambda node: setattr(core, "node", node)))

    def start_aggregator(self, number):
        chain, core = self._endpoint(), self.aggregators[number]
        config = aggregator_settings(memory_chain_settings(chain.chain_id, chain.state_machine))
        contracts = aggregator_node.Contracts(
            get_execution_number=MemoryDeliveries(chain).get_execution_number
        )

        def record(stream, value):
            self.values.setdefault((stream, value.time), self.now)

        def follow(node):
            core.node = node
            node.edges.streams.certified.connect(record)

        self._start(
            core,
            aggregator_node.run(config, chain, self._bus(core), self.submitters[number], follow, contracts),
        )

    async def kill(self, core):
        core.task.cancel()
        await asyncio.gather(core.task, return_exceptions=True)

    def _endpoint(self):
        return DistantChain(self.ledger, latency_s=ENDPOINT_DELAY_S, epoch=self.epoch)

    def _bus(self, core):
        bus = QueuedBus(MemoryHub())
        bus.network, bus.core = self, core
        return bus

    def _start(self, core, running):
        context = copy_context()
        context.run(CORE.set, core)
        core.task = self.loop.create_task(running, context=context)

    async def _mine(self):
        while True:
            await asyncio.sleep(self.ledger.head.timestamp + self.block_s - self.now)
            self.ledger.mine(self.block_s)


def run_loaded(scenario):
    """Run a coroutine that uses a `LoadedNetwork`, and return its result."""
    loop, backend = CoreLoop(), AcceptAllBackend(default_backend())
    with (
        patch("agent.node_io.default_backend", lambda: backend),
        patch("aggregator.node.default_backend", lambda: backend),
    ):
        try:
            return loop.run_until_complete(scenario)
        finally:
            for core in loop.cores:
                core.step_s = 0.0
            while tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
            loop.close()
