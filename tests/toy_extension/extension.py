"""An extension with a job, a metric and a route. It totals the payload sizes of started executions.

To ship an extension like this, move its folder to `hourglass/extensions/` and add it to `aggregator_extensions` in
`aggregator/extensions/registry.py`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from aiohttp import web
from prometheus_client.metrics_core import Metric as Family

from aggregator.extension import Extension, Job, NodeCore
from aggregator.metrics import GAUGE, define_metric
from aggregator.work.base import Work
from aggregator.work.retries import RetryPolicy, RetryState
from hourglass.chain.port import Chain
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.identifiers import ExecutionId

PAYLOAD_BYTES = define_metric(
    "payload_bytes", GAUGE, "Total payload size of the executions that this node has seen."
)
BACKOFF = RetryPolicy(initial_backoff_s=1.0, max_backoff_s=60.0)


@dataclass(eq=False)
class Measurement:
    """An execution whose payload has not been read yet."""

    execution_id: ExecutionId
    progress: RetryState


@dataclass(eq=False, kw_only=True)
class MeasurePayloads(Work[Measurement]):
    """Reads the payload of each new execution. `Work` schedules the reads, and retries them after a ChainError."""

    chain: Chain
    pending: dict[ExecutionId, Measurement] = field(default_factory=dict)
    total_bytes: int = 0

    def add(self, logged: object) -> None:
        if isinstance(logged, LoggedEvent) and isinstance(logged.event, WorkflowExecutionStarted):
            execution_id = logged.event.execution_id
            self.pending.setdefault(execution_id, Measurement(execution_id, RetryState(self.now, BACKOFF)))

    def pending_items(self) -> Iterable[Measurement]:
        return self.pending.values()

    async def process_item(self, measurement: Measurement) -> None:
        execution = await self.chain.execution(measurement.execution_id)
        del self.pending[measurement.execution_id]
        if execution is not None:
            self.total_bytes += len(execution.payload)


class PayloadSizes(Extension):
    """The class is its own factory, because its constructor takes only the core."""

    def __init__(self, core: NodeCore) -> None:
        self._job = MeasurePayloads(
            name="payloads", turns=core.turns, stopping=core.stopping, chain=core.chain
        )

    def jobs(self) -> Sequence[Job]:
        return [self._job]

    def metrics(self) -> Iterable[Family]:
        return [PAYLOAD_BYTES.with_value(self._job.total_bytes)]

    def routes(self) -> Sequence[web.RouteDef]:
        return [web.get("/payloads", self._serve_total)]

    async def _serve_total(self, _: web.Request) -> web.Response:
        return web.json_response({"total_bytes": self._job.total_bytes})
