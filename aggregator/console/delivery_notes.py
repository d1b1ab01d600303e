"""The deliveries of results, as extensions report them to the console. This module does no I/O.

A phase that completed on-chain has had no effect until its consumer has the result. The console therefore shows an
unfinished delivery in place of the phase's success.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from aggregator.console.formats import DisplayState, Icon
from hourglass.reasons import Reason
from hourglass.records.progress import CallAttempts
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, TxHash

SEVERITY = (Icon.FAILED, Icon.WARNING, Icon.RUNNING)
"""The icons of unfinished deliveries, worst first."""


@dataclass(frozen=True, slots=True)
class Receipt:
    """The transaction in which a consumer contract processed a result."""

    consumer: Address
    block: BlockNumber
    transaction: TxHash


@dataclass(frozen=True, slots=True)
class DeliveryNote:
    """The state of one phase's delivery to one consumer contract or feed."""

    execution_id: ExecutionId
    phase: PhaseIndex
    sentence: str
    unfinished: DisplayState | None = None
    """The state to show in place of a success, with an icon of `SEVERITY`. None if the consumer is up to date."""
    obstacle: Reason | None = None
    """Why no aggregator sends a stream's due value, if this node knows. `GET /progress` reports it."""
    revert_data: bytes = b""
    """The error with which a forwarder rejects the latest calls. `GET /progress` reports it."""
    attempts: CallAttempts | None = None
    receipt: Receipt | None = None

    @property
    def is_problem(self) -> bool:
        """True if the delivery has failed or was declined."""
        return self.unfinished is not None and self.unfinished.icon is not Icon.RUNNING


def worst_delivery(notes: Iterable[DeliveryNote]) -> DisplayState | None:
    """Return the state of the worst unfinished delivery, or None if there is none."""
    states = (note.unfinished for note in notes if note.unfinished is not None)
    return min(states, key=lambda state: SEVERITY.index(state.icon), default=None)


def with_deliveries(state: DisplayState, notes: Sequence[DeliveryNote]) -> DisplayState:
    """Return the state of a phase, an execution or a stream, given its deliveries. Its own failure takes precedence."""
    if state.icon is Icon.DONE:
        return worst_delivery(notes) or state
    if state.icon is Icon.RUNNING:
        return worst_delivery(note for note in notes if note.is_problem) or state
    return state


def phases_with_deliveries(
    states: Sequence[DisplayState], notes: Sequence[DeliveryNote]
) -> tuple[DisplayState, ...]:
    """Return the states of an execution's phases, given the execution's deliveries."""
    return tuple(
        with_deliveries(state, [note for note in notes if note.phase == index])
        for index, state in enumerate(states)
    )
