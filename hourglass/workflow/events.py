"""The events of `WorkflowStateMachine`, as frozen values.

`hourglass.workflow.execution.apply` folds them into an execution's state. Names and meanings are the contract's.
"""

from dataclasses import dataclass

from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainTime,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    TxHash,
    WorkflowId,
)

MAX_REWIND_BLOCKS = 256
"""The least depth of reorgs that followers can undo. `block_time.REWIND` gives more on fast chains."""


@dataclass(frozen=True, slots=True)
class WorkflowRegistered:
    """A definition was stored. Its phases are read with `Chain.workflow`."""

    workflow_id: WorkflowId
    creator: Address
    name: str
    version: int
    definition_hash: bytes


@dataclass(frozen=True, slots=True)
class WorkflowExecutionStarted:
    """An execution began; its root phases start in the same transaction."""

    execution_id: ExecutionId
    workflow_id: WorkflowId
    initiator: Address
    payload: bytes


@dataclass(frozen=True, slots=True)
class PhaseStarted:
    """A phase attempt started, with everything that its signatures commit to.

    If the attempt first waits for a trigger, the contract logs `ConditionalTriggerSet` instead.
    """

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    deadline: ChainTime
    inputs_hash: InputsHash
    waiting: bool = False
    """Whether it accepts results only after `ConditionalTriggerActivated`."""


@dataclass(frozen=True, slots=True)
class ConditionalTriggerActivated:
    """A source triggered a waiting phase. Its data is now one of the phase's inputs."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    source: Address
    data: bytes
    inputs_hash: InputsHash


@dataclass(frozen=True, slots=True)
class PhaseCompleted:
    """The contract accepted a certificate. Later phases use `result` as input."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    round: Round
    result: bytes
    signed_weight: int
    total_weight: int
    submitter: Address


@dataclass(frozen=True, slots=True)
class PhaseFailed:
    """A phase could not start: its operator set has no usable table, or earlier results rule out its condition. `error`
    is the contract's error."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    error: str


@dataclass(frozen=True, slots=True)
class PhaseTimedOut:
    """The contract was told that an active phase's deadline had passed."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    deadline: ChainTime


@dataclass(frozen=True, slots=True)
class PhaseSkipped:
    """The condition did not hold by the deadline, and the workflow continues without the phase.

    A phase that never started was skipped at once, since earlier results rule out its condition.
    """

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt


@dataclass(frozen=True, slots=True)
class PhaseFellBack:
    """A phase failed finally, and its fallback starts next."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    fallback_phase: PhaseIndex


@dataclass(frozen=True, slots=True)
class PhaseGivenUp:
    """A phase failed finally, and its dependents continue without its result."""

    execution_id: ExecutionId
    phase_index: PhaseIndex


@dataclass(frozen=True, slots=True)
class WorkflowCompleted:
    """All phases have ended."""

    execution_id: ExecutionId


@dataclass(frozen=True, slots=True)
class WorkflowFailed:
    """The execution ended without completing: a phase timed out or could not start."""

    execution_id: ExecutionId
    phase_index: PhaseIndex


@dataclass(frozen=True, slots=True)
class WorkflowCancelled:
    """The initiator cancelled the execution."""

    execution_id: ExecutionId
    initiator: Address


ExecutionEvent = (
    WorkflowExecutionStarted
    | PhaseStarted
    | ConditionalTriggerActivated
    | PhaseCompleted
    | PhaseFailed
    | PhaseTimedOut
    | PhaseSkipped
    | PhaseFellBack
    | PhaseGivenUp
    | WorkflowCompleted
    | WorkflowFailed
    | WorkflowCancelled
)
"""The events that change an execution's state."""

WorkflowEvent = WorkflowRegistered | ExecutionEvent


@dataclass(frozen=True, slots=True)
class LoggedEvent:
    """An event with its position; (block, log_index) orders all events of one chain."""

    block: BlockNumber
    block_hash: bytes
    log_index: int
    tx_hash: TxHash
    event: WorkflowEvent
