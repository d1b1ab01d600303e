"""What the console reads from its node, and the little that it asks the chain for.

Pages never wait long for an endpoint. They leave out what does not come in time, and have it the next time.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from aggregator.approvals import Approvals
from aggregator.change_signal import ChangeSignal
from aggregator.metrics import Worked
from aggregator.sources.phases import PhaseSource
from hourglass.chain.port import Block
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.history import History
from hourglass.workflow.identifiers import (
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)

PATIENCE_S = 0.1


class ConsoleNode(Protocol):
    """The node."""

    @property
    def head(self) -> Block | None:
        """The newest block whose events it has read."""
        ...

    def evidence(self) -> list[dict[str, Any]]:
        """Pieces of evidence, as plain data."""
        ...

    def execution_status(self, execution_id: ExecutionId) -> dict[str, Any]:
        """One execution, as plain data; `phases` is an asynchronous iterator."""
        ...

    def result_states(self, execution_id: ExecutionId) -> Mapping[PhaseIndex, str]:
        """Return the extensions' state of each result of an execution."""
        ...

    def phase_notes(self, execution_id: ExecutionId) -> Sequence[tuple[PhaseIndex, str]]:
        """Return the extensions' notes on the phases of an execution."""
        ...

    def over(self) -> Sequence[Worked]:
        """Phase attempts and tasks that are over and remembered, oldest first."""
        ...

    def plain_tasks(self) -> Sequence[Worked] | None:
        """Tasks that are worked or remembered, oldest first; None where none are served."""
        ...


@dataclass(frozen=True, slots=True)
class ConsoleData:
    """One node's."""

    node: ConsoleNode
    source: PhaseSource
    changes: ChangeSignal
    approvals: Approvals

    @property
    def history(self) -> History:
        """Every execution."""
        return self.source.history

    @property
    def now(self) -> ChainTime:
        """The chain's time."""
        return ChainTime(0) if self.node.head is None else self.node.head.timestamp

    async def definitions(self, ids: Iterable[WorkflowId]) -> Mapping[WorkflowId, WorkflowDefinition]:
        """Those that the chain gives in time."""
        return await self.source.definitions.look_up(ids, PATIENCE_S)

    async def times(self, blocks: Iterable[BlockNumber]) -> Mapping[BlockNumber, ChainTime]:
        """The blocks' timestamps, if the chain gives them in time."""
        return await self.source.times.look_up(blocks, PATIENCE_S)
