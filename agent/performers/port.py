"""The interface through which the agent runs AVS code."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from agent.performers.service_outages import OutageWatch
from hourglass.certificate.slots import ContractKind
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.handler.chain_reads import ChainReader, OpenChain, SeenEvent, open_no_chain
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.starting_event import EventPosition


@dataclass(slots=True)  # not frozen, which would make each call's instance several times slower to build
class PerformerCall:
    """All inputs of one handler call."""

    definition_hash: bytes
    execution_id: ExecutionId
    phase_index: PhaseIndex
    phase_name: str
    phase_type: PhaseType
    metadata: bytes
    attempt: Attempt
    tick: Tick
    payload: bytes
    results: tuple[tuple[PhaseIndex, bytes | None], ...]
    trigger_data: bytes | None
    operator: Address
    deadline: ChainTime
    kind: ContractKind = ContractKind.PHASE
    """The kind of call: a phase or a TaskMailbox task. A task's only input is `payload`, and `execution_id` is
    its hash.
    """
    awaited: SeenEvent | None = None
    """The event that satisfied the phase's trigger condition."""
    chain: ChainReader | None = field(default=None, repr=False, compare=False)
    """The reader through which Python handlers access the chain."""
    is_speculative: bool = False
    """True during speculative execution. Code that needs chain reads or the deadline must wait until the phase starts.
    """
    report_dropped: Callable[[str], None] | None = field(default=None, repr=False, compare=False)
    """Receives the explanation of the keys or calls that were left out of the value."""
    open_chain: OpenChain = field(default=open_no_chain, repr=False, compare=False)
    """Opens any of the operator's chains. The performer restricts it to the chains that the workflow declares."""
    event_position: EventPosition | None = None
    """The position of the event that started the execution."""
    phases: tuple[PhaseDefinition, ...] = field(default=(), repr=False, compare=False)
    """All phases of the workflow, which name the dependencies in a JSON phase."""
    state_block: int | None = None
    """Set if `chain` reads state at a later block than its own."""
    outages: OutageWatch = field(default_factory=OutageWatch, repr=False, compare=False)
    """Watches the requests that the agent performs for this call."""

    @property
    def public_inputs(self) -> tuple[bytes, ...]:
        """The call's inputs that anyone can read on-chain. They were chosen by other parties, not by this operator."""
        event = () if self.awaited is None else (*self.awaited.topics, self.awaited.data)
        if self.event_position is not None:
            event = (*event, self.event_position.block_hash)
        return (
            self.payload,
            self.trigger_data or b"",
            *(result or b"" for _, result in self.results),
            *event,
        )


@dataclass(frozen=True, slots=True)
class Reduction:
    """The inputs of one reducer call."""

    definition_hash: bytes
    phase_index: PhaseIndex
    phase: PhaseDefinition
    observations: Sequence[tuple[bytes, StakeWeight]]
    """Each encoded observation, with its operator's stake weight."""
    execution_id: ExecutionId | None = field(default=None, compare=False)
    """The execution, for the log."""
    quorum: int = field(default=0, compare=False)
    """The stake that meets the phase's threshold, in the unit of the observations' weights."""


class Performer(Protocol):
    """Runs handlers, reducers and `watch` functions.

    Execution is at-least-once: a call can be repeated after a crash or a lost response, so code with side effects must
    be idempotent. Methods raise HandlerError with UNKNOWN_WORKFLOW, HANDLER_FAILED, HANDLER_TIMED_OUT,
    HANDLER_WRONG_TYPE, NOT_AHEAD, REDUCER_FAILED, PERFORMER_CRASHED, or an implementation-specific reason.
    """

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Run the handler of a phase or task and return its encoded value. For a tick, the value is a `TickValue`."""
        ...

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the phase's `watch` function and return its value or approvals, or None if the phase has no `watch`."""
        ...

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return False if the performer certainly has no handlers for this definition."""
        ...

    def poll_interval_s(self, definition_hash: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the condition's polling interval in seconds, or None to evaluate the condition on every request."""
        ...

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Run the workflow code that computes the phase's condition, for a definition that delegates it to code.

        Raises HandlerError(INVALID_DEFINITION) if the code returns an invalid or unsatisfiable condition.
        """
        ...

    async def find_first_accepted_event(
        self, work: PerformerCall, filter_index: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Return the index of the first event accepted by the `where` filter at `filter_index`, or None."""
        ...

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer and return the encoded result."""
        ...
