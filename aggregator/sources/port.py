"""What the two sources of work have in common: `WorkflowStateMachine` has phases, `TaskMailbox` plain tasks.

A source folds its contract's events, says what takes a result at the moment, and reads what a session needs to open.
From there on a task is worked as the IMMEDIATE phase that it is: nobody who tallies, certifies or signs asks which of
the two it was.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Protocol

from aggregator.attempt.terms import AttemptTerms
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.past_events import Earlier
from hourglass.reasons import Reason
from hourglass.workflow.events import PhaseStarted
from hourglass.workflow.identifiers import BlockNumber, ChainTime


@dataclass(frozen=True, slots=True)
class OpenWork:
    """A phase attempt, or a task, that takes a result."""

    slot: ObservationSlot
    started: PhaseStarted


class WorkSource(Protocol):
    """One contract's work. Owned by the event loop; pure but for what it reads."""

    @property
    def name(self) -> str:
        """What logs call it."""
        ...

    async def begin(self, first: BlockNumber) -> None:
        """Forget all events; those from this block on come next. What was open stays so, if the contract says so."""
        ...

    def add(self, logged: Any) -> None:
        """Fold an event, if it is its contract's. Raises IllegalTransitionError if it fits no history."""
        ...

    def add_earlier(self, earlier: Earlier[Any]) -> None:
        """Fold what happened before all that is known. Raises IllegalTransitionError if it fits no history."""
        ...

    def rewind(self, first_removed: BlockNumber) -> None:
        """Everything from this block on never happened. Raises RewindError if that is too long ago."""
        ...

    def open_work(self, chain_time: ChainTime) -> Iterable[OpenWork]:
        """What takes a result now, or waits for its gate to open."""
        ...

    def is_pending(self, slot: ObservationSlot) -> bool:
        """Does it wait for others before it, in something that still runs?"""
        ...

    def may_wait(self, work: OpenWork) -> bool:
        """Can it be left to the aggregator whose turn is first? Not if that changes from tick to tick."""
        ...

    async def read_terms(self, work: OpenWork) -> AttemptTerms:
        """All that a session of it needs. Raises ChainError."""
        ...

    def why_no_session(self, slot: ObservationSlot) -> Reason:
        """Why no session takes an answer for this slot."""
        ...
