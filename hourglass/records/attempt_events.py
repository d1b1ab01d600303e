"""Reconstructs phase attempts from contract events, pairing each attempt's start event with its end event."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Protocol

from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import (
    ConditionalTriggerActivated,
    PhaseCompleted,
    PhaseFailed,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowFailed,
    WorkflowRegistered,
)
from hourglass.workflow.execution.state import ExecutionState, PhaseStatus, apply_event
from hourglass.workflow.identifiers import ChainTime, ExecutionId, InputsHash, PhaseIndex


class HasEvent(Protocol):
    """A wrapper around a contract event, such as a `LoggedEvent` or an event in a recording."""

    @property
    def event(self) -> WorkflowEvent:
        """The decoded contract event."""
        ...


@dataclass(frozen=True, slots=True)
class PhaseInputs:
    """The inputs from which operators compute a phase's result."""

    hash: InputsHash
    """The hash of the inputs, which every signature commits to."""
    payload: bytes = b""
    dependency_results: tuple[tuple[PhaseIndex, bytes | None], ...] = ()
    trigger_data: bytes | None = None
    """The data with which a trigger source activated the phase, if any."""


@dataclass(frozen=True, slots=True)
class AttemptEvents[E: HasEvent]:
    """The events that started and ended one phase attempt."""

    started: PhaseStarted
    """The attempt's `PhaseStarted` event. Its `waiting` and `inputs_hash` fields include changes made by later events.
    """
    first: E
    """The event that started the attempt."""
    execution: ExecutionState
    """The execution's state after the attempt's latest event."""
    last: E | None = None
    """The event that ended the attempt or its whole execution. None if the attempt is still open."""
    is_overdue: bool = False
    """True if the events show that the deadline had passed when the attempt ended."""

    @property
    def completion_event(self) -> PhaseCompleted | None:
        """The completion event, or None if the attempt has no result."""
        event = None if self.last is None else self.last.event
        return event if isinstance(event, PhaseCompleted) else None

    def is_timed_out(self, now: ChainTime) -> bool:
        """Return True if the attempt missed its deadline, even if the timeout has not been reported on-chain.

        A skipped phase does not count as timed out, because its workflow continues without it.
        """
        return self.is_overdue or (self.last is None and self.started.deadline < now)

    def inputs(self, phase: PhaseDefinition) -> PhaseInputs:
        """Return the inputs from which operators computed this attempt's result."""
        return PhaseInputs(
            self.started.inputs_hash,
            self.execution.payload,
            self.execution.results(phase.dependencies),
            self.execution.phase(self.started.phase_index).trigger_data,
        )


def reconstruct_attempts[E: HasEvent](events: Iterable[E]) -> list[AttemptEvents[E]]:
    """Rebuild the phase attempts from contract events. Raises IllegalTransitionError.

    Ended attempts come first, in the order in which they ended. Open attempts follow.
    """
    executions: dict[ExecutionId, ExecutionState] = {}
    running: dict[ExecutionId, dict[PhaseIndex, AttemptEvents[E]]] = {}
    ended: list[AttemptEvents[E]] = []
    for entry in events:
        event = entry.event
        if isinstance(event, WorkflowRegistered):
            continue
        execution = executions[event.execution_id] = apply_event(executions.get(event.execution_id), event)
        open_attempts = running.setdefault(event.execution_id, {})
        match event:
            case PhaseStarted(phase_index=index):
                open_attempts[index] = AttemptEvents(event, entry, execution)
            case ConditionalTriggerActivated(phase_index=index):
                started = execution.phase(index).started
                assert started is not None, "a trigger is activated only after its phase has started"
                open_attempts[index] = replace(open_attempts[index], started=started, execution=execution)
            case PhaseCompleted() | PhaseTimedOut() | PhaseSkipped() | PhaseFailed() as end_event:
                is_overdue = isinstance(end_event, PhaseTimedOut)
                attempt = open_attempts.pop(
                    end_event.phase_index, None
                )  # A phase can be skipped without ever starting.
                if attempt is not None:
                    ended.append(replace(attempt, execution=execution, last=entry, is_overdue=is_overdue))
            case WorkflowCompleted() | WorkflowFailed() | WorkflowCancelled():
                for index, attempt in running.pop(event.execution_id).items():
                    is_overdue = execution.status_of(index, ChainTime(0)) is PhaseStatus.TIMED_OUT
                    ended.append(replace(attempt, execution=execution, last=entry, is_overdue=is_overdue))
            case _:
                pass
    return [*ended, *(attempt for by_phase in running.values() for attempt in by_phase.values())]
