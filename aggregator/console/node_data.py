"""The console's read-only access to the node and to cached chain data, and the pages that extensions build on it.

Chain reads have a short timeout. A page omits data that arrives late, and shows it on the next load.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from aiohttp import web

from aggregator.approvals import Approvals
from aggregator.console.delivery_notes import DeliveryNote
from aggregator.session_driver import SessionDriver
from aggregator.signals import ChangeSignal
from aggregator.sources.phases import PhaseSource
from aggregator.status_types import StreamStatus
from hourglass.chain.port import Block
from hourglass.records.names import Names
from hourglass.records.progress import Progress
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseEnd
from hourglass.workflow.execution.history import History
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, PhaseIndex, TxHash, WorkflowId

READ_TIMEOUT_S = 0.1


class ConsoleNode(Protocol):
    """The parts of the aggregator node that the console reads."""

    @property
    def head(self) -> Block | None:
        """The latest block whose events the node has read."""
        ...

    def evidence(self) -> list[dict[str, Any]]:
        """Return the stored equivocation evidence as JSON-compatible data."""
        ...

    def execution_status(self, execution_id: ExecutionId) -> dict[str, Any]:
        """Return an execution's status as JSON-compatible data, with `phases` as an asynchronous iterator."""
        ...

    def delivery_notes(
        self, executions: Collection[ExecutionId]
    ) -> Mapping[ExecutionId, Sequence[DeliveryNote]]:
        """Return the deliveries that the extensions know, for each of these executions that has any."""
        ...

    async def workflow_names(self, ids: Sequence[WorkflowId]) -> Mapping[WorkflowId, Names]:
        """Return each workflow's names, which are empty until its definition and its bundle have been read."""
        ...

    def streams(self) -> Sequence[StreamStatus]:
        """Return the status of each running stream, most urgent first."""
        ...

    async def progress(self, executions: Collection[ExecutionId]) -> Progress:
        """Return the response body of `GET /progress`."""
        ...

    def failing_quorums(
        self, executions: Collection[ExecutionId]
    ) -> Mapping[ExecutionId, Collection[PhaseIndex]]:
        """Return the open phases of these executions on which a quorum is failing, including stalled streams."""
        ...

    def problem_codes(
        self, executions: Collection[ExecutionId]
    ) -> Mapping[ExecutionId, Mapping[PhaseIndex, Sequence[str]]]:
        """Return the reason code of each operator that did not sign, for the undecided attempts that have closed."""
        ...

    def closed_attempts(self) -> Sequence[SessionDriver]:
        """Return the closed phase attempts and tasks that are still in memory, oldest first."""
        ...

    def mailbox_tasks(self) -> Sequence[SessionDriver] | None:
        """Return the open and recent TaskMailbox tasks, oldest first, or None if the node serves no tasks."""
        ...


@dataclass(frozen=True, slots=True)
class ConsoleData:
    """The data sources from which console pages are built."""

    node: ConsoleNode
    source: PhaseSource
    changes: ChangeSignal
    approvals: Approvals

    @property
    def history(self) -> History:
        """The node's history of executions."""
        return self.source.history

    @property
    def now(self) -> ChainTime:
        """The timestamp of the head block, or 0 before the first block is read."""
        return ChainTime(0) if self.node.head is None else self.node.head.timestamp

    async def definitions(self, ids: Iterable[WorkflowId]) -> Mapping[WorkflowId, WorkflowDefinition]:
        """Return the workflow definitions that are cached or can be read within the timeout."""
        return await self.source.definitions.look_up(ids, READ_TIMEOUT_S)

    async def phase_transactions(self, execution_id: ExecutionId) -> Mapping[PhaseIndex, TxHash]:
        """Return the transactions that ended phases, as far as they are cached or can be read within the timeout."""
        events = self.history.events.get(execution_id, ())
        keys = {
            event.phase_index: (block, execution_id) for block, event in events if isinstance(event, PhaseEnd)
        }
        transactions = await self.source.transactions.look_up(keys.values(), READ_TIMEOUT_S)
        return {
            index: transactions[key][index]
            for index, key in keys.items()
            if index in transactions.get(key, ())
        }

    def version(self, workflow_id: WorkflowId) -> int | None:
        """Return a workflow's version number, or None until `definitions` has read the workflow."""
        workflow = self.source.known_workflow(workflow_id)
        return None if workflow is None else workflow.version

    async def block_timestamps(self, blocks: Iterable[BlockNumber]) -> Mapping[BlockNumber, ChainTime]:
        """Return the block timestamps that are cached or can be read within the timeout."""
        return await self.source.times.look_up(blocks, READ_TIMEOUT_S)


@dataclass(frozen=True, slots=True)
class ConsolePage:
    """A page that an extension adds to the console."""

    path: str
    """An aiohttp route pattern below `/console/`."""
    section: str
    """Identifies the navigation link that is highlighted on this page."""
    template: Path
    """A Jinja template, which can extend `base.html`."""
    load: Callable[[ConsoleData, web.Request], Awaitable[Mapping[str, object] | None]]
    """Returns the template's values, or None for a 404 response."""
    link_title: str | None = None
    """The text of the page's link in the navigation bar, or None for no link."""
    not_found: Path | None = None
    """The template of the 404 response."""


@dataclass(frozen=True, slots=True)
class ConsoleSection:
    """A section that an extension adds to the top of the console's first page."""

    title: str
    template: Path
    """A Jinja template, which receives the loaded value as `section`."""
    load: Callable[[ConsoleData, str], Awaitable[object | None]]
    """Returns the section's data for a search query, or None to omit the section. Other page views wait meanwhile."""
