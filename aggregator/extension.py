"""The interface between the aggregator and the features that are built on it.

`aggregator.node.run` calls each `ExtensionFactory` once with the node's `NodeCore`, and runs the resulting `Extension`.
The production list is in `aggregator/extensions/registry.py`. `tests/toy_extension` is a minimal example.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from aiohttp import web
from prometheus_client.metrics_core import Metric as Family

from aggregator.config import AggregatorConfig
from aggregator.console.delivery_notes import DeliveryNote
from aggregator.console.node_data import ConsolePage, ConsoleSection
from aggregator.event_dispatcher import EventSubscriber
from aggregator.leader_rotation import LeaderRotation
from aggregator.report_signatures import ReportSignatures
from aggregator.sending.sending_order import SendingOrder
from aggregator.session_driver import SessionDependencies
from aggregator.signals import Signal
from aggregator.sources.phases import PhaseSource
from aggregator.streams.latest import Streams
from aggregator.tables.outlook import TableOutlook
from aggregator.work.phases import PhaseWork
from aggregator.work.speculation import SpeculativeExecutor
from aggregator.work.ticking_streams import TickingStreams
from hourglass.chain.calls import Call
from hourglass.chain.port import Chain, EventContract
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ExecutionId

TrustCheck = Callable[[RegisteredWorkflow, RegisteredWorkflow], Awaitable[bool]]


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeCore:
    """The components of a node that extensions build on."""

    config: AggregatorConfig
    chain: Chain
    sender: TransactionSender
    """The transaction sender for the node's account.

    Extensions should send transactions through `order` instead, which applies priorities and spending limits.
    """
    order: SendingOrder
    turns: LeaderRotation
    """The leader rotation."""
    edges: SessionDependencies
    """The bus, signature verification and other I/O dependencies."""
    reports: ReportSignatures
    """Collects operators' signatures of reports and handovers."""
    source: PhaseSource
    """The source of data about executions, their workflows and their sponsors."""
    phases: PhaseWork
    speculation: SpeculativeExecutor
    streams: Streams
    ticking: TickingStreams
    outlook: TableOutlook
    """The forecast behind the table alerts. Add to its `sources` what the extension needs of operator tables."""
    missed_events: Signal[[]]
    """A signal that makes the node reread the chain's history. Emit it when an RPC endpoint has omitted events."""
    stopping: asyncio.Event
    """An event that is set at shutdown, when the node must stop sending new transactions."""
    delivery_checks: list[Callable[[ExecutionId], Awaitable[bool]]] = field(default_factory=list)
    """Functions that return True while an execution's result may be on its way to a consumer on the source chain that
    would accept the next execution's too. They raise ChainError.
    """
    trust_checks: list[TrustCheck] = field(default_factory=list)
    """Functions that take a running version and its successor, and return False if a consumer distrusts the latter."""


class Job(EventSubscriber, Protocol):
    """A background task that receives the chain's events. Subclass `aggregator.work.base.Work` to write one."""

    name: str

    async def run(self, group: asyncio.TaskGroup) -> None:
        """Run until cancelled. Tasks created in `group` are drained when the node stops."""
        ...


class Extension(Protocol):
    """A feature of the aggregator. Subclass it and override the methods that you need: the defaults add nothing."""

    def jobs(self) -> Sequence[Job]:
        """Return the jobs that the node runs."""
        return ()

    def contracts(self) -> Sequence[EventContract[Any]]:
        """Return the contracts whose events the jobs need, besides the state machine."""
        return ()

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return a metric label for each contract call that the extension makes.

        The transactions metric reports each value in its `call` label.
        """
        return {}

    async def classify_sponsor(self, call: Call) -> TransactionCause | None:
        """Return the sponsor category of a contract call that this extension makes, or None for any other call.

        The category determines which spending limit applies. A call that no extension classifies counts as
        `TransactionCause.CREATOR`.
        """
        return None

    def metrics(self) -> Iterable[Family]:
        """Return the current values for `GET /metrics`."""
        return ()

    def routes(self) -> Sequence[web.RouteDef]:
        """Return routes for the status API. The node applies the API's access control to them."""
        return ()

    def execution_status(self, execution_id: ExecutionId) -> Mapping[str, object]:
        """Return additional keys for `GET /executions/{id}`."""
        return {}

    def console_pages(self) -> Sequence[ConsolePage]:
        """Return additional pages for the console."""
        return ()

    def console_sections(self) -> Sequence[ConsoleSection]:
        """Return sections for the top of the console's first page."""
        return ()

    def delivery_notes(self, executions: Collection[ExecutionId]) -> Iterable[DeliveryNote]:
        """Return the state of each delivery of these executions' results, for the console."""
        return ()


ExtensionFactory = Callable[[NodeCore], Extension]
