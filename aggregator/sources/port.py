"""The interface shared by the two work sources: `WorkflowStateMachine` phases and `TaskMailbox` tasks.

A source applies its contract's events, lists what currently accepts a result, and reads the parameters that a session
needs. A task is then processed as an IMMEDIATE phase, with the same code for tallying and certifying.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Protocol

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import BlockNumber, ChainTime


@dataclass(frozen=True, slots=True)
class OpenWork:
    """A phase attempt or task that is open on-chain."""

    slot: ObservationSlot
    started: PhaseStarted


class WorkSource(Protocol):
    """Tracks the open work of one contract. Use it only from the event loop."""

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Discard all events before the history is read again from block `first`.

        Work that is still open according to the contract is kept.
        """
        ...

    def add(self, logged: Any) -> None:
        """Apply an event from this source's contract. Raises IllegalTransitionError if it contradicts the history."""
        ...

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Apply backfilled events. Raises IllegalTransitionError if they contradict the history."""
        ...

    def rewind(self, first_removed: BlockNumber) -> None:
        """Undo the events from block `first_removed` onward. Raises RewindError if the reorg is too deep."""
        ...

    def list_open_work(self, chain_time: ChainTime) -> Iterable[OpenWork]:
        """Return the work that currently accepts a result or is waiting for its trigger."""
        ...

    def is_pending(self, slot: ObservationSlot) -> bool:
        """Return True if the slot's phase has not started yet and its execution is running."""
        ...

    def can_defer_to_leader(self, work: OpenWork) -> bool:
        """Return True if a backup aggregator may leave this work to the leader at first.

        The result is False for a phase with ticks, because every aggregator may have to lead some of the ticks.
        """
        ...

    async def read_context(self, work: OpenWork) -> AttemptContext:
        """Read the parameters needed to open a session for this work. Raises ChainError."""
        ...

    def missing_session_reason(self, slot: ObservationSlot) -> Reason:
        """Return the reason for rejecting a response whose slot has no session."""
        ...
