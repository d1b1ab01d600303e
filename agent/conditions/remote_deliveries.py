"""Checks whether results have been delivered on destination chains, for phases that wait for a delivery."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    ChainId,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)

MAX_CACHED_NUMBERS = 1_024
"""Maximum number of execution sequence numbers to cache. An evicted number is looked up again on the source chain."""


class DestinationChains(Protocol):
    """This operator's view of deliveries on destination chains."""

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Return True if the phase's result was delivered to the consumer on that chain. Raises ChainError."""
        ...


class ExecutionNumbers(Protocol):
    """The part of the source chain's `Deliveries` contract that the agent reads."""

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's sequence number. Raises ChainError."""
        ...


class DestinationReader(Protocol):
    """The part of a destination chain's `RemoteDeliveries` contract that the agent reads."""

    async def read_config(self) -> object:
        """Raise ChainError unless the endpoint serves the configured chain and contract. The result is not used."""
        ...

    async def is_delivered(self, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int) -> bool:
        """Return True if the phase's result in the execution with this number was delivered. Raises ChainError."""
        ...


@dataclass(slots=True)
class WatchedChains:
    """The destination chains listed in the agent's `chains` setting."""

    source: ExecutionNumbers | None = None
    """The source chain's `Deliveries` contract, which stores each execution's sequence number."""
    remotes: Mapping[ChainId, DestinationReader] = field(default_factory=dict)
    _numbers: BoundedCache[ExecutionId, int] = field(default_factory=lambda: BoundedCache(MAX_CACHED_NUMBERS))

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Return True if the result is delivered as of the destination chain's latest block.

        No confirmations are required, because aggregators resubmit a delivery that a reorg removes.
        """
        if self.source is None or chain_id not in self.remotes:
            raise ChainError(
                Reason.DELIVERIES_UNKNOWN, f"Chain {chain_id} is not listed in the agent's `chains` setting."
            )
        remote = self.remotes[chain_id]
        # Verify the endpoint first (cached): an endpoint for the wrong chain would report on the wrong contract.
        await remote.read_config()
        if execution_id not in self._numbers:
            self._numbers[execution_id] = await self.source.get_execution_number(execution_id)
        return await remote.is_delivered(workflow_id, phase_index, self._numbers[execution_id])


class AlwaysDelivered:
    """A stub for tests and replays that treats every cross-chain result as delivered."""

    async def is_delivered(
        self, chain_id: ChainId, workflow_id: WorkflowId, execution_id: ExecutionId, phase_index: PhaseIndex
    ) -> bool:
        """Return True."""
        return True
