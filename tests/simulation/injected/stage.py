"""An in-memory network in which any node may be hurt, and whoever asks why."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial

import aiohttp
from support.waiting import eventually

from agent.handlers import Handlers
from agent.node import AgentNode
from hourglass import Context, Workflow
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.records.explanation import Explanation, explain_execution
from hourglass.records.sources import Sources
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import Link, MemoryBus
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.network import ADMIN, MemoryNetwork
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex

HTTP_OK = 200


async def is_ready(port: int | None) -> bool:
    async with aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/readyz") as response:
        return response.status == HTTP_OK


@dataclass(slots=True)
class Stage:
    """One network, and the hands that hurt it."""

    network: MemoryNetwork
    others: list[Workflow] = field(default_factory=list)
    answers: list[Explanation] = field(default_factory=list)
    """All that `why` has said."""

    async def until_up(self) -> None:
        """Every node takes requests."""
        await eventually(
            lambda: (
                len(self.network.agent_nodes) >= len(self.network.operators) and self.network.aggregator_nodes
            )
        )

    async def settle(self) -> None:
        """All is well again: every aggregator says that it is ready, and what is started completes."""
        quick = Workflow("quick")

        @quick.immediate(operator_set=1, threshold="66.67%", timeout=600)
        async def answer(ctx: Context) -> int:
            return 1

        await self.network.ended(await self.execute(quick))
        for node in self.network.aggregator_nodes:
            await eventually(partial(is_ready, node.port), "a ready aggregator")

    def node(self, index: int) -> AgentNode:
        """An operator's agent."""
        return self.network.agent_nodes[self.network.operators[index]]

    def bus_of(self, index: int) -> MemoryBus:
        """Its connection."""
        bus = self.node(index).connections.bus
        assert isinstance(bus, MemoryBus)
        return bus

    def cut(self, index: int, link: Link) -> None:
        """Break its wire, or a half of it."""
        bus = self.bus_of(index)
        bus.link, bus.publish_timeout_s = link, 0.2

    async def execute(self, workflow: Workflow, payload: bytes = b"") -> ExecutionId:
        """Start a workflow that all agents serve from now on."""
        sender, definition = TransactionSender(MemoryChain(self.network.ledger), ADMIN), workflow.compile()
        self.others.append(workflow)
        served = {definition_hash(workflow.compile()): workflow for workflow in self.others}
        for node in self.network.agent_nodes.values():
            node.connections.handlers = Handlers(DirectPerformer(served), 600)
        receipt = await sender.send(RegisterWorkflow(definition))
        (registered,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowRegistered))
        receipt = await sender.send(ExecuteWorkflow(registered.workflow_id, payload))
        (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))
        return started.execution_id

    @contextmanager
    def endpoint_refuses(self, method: str, reason: Reason) -> Iterator[None]:
        """Every node's endpoint says no to this; theirs is not the one that `why` asks."""

        async def before(asked: str) -> None:
            if method in ("", asked):
                raise ChainError(reason)

        self.network.chain.before, kept = before, self.network.chain.before
        try:
            yield
        finally:
            self.network.chain.before = kept

    async def why(
        self, execution: ExecutionId, phase: int | None = None, attempt: int | None = None
    ) -> Explanation:
        """What `hourglass why` answers."""
        log = EventLog(MemoryChain(self.network.ledger))
        await log.read()
        urls = [f"http://127.0.0.1:{node.port}" for node in self.network.aggregator_nodes if node.port]
        sources = Sources(urls, names=self.names, bus=MemoryBus(self.network.hub, 0.2))
        index = None if phase is None else PhaseIndex(phase)
        answer = await explain_execution(log, sources, execution, index, attempt)
        self.answers.append(answer)
        return answer

    @property
    def names(self) -> dict[str, str]:
        """Operators' names by address."""
        return {str(who): f"operator-{number}" for number, who in enumerate(self.network.operators, start=1)}

    async def until(self, execution: ExecutionId, holds: Callable[[Explanation], bool]) -> Explanation:
        """Return the first explanation that satisfies `holds`."""

        async def explain() -> Explanation | None:
            answer = await self.why(execution)
            return answer if holds(answer) else None

        return await eventually(explain, "the explanation", details=lambda: self.answers[-1:])
