"""A performer as the agent sees it."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.certificate.slots import ContractKind
from hourglass.workflow.chain_reads import ChainReader, SeenEvent
from hourglass.workflow.definition import PhaseDefinition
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
from hourglass.workflow.trigger_conditions import Condition


@dataclass(frozen=True, slots=True)
class Work:
    """One handler call: everything that it may compute from."""

    definition_hash: bytes
    execution_id: ExecutionId
    phase_index: PhaseIndex
    phase_name: str
    phase_type: PhaseType
    metadata: bytes
    """The metadata of the phase's definition on-chain."""
    attempt: Attempt
    tick: Tick
    payload: bytes
    results: tuple[tuple[PhaseIndex, bytes | None], ...]
    trigger_data: bytes | None
    operator: Address
    deadline: ChainTime
    kind: ContractKind = ContractKind.PHASE
    """A task has nothing but its payload, and `execution_id` is its hash."""
    awaited: SeenEvent | None = None
    """The event for which the phase's condition holds."""
    chain: ChainReader | None = field(default=None, repr=False, compare=False)
    """What handlers in Python read the chain with."""
    is_ahead: bool = False
    """The chain has yet to start the phase: code that wants the chain or the deadline must wait for that."""

    @property
    def public_inputs(self) -> tuple[bytes, ...]:
        """The bytes that other parties chose, and that anybody can read on-chain."""
        event = () if self.awaited is None else (*self.awaited.topics, self.awaited.data)
        return (
            self.payload,
            self.trigger_data or b"",
            *(result or b"" for _, result in self.results),
            *event,
        )


@dataclass(frozen=True, slots=True)
class Reduction:
    """One reducer call."""

    definition_hash: bytes
    phase_index: PhaseIndex
    phase: PhaseDefinition
    observations: Sequence[tuple[bytes, StakeWeight]]
    """Each encoded, with its operator's stake."""


class Performer(Protocol):
    """Runs handlers, reducers and watches.

    Work may be asked for again, after a crash or a lost answer: code that must not run twice has to see to it
    itself. Raises HandlerError: UNKNOWN_WORKFLOW, HANDLER_FAILED, HANDLER_TIMED_OUT, HANDLER_WRONG_TYPE, NOT_AHEAD,
    REDUCER_FAILED, PERFORMER_CRASHED, and what a performer of its kind adds.
    """

    async def perform(self, work: Work, timeout_s: float) -> bytes:
        """Run the phase's handler; its value, encoded, and of a tick as a `TickValue`. Of a task, the result."""
        ...

    async def watch(self, work: Work, timeout_s: float) -> list[bytes] | None:
        """Run what the author gave to watch a condition with: one value, or approvals; None if there is nothing."""
        ...

    def look_every_s(self, definition_hash: bytes, phase_index: PhaseIndex) -> int | None:
        """How often the author wants the phase's condition looked at; None: as often as somebody asks."""
        ...

    async def condition(self, work: Work, timeout_s: float) -> Condition:
        """Ask the author's code for the phase's condition, where the definition says that it gives one.

        Raises HandlerError(INVALID_DEFINITION) for what is none, or could never hold.
        """
        ...

    async def first_accepted(
        self, work: Work, place: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Which of these the condition's `where` accepts first, for its `FilteredEvent` of this place; None: none."""
        ...

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer; the agreed value, encoded."""
        ...
