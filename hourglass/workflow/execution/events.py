"""The events of the `WorkflowStateMachine` contract, as frozen dataclasses.

`hourglass.workflow.execution.state.apply_event` folds these events into an execution's state. Their names and meanings
match the contract.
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
"""The number of recent blocks whose events can always be undone after a reorg. On fast chains,
`block_time.MAX_REWIND_SPAN` raises this number.
"""


@dataclass(frozen=True, slots=True)
class WorkflowRegistered:
    """A workflow definition was registered. Use `Chain.workflow` to read its phases."""

    workflow_id: WorkflowId
    creator: Address
    name: str
    version: int
    definition_hash: bytes


@dataclass(frozen=True, slots=True)
class WorkflowExecutionStarted:
    """An execution started. Its phases without dependencies start in the same transaction."""

    execution_id: ExecutionId
    workflow_id: WorkflowId
    initiator: Address
    payload: bytes


@dataclass(frozen=True, slots=True)
class PhaseStarted:
    """An attempt of a phase started. The event contains every value that operators' signatures commit to.

    If the attempt must first wait for a trigger source, the contract emits `ConditionalTriggerSet` instead.
    """

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    deadline: ChainTime
    inputs_hash: InputsHash
    waiting: bool = False
    """True if the attempt must wait for a trigger source. The contract accepts a result only after the
    `ConditionalTriggerActivated` event.
    """


@dataclass(frozen=True, slots=True)
class ConditionalTriggerActivated:
    """A trigger source activated a waiting phase. The trigger data becomes one of the phase's inputs."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    source: Address
    data: bytes
    inputs_hash: InputsHash


@dataclass(frozen=True, slots=True)
class PhaseCompleted:
    """The contract accepted a certificate for the phase. Dependent phases receive `result` as input."""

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
    """The event that a phase could not start.

    Either the operator set has no usable operator table, or earlier results make the phase's condition false. `error`
    is the contract's custom error.
    """

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    error: str


@dataclass(frozen=True, slots=True)
class PhaseTimedOut:
    """The contract recorded that an active phase missed its deadline."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    deadline: ChainTime


@dataclass(frozen=True, slots=True)
class PhaseSkipped:
    """A phase was skipped because its condition did not hold by the deadline. The execution continues.

    If earlier results already make the condition false, the phase is skipped without starting.
    """

    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt


@dataclass(frozen=True, slots=True)
class PhaseFellBack:
    """A phase failed with no attempts left, and its fallback phase starts next."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    fallback_phase: PhaseIndex


@dataclass(frozen=True, slots=True)
class PhaseGivenUp:
    """A phase failed with no attempts left, and its dependents continue without its result."""

    execution_id: ExecutionId
    phase_index: PhaseIndex


@dataclass(frozen=True, slots=True)
class WorkflowCompleted:
    """The execution completed: all of its phases are resolved."""

    execution_id: ExecutionId


@dataclass(frozen=True, slots=True)
class WorkflowFailed:
    """The execution failed because a phase timed out or could not start."""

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

PhaseEnd = PhaseCompleted | PhaseFailed | PhaseTimedOut | PhaseSkipped

WorkflowEvent = WorkflowRegistered | ExecutionEvent


@dataclass(frozen=True, slots=True)
class LoggedEvent:
    """An event and its position on the chain. Events are totally ordered by (block, log_index)."""

    block: BlockNumber
    block_hash: bytes
    log_index: int
    tx_hash: TxHash
    event: WorkflowEvent
