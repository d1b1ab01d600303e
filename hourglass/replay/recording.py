"""The data model of a recording: the chain events and bus messages of one execution, without secrets."""

from dataclasses import dataclass, replace

from hourglass.certificate.certification import AnyTable
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import ExecutionEvent
from hourglass.workflow.identifiers import Address, ChainId, ChainTime, ExecutionId
from messages.types import Attestation, Observation, PhaseRequest, Refusal
from messages.wire import Message


@dataclass(frozen=True, slots=True)
class RecordedEvent:
    """A state machine event in a recording."""

    at: ChainTime
    """The timestamp of the event's block."""
    event: ExecutionEvent
    certificate: bytes = b""
    """For a `PhaseCompleted` event, the ABI-encoded certificate from its transaction. Empty if it was not found."""


@dataclass(frozen=True, slots=True)
class RecordedMessage:
    """A bus message in a recording. Duplicates are recorded once."""

    at_ms: int
    """The time at which the message first arrived, in Unix milliseconds on the bus server's clock."""
    message: Message


@dataclass(frozen=True, slots=True)
class Recording:
    """Everything that is needed to replay one execution."""

    chain_id: ChainId
    state_machine: Address
    taken_at: ChainTime
    """The timestamp of the head block when the recording was made."""
    workflow: RegisteredWorkflow
    aggregators: tuple[Address, ...]
    """The state machine's aggregator allowlist when the recording was made."""
    events: tuple[RecordedEvent, ...]
    """The execution's events in chain order, starting with `WorkflowExecutionStarted`."""
    tables: tuple[AnyTable, ...]
    """The operator tables that the execution's attempts pinned."""
    messages: tuple[RecordedMessage, ...]
    """The execution's bus messages, oldest first."""

    @property
    def execution_id(self) -> ExecutionId:
        """The ID of the recorded execution."""
        return self.events[0].event.execution_id


def sanitize_for_recording(message: Message) -> Message:
    """Return the message without the fields that may contain secrets, or that change when the message is sent again.

    For example, a refusal includes an error message from the operator's code, which could contain an API key.
    """
    match message:
        case PhaseRequest():
            return replace(message, wanted=())
        case Refusal():
            return replace(message, detail="", frames=None)
        case Observation() | Attestation():
            return replace(message, dropped=None)
        case _:
            return message
