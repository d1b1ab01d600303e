"""A workflow as the contract stores it, in plain values. `validation` has the rules."""

from dataclasses import dataclass, field, replace
from enum import IntEnum

from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BasisPoints,
    OperatorSetId,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.phases import PhaseType


class FailurePolicy(IntEnum):
    """What happens when a phase has used all attempts or can't start. The numbers are the contract's."""

    FAIL_EXECUTION = 0
    CONTINUE = 1
    """Its dependents continue without its result."""
    FALLBACK = 2
    """Another phase replaces it."""


NO_FALLBACK = PhaseIndex(0)
"""The value of `fallback_phase` without a fallback."""


class TriggerMode(IntEnum):
    """The party that decides whether a conditional phase's condition holds. The numbers are the contract's."""

    OPERATORS = 0
    """Operators watch it, and sign only if it holds."""
    SOURCE = 1
    """An authorised source calls `trigger`, and the contract checks its data."""


@dataclass(frozen=True, slots=True)
class PhaseOptions:
    """The contract's `PhaseOptions`: everything beyond the plain definition. The default is all zero."""

    avs: Address | None = None
    """The AVS of the phase's operator set; None: the state machine's own."""
    max_attempts: int = 0
    """0 counts as 1."""
    on_failure: FailurePolicy = FailurePolicy.FAIL_EXECUTION
    fallback_phase: PhaseIndex = NO_FALLBACK
    """The fallback's index with FALLBACK, otherwise 0."""
    trigger_mode: TriggerMode = TriggerMode.OPERATORS
    skip_if_unmet: bool = False

    @property
    def attempts(self) -> int:
        """How often the phase may start."""
        return max(1, self.max_attempts)


MOST_CONFIRMATIONS = 2**24 - 1
"""The contract's 24 bits."""
UNTIL_FINALIZED = MOST_CONFIRMATIONS
"""The value of a consumer's `confirmations` that requires the result's block to be finalized."""
USUAL_CONSUMER_GAS = 500_000
"""Enough for three new storage slots and some arithmetic."""


@dataclass(frozen=True, slots=True)
class Consumer:
    """A contract that is called with a phase's results."""

    account: Address
    gas_limit: int = USUAL_CONSUMER_GAS
    """The most gas that a call may use. Whoever delivers pays it."""
    chain_id: int | None = None
    """The chain on which the contract is; None: the workflow's own."""
    confirmations: int | None = None
    """The confirmations that a result needs before it is reported to the consumer's chain, where a reorg cannot undo
    it. None: its block must be finalized, except on a local network, which does not wait."""


KEEPS_LATEST = "keep=latest "
"""Stands before the reducer's name in the metadata of a phase that keeps the latest value. The contract does not read
the name, and sees one update: the result holds one value."""


def marks_stream(metadata: bytes) -> bool:
    """Does a CONTINUOUS phase's metadata say that it keeps the latest value?"""
    updates, reducer = metadata[WORD_BYTES : 2 * WORD_BYTES], metadata[4 * WORD_BYTES :]
    return int.from_bytes(updates, "big") == 1 and reducer.startswith(KEEPS_LATEST.encode())


@dataclass(frozen=True, slots=True)
class PhaseDefinition:
    """The contract's `PhaseDefinition` with the same fields in the same order, and its options."""

    name: str
    phase_type: PhaseType
    timeout_s: int
    dependencies: tuple[PhaseIndex, ...]
    trigger_condition: bytes
    operator_set_id: int
    metadata: bytes
    required_stake: int
    consensus_threshold: BasisPoints
    options: PhaseOptions = field(default_factory=PhaseOptions)
    hash_only: bool = field(default=False, compare=False)
    """Whether the contract stores only the hash of a result above 32 bytes. Not compared, since the definition hash
    leaves it out: the contract learns it by a separate call."""
    consumer: Consumer | None = field(default=None, compare=False)
    """The contract that acts on the result. Not compared, since it is stored in Deliveries, not in the state
    machine."""
    remote_consumers: tuple[Consumer, ...] = field(default=(), compare=False)
    """The contracts on other chains that do, one on each. Not compared either: they are stored in Reports."""

    @property
    def fallback(self) -> PhaseIndex | None:
        """The phase that stands in for it, if it has one."""
        return self.options.fallback_phase if self.options.on_failure is FailurePolicy.FALLBACK else None

    @property
    def is_stream(self) -> bool:
        """Whether it is a CONTINUOUS phase that keeps the latest value."""
        return self.phase_type is PhaseType.CONTINUOUS and marks_stream(self.metadata)


@dataclass(frozen=True, slots=True)
class WorkflowDefinition:
    """A name and its phases: an author compiles it, and a creator registers it."""

    name: str
    phases: tuple[PhaseDefinition, ...]
    execution_timeout_s: int = 0
    """The overall time limit of an execution; 0: none."""

    @property
    def fallbacks(self) -> frozenset[PhaseIndex]:
        """The phases that start only as another one's fallback."""
        return frozenset(one for phase in self.phases if (one := phase.fallback) is not None)

    @property
    def first_phases(self) -> frozenset[PhaseIndex]:
        """The phases that start with an execution."""
        roots = (PhaseIndex(index) for index, phase in enumerate(self.phases) if not phase.dependencies)
        return frozenset(roots) - self.fallbacks

    @property
    def hash_only_phases(self) -> frozenset[PhaseIndex]:
        """The phases whose results above 32 bytes are stored as a hash."""
        return frozenset(PhaseIndex(index) for index, phase in enumerate(self.phases) if phase.hash_only)

    @property
    def consumers(self) -> dict[PhaseIndex, Consumer]:
        """The consumers by phase."""
        return {
            PhaseIndex(index): phase.consumer
            for index, phase in enumerate(self.phases)
            if phase.consumer is not None
        }

    @property
    def remote_consumers(self) -> dict[PhaseIndex, tuple[Consumer, ...]]:
        """The consumers on other chains, by phase."""
        return {
            PhaseIndex(index): phase.remote_consumers
            for index, phase in enumerate(self.phases)
            if phase.remote_consumers
        }

    @property
    def is_sequence(self) -> bool:
        """Whether each phase waits for the one before, so that no two can be open at once."""
        ended: set[int] = set()
        while len(ended) < len(self.phases):
            ready = [
                index
                for index, phase in enumerate(self.phases)
                if index not in ended and ended.issuperset(phase.dependencies)
            ]
            if len(ready) != 1:
                return False
            ended.update(ready)
        return True

    def stand_ins(self, index: PhaseIndex) -> tuple[PhaseIndex, ...]:
        """The phase and its chain of fallbacks."""
        fallback = self.phases[index].fallback
        return (index,) if fallback is None else (index, *self.stand_ins(fallback))

    def with_hash_only(self, hash_only: frozenset[PhaseIndex]) -> "WorkflowDefinition":
        """The same definition with these `hash_only_phases`."""
        phases = (replace(phase, hash_only=index in hash_only) for index, phase in enumerate(self.phases))
        return replace(self, phases=tuple(phases))

    @property
    def is_plain(self) -> bool:
        """Whether it needs no options, so that `registerWorkflow` can register it."""
        return self.execution_timeout_s == 0 and all(phase.options == PhaseOptions() for phase in self.phases)


@dataclass(frozen=True, slots=True)
class RegisteredWorkflow:
    """A definition as it stands on-chain."""

    workflow_id: WorkflowId
    creator: Address
    version: int
    definition_hash: bytes
    avs: Address
    """The AVS of operator sets for which a phase names no AVS."""
    authorized_triggers: tuple[Address, ...]
    """Accounts that may trigger its conditional phases, besides the contract's own sources."""
    definition: WorkflowDefinition

    def operator_set(self, phase_index: PhaseIndex) -> OperatorSetId:
        """The phase's operator set."""
        phase = self.definition.phases[phase_index]
        return OperatorSetId(phase.options.avs or self.avs, phase.operator_set_id)


MAX_PAYLOAD_BYTES = 8_192
MAX_STORED_RESULT_BYTES = 4_096
"""A longer result is stored as its hash; the event has its bytes."""
MAX_RESULT_BYTES = 16_384
"""Messages of 1 MiB must fit 63 dependencies' results, a payload and a trigger's data."""
MAX_OBSERVATION_BYTES = 896
"""Messages of 1 MiB must fit a proposal with 1,024 observations."""
MAX_TRIGGER_DATA_BYTES = 4_096
MAX_PHASES = 64
