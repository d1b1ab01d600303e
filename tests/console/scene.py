"""A network with something to see: phases that agree, one that is contested, one that fails, one that waits."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from support.waiting import TIMEOUT_S, eventually

from aggregator.api.server import serve_status
from aggregator.approvals import Approvals
from aggregator.config import ConsoleConfig
from aggregator.console.node_data import ConsoleData
from aggregator.console.routes import Console
from aggregator.metrics import COMMON
from hourglass import Context, Workflow, stake_weighted_median
from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.metrics import MetricsExporter
from hourglass.monitoring.readiness import NodeDependencies, Readiness
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId

PRICES = (500_140, 500_120, 500_155, 500_090, 500_160)
SECOND_OPINION = 4
"""By index: the operator whose feed says something else."""
PAUSE_S = 0.06
"""Between one operator's answer and the next one's, so that the chart has something to show."""
UNSURE = b"DOGE/USD"
"""For which most operators find no price."""
HELD = b"SOL/USD"
"""For which all wait until they are let go."""


@dataclass(slots=True)
class Scene:
    """A running network and its console."""

    network: MemoryNetwork
    gate: asyncio.Event = field(default_factory=asyncio.Event)
    """Lets the handlers of `HELD` go on."""

    @property
    def url(self) -> str:
        """Of the console."""
        return f"http://127.0.0.1:{self.network.aggregator_nodes[0].port}/console/"

    def page_of(self, execution: ExecutionId) -> str:
        """Its address."""
        return f"{self.url}executions/0x{execution.hex()}"

    async def completed(self, payload: bytes) -> ExecutionId:
        """An execution that went well."""
        execution = await self.network.execute(payload)
        assert (await self.network.ended(execution, TIMEOUT_S)).status is ExecutionStatus.COMPLETED
        return execution

    async def failed(self) -> ExecutionId:
        """One whose second phase found no quorum by its deadline."""
        execution = await self.network.execute(UNSURE)
        await eventually(lambda: self.network.status(execution, 0) is PhaseStatus.COMPLETED, "phase 0")
        await eventually(lambda: len(self.network.refusals(execution)) >= len(PRICES) - 1, "the refusals")
        self.network.ledger.advance(61)
        assert (await self.network.ended(execution, TIMEOUT_S)).status is ExecutionStatus.FAILED
        return execution


@asynccontextmanager
async def scene(name: str = "price-oracle") -> AsyncIterator[Scene]:
    """Ready to be looked at. `name`: the workflow's."""
    gate = asyncio.Event()
    honest, dissenting = _workflow(name, gate, 0), _workflow(name, gate, -3)
    async with memory_network(honest, others={SECOND_OPINION: dissenting}) as network:
        await eventually(lambda: network.aggregator_nodes, "the aggregator")
        yield Scene(network, gate)


@asynccontextmanager
async def served(shown: Scene, config: ConsoleConfig) -> AsyncIterator[str]:
    """The address of another status API of the same aggregator, with a console of these settings."""
    node, network = shown.network.aggregator_nodes[0], shown.network
    approvals = Approvals(node.source)
    console = Console(ConsoleData(node.report, node.source, node.edges.changes, approvals), config)
    surroundings = NodeDependencies(network.chain, MemoryBus(network.hub))
    exposition = MetricsExporter(COMMON, config, surroundings, Readiness(lambda: None, ()), lambda: ())
    async with serve_status(node.report, approvals, exposition, ApiConfig(port=0), console) as port:
        yield f"http://127.0.0.1:{port}"


def _workflow(name: str, gate: asyncio.Event, error: int) -> Workflow:
    workflow = Workflow(name)
    order: dict[bytes, int] = {}

    def place(ctx: Context) -> int:
        return order.setdefault(bytes(ctx.operator), len(order)) + (SECOND_OPINION if error else 0)

    @workflow.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
    async def observe(ctx: Context) -> int:
        if ctx.payload == HELD:
            await gate.wait()
        await asyncio.sleep(PAUSE_S * place(ctx))
        return PRICES[place(ctx)]

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def bounds(ctx: Context) -> list[int]:
        await asyncio.sleep(PAUSE_S * (len(PRICES) - place(ctx)) / 2)
        if ctx.payload == UNSURE and place(ctx) > 0:
            raise ValueError("no price of <script>alert(1)</script> for " + ctx.payload.decode())
        return [490_000 + error, 510_000]

    @workflow.immediate(after=[observe, bounds], operator_set=1, threshold="66.67%", timeout=60)
    async def publish(ctx: Context) -> str:
        await asyncio.sleep(PAUSE_S * place(ctx))
        price = ctx.result(observe) + error
        return f"{ctx.payload.decode()}={price // 100}.{price % 100:02d}"

    return workflow
