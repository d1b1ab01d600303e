"""Whether results have taken effect on other chains, for phases that wait for it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainId, ExecutionId, PhaseIndex, WorkflowId

MAX_NUMBERS = 1_024
"""Executions whose numbers are remembered: to find one anew takes some hashing."""


class OtherChains(Protocol):
    """The other chains, as far as this operator sees them."""

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Has the consumer there acted on the phase's result? Raises ChainError if this operator can't tell."""
        ...


class ExecutionNumbers(Protocol):
    """The part of the source chain's `Deliveries` contract that the agent reads."""

    async def number_of(self, execution_id: ExecutionId) -> int:
        """Return the execution's sequence number. Raises ChainError."""
        ...


class DestinationChain(Protocol):
    """The part of a destination chain's `RemoteDeliveries` contract that the agent reads."""

    async def terms(self) -> object:
        """Raise ChainError unless the endpoint serves the configured chain and contract. The result is not used."""
        ...

    async def is_delivered(self, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int) -> bool:
        """Return True if the phase's result in the execution with this number was delivered. Raises ChainError."""
        ...


@dataclass(slots=True)
class WatchedChains:
    """Those that the agent's settings name."""

    home: ExecutionNumbers | None = None
    """On the workflow's own chain, which knows the executions' numbers."""
    remotes: Mapping[ChainId, DestinationChain] = field(default_factory=dict)
    _numbers: BoundedCache[ExecutionId, int] = field(default_factory=lambda: BoundedCache(MAX_NUMBERS))

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """The newest block there decides: what a reorg takes back is delivered again."""
        if self.home is None or chain_id not in self.remotes:
            raise ChainError(Reason.DELIVERIES_UNKNOWN, f"Its settings name no chain {chain_id} in `chains`.")
        remote = self.remotes[chain_id]
        # Once: an endpoint of a third chain would know nothing of the contract, or of another one there.
        await remote.terms()
        if execution_id not in self._numbers:
            self._numbers[execution_id] = await self.home.number_of(execution_id)
        return await remote.is_delivered(workflow_id, phase_index, self._numbers[execution_id])


class NoOtherChains:
    """There are none, as in tests and replays: what would go there counts as delivered."""

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Always."""
        return True
