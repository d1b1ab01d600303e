"""The state of one execution, derived from contract events.

The contract is the source of truth, and this module mirrors it. After a restart or a reorg, replaying the events
reproduces the contract's state.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum
from types import MappingProxyType

from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import (
    ConditionalTriggerActivated,
    ExecutionEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseFellBack,
    PhaseGivenUp,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, PhaseIndex, WorkflowId


class PhaseStatus(IntEnum):
    """The status of a phase. The values up to SKIPPED match the contract's enum."""

    PENDING = 0
    """The phase has not started. An ordinary phase waits for its dependencies. A fallback waits until the phase that it
    replaces fails.
    """
    ACTIVE = 1
    """Operators are executing the phase, and the contract accepts a result until the deadline."""
    COMPLETED = 2
    """A certified result is on-chain."""
    FAILED = 3
    """The phase could not start: its operator set had no usable table, or earlier results make its condition false."""
    CONDITIONAL_WAITING = 4
    """The phase is waiting for a trigger source to prove that its condition holds."""
    TIMED_OUT = 5
    """The deadline passed without a certified result. Nodes infer this status from the block time, even before the
    contract emits an event.
    """
    SKIPPED = 6
    """The condition did not hold by the deadline, or earlier results make it false. The execution continues without the
    phase.
    """
    INTERRUPTED = 7
    """The execution failed or was cancelled while the phase was open. The contract itself never returns this value."""


class ExecutionStatus(IntEnum):
    """The status of an execution. The values match the contract's enum."""

    NONE = 0
    """The contract has no execution with this ID."""
    RUNNING = 1
    """At least one phase is active or waiting for a trigger."""
    COMPLETED = 2
    """Every phase is resolved: it completed, was skipped, or failed under a policy that lets the execution continue."""
    FAILED = 3
    """A phase failed permanently, or the execution's deadline passed. The contract accepts no more results."""
    CANCELLED = 4
    """The initiator cancelled the execution."""


OPEN = frozenset({PhaseStatus.ACTIVE, PhaseStatus.CONDITIONAL_WAITING})
"""The statuses of an attempt in progress, which ends at its deadline."""

TRANSITIONS: Mapping[PhaseStatus, frozenset[PhaseStatus]] = MappingProxyType(
    {
        PhaseStatus.PENDING: OPEN | {PhaseStatus.FAILED, PhaseStatus.SKIPPED},
        PhaseStatus.ACTIVE: frozenset(
            {PhaseStatus.COMPLETED, PhaseStatus.TIMED_OUT, PhaseStatus.SKIPPED, PhaseStatus.INTERRUPTED}
        ),
        PhaseStatus.CONDITIONAL_WAITING: frozenset(
            {PhaseStatus.ACTIVE, PhaseStatus.TIMED_OUT, PhaseStatus.SKIPPED, PhaseStatus.INTERRUPTED}
        ),
        # The next attempt starts, or fails to start because there is no usable operator table.
        PhaseStatus.TIMED_OUT: OPEN | {PhaseStatus.FAILED},
        PhaseStatus.COMPLETED: frozenset(),
        PhaseStatus.FAILED: frozenset(),
        PhaseStatus.SKIPPED: frozenset(),
        PhaseStatus.INTERRUPTED: frozenset(),
    }
)
"""The status changes that a phase may make. The contract follows the same rules."""

EXECUTION_TRANSITIONS: Mapping[ExecutionStatus, frozenset[ExecutionStatus]] = MappingProxyType(
    {
        ExecutionStatus.NONE: frozenset({ExecutionStatus.RUNNING}),
        ExecutionStatus.RUNNING: frozenset(
            {ExecutionStatus.COMPLETED, ExecutionStatus.FAILED, ExecutionStatus.CANCELLED}
        ),
        ExecutionStatus.COMPLETED: frozenset(),
        ExecutionStatus.FAILED: frozenset(),
        ExecutionStatus.CANCELLED: frozenset(),
    }
)


class IllegalTransitionError(ValueError):
    """Raised when contract events arrive in an impossible order. Either the contract has a bug, or some blocks were not
    read.
    """


@dataclass(frozen=True, slots=True)
class PhaseState:
    """The state of one phase in one execution. `started` and `completed` are None until those events occur."""

    status: PhaseStatus = PhaseStatus.PENDING
    started: PhaseStarted | None = None
    """The event that started the phase's latest attempt. If a trigger arrives later, the stored `inputs_hash` is
    updated.
    """
    completed: PhaseCompleted | None = None
    trigger_data: bytes | None = None
    """The data with which a trigger source activated the phase, or None if none has."""
    given_up: bool = False
    """True if the phase failed permanently and its dependents continue without its result."""
    fallback: PhaseIndex | None = None
    """The fallback phase that replaced this phase after it failed permanently."""


NOT_STARTED = PhaseState()
"""The initial state of every phase."""


@dataclass(frozen=True, slots=True)
class ExecutionState:
    """The state of one execution. `phases` contains only phases that have events; all other phases are PENDING."""

    execution_id: ExecutionId
    workflow_id: WorkflowId
    initiator: Address
    payload: bytes
    status: ExecutionStatus = ExecutionStatus.RUNNING
    phases: Mapping[PhaseIndex, PhaseState] = field(default_factory=dict)

    def phase(self, index: PhaseIndex) -> PhaseState:
        """Return the state of a phase, which is PENDING if the phase has no events yet."""
        return self.phases.get(index, NOT_STARTED)

    @property
    def open_phases(self) -> tuple[PhaseIndex, ...]:
        """The phases with an attempt in progress, including overdue attempts not yet marked as timed out."""
        if self.status is not ExecutionStatus.RUNNING:
            return ()
        return tuple(sorted(i for i, phase in self.phases.items() if phase.status in OPEN))

    def status_of(self, index: PhaseIndex, now: ChainTime) -> PhaseStatus:
        """Return the status to show for a phase at block time `now`. No phase of an ended execution is open."""
        phase = self.phase(index)
        if self.status is ExecutionStatus.RUNNING or phase.status not in OPEN or phase.started is None:
            return status_at(phase, now)
        # The first timeout may fail the execution, so that equally late phases get no event of their own.
        failed = (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED) if self.status is ExecutionStatus.FAILED else ()
        missed = (run.started for run in self.phases.values() if run.status in failed)
        is_overdue = any(started and started.deadline >= phase.started.deadline for started in missed)
        return PhaseStatus.TIMED_OUT if is_overdue else PhaseStatus.INTERRUPTED

    def is_resolved(self, index: PhaseIndex) -> bool:
        """Return True if the phases that depend on this phase may start.

        The phase must have completed, been skipped, or failed with `on_failure="continue"`. If a fallback replaced the
        phase, the same test applies to the fallback.
        """
        phase = self.phase(index)
        if phase.fallback is not None:
            return self.is_resolved(phase.fallback)
        return phase.given_up or phase.status in (PhaseStatus.COMPLETED, PhaseStatus.SKIPPED)

    def results(self, indices: tuple[PhaseIndex, ...]) -> tuple[tuple[PhaseIndex, bytes | None], ...]:
        """Return the result of each given phase, or None for a phase without a result.

        If a fallback replaced a phase, the fallback's result is used. Raises IllegalTransitionError if a phase has no
        final outcome yet.
        """
        return tuple((index, self._result_or_fallback(index)) for index in indices)

    def _result_or_fallback(self, index: PhaseIndex) -> bytes | None:
        phase = self.phase(index)
        if phase.fallback is not None:
            return self._result_or_fallback(phase.fallback)
        if not self.is_resolved(index):
            raise IllegalTransitionError(f"phase {index} is not resolved")
        return phase.completed.result if phase.completed is not None else None


def apply_event(execution: ExecutionState | None, event: ExecutionEvent) -> ExecutionState:
    """Return the execution's state after `event`. Pass None as the state for the first event.

    Raises IllegalTransitionError if the event is not valid in the current state.
    """
    match event:
        case WorkflowExecutionStarted(execution_id, workflow_id, initiator, payload):
            if execution is not None:
                raise IllegalTransitionError(f"execution {execution_id.hex()} has a second start event")
            return ExecutionState(execution_id, workflow_id, initiator, payload)
        case _ if execution is None:
            raise IllegalTransitionError(
                f"received an event for execution {event.execution_id.hex()}, which never started"
            )
        case WorkflowCompleted():
            return _end_execution(execution, ExecutionStatus.COMPLETED)
        case WorkflowFailed():
            return _end_execution(execution, ExecutionStatus.FAILED)
        case WorkflowCancelled():
            return _end_execution(execution, ExecutionStatus.CANCELLED)
        case _:
            after = _apply_phase_event(execution.phase(event.phase_index), event)
            return _copy_execution_state(
                execution, execution.status, {**execution.phases, event.phase_index: after}
            )


def _copy_execution_state(
    execution: ExecutionState, status: ExecutionStatus, phases: Mapping[PhaseIndex, PhaseState]
) -> ExecutionState:
    """Copy the execution with a new status and phases. This is ten times faster than `dataclasses.replace`."""
    return ExecutionState(
        execution.execution_id, execution.workflow_id, execution.initiator, execution.payload, status, phases
    )


PhaseEvent = (
    PhaseStarted
    | ConditionalTriggerActivated
    | PhaseCompleted
    | PhaseFailed
    | PhaseTimedOut
    | PhaseSkipped
    | PhaseFellBack
    | PhaseGivenUp
)


def _apply_phase_event(phase: PhaseState, event: PhaseEvent) -> PhaseState:
    match event:
        case PhaseStarted(waiting=True):
            return _transition_phase(phase, event, PhaseStatus.CONDITIONAL_WAITING, started=event)
        case PhaseStarted():
            return _transition_phase(phase, event, PhaseStatus.ACTIVE, started=event)
        case ConditionalTriggerActivated(data=data, inputs_hash=inputs):
            if phase.started is None:
                raise IllegalTransitionError(f"phase {event.phase_index} was triggered before it started")
            started = replace(phase.started, inputs_hash=inputs, waiting=False)
            return _transition_phase(phase, event, PhaseStatus.ACTIVE, started=started, trigger_data=data)
        case PhaseCompleted():
            return _transition_phase(phase, event, PhaseStatus.COMPLETED, completed=event)
        case PhaseFailed():
            return _transition_phase(phase, event, PhaseStatus.FAILED)
        case PhaseTimedOut():
            return _transition_phase(phase, event, PhaseStatus.TIMED_OUT)
        case PhaseSkipped():
            return _transition_phase(phase, event, PhaseStatus.SKIPPED)
        case PhaseFellBack(fallback_phase=fallback):
            return _record_failure_outcome(phase, event, fallback=fallback)
        case PhaseGivenUp():
            return _record_failure_outcome(phase, event, given_up=True)


def _transition_phase(
    phase: PhaseState,
    event: PhaseEvent,
    status: PhaseStatus,
    *,
    started: PhaseStarted | None = None,
    completed: PhaseCompleted | None = None,
    trigger_data: bytes | None = None,
) -> PhaseState:
    if status not in TRANSITIONS[phase.status] or phase.given_up or phase.fallback is not None:
        raise IllegalTransitionError(
            f"phase {event.phase_index} cannot change from {phase.status.name} to {status.name}"
        )
    return PhaseState(
        status,
        started or phase.started,
        completed or phase.completed,
        phase.trigger_data if trigger_data is None else trigger_data,
    )


def _record_failure_outcome(phase: PhaseState, event: PhaseEvent, **changes: object) -> PhaseState:
    """Record that a failed phase was given up or replaced by its fallback. This can happen only once, and the phase
    keeps its status.
    """
    if phase.status not in (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED):
        raise IllegalTransitionError(
            f"cannot apply the failure policy of phase {event.phase_index}, because its status is "
            f"{phase.status.name}"
        )
    if phase.given_up or phase.fallback is not None:
        raise IllegalTransitionError(f"the failure policy of phase {event.phase_index} was already applied")
    return replace(phase, **changes)  # type: ignore[arg-type]


def _end_execution(execution: ExecutionState, status: ExecutionStatus) -> ExecutionState:
    if status not in EXECUTION_TRANSITIONS[execution.status]:
        raise IllegalTransitionError(
            f"an execution cannot change from {execution.status.name} to {status.name}"
        )
    return _copy_execution_state(execution, status, execution.phases)


def startable_phases(execution: ExecutionState, definition: WorkflowDefinition) -> tuple[PhaseIndex, ...]:
    """Return the PENDING phases whose dependencies are all resolved. The contract starts these phases next.

    Fallback phases are excluded, because they start only when their primary phase fails.
    """
    if execution.status is not ExecutionStatus.RUNNING:
        return ()
    fallbacks = definition.fallbacks
    return tuple(
        PhaseIndex(index)
        for index, phase in enumerate(definition.phases)
        if index not in fallbacks
        and execution.phase(PhaseIndex(index)).status is PhaseStatus.PENDING
        and all(execution.is_resolved(i) for i in phase.dependencies)
    )


def status_at(phase: PhaseState, now: ChainTime) -> PhaseStatus:
    """Return the phase's status at block time `now`. An open phase past its deadline counts as TIMED_OUT."""
    if phase.status in OPEN and phase.started is not None and now > phase.started.deadline:
        return PhaseStatus.TIMED_OUT
    return phase.status
