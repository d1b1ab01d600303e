"""Workflow definitions as the contract stores them. The `validation` module checks them."""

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
    """The action taken when a phase has used all its attempts or cannot start. The values match the contract's enum."""

    FAIL_EXECUTION = 0
    """The whole execution fails."""
    CONTINUE = 1
    """The phase's dependents continue without its result."""
    FALLBACK = 2
    """A fallback phase runs in place of the failed phase."""


NO_FALLBACK = PhaseIndex(0)
"""The value of `fallback_phase` for a phase that has no fallback."""


class TriggerMode(IntEnum):
    """The party that checks a CONDITIONAL phase's condition. The values match the contract's enum."""

    OPERATORS = 0
    """Each operator checks the condition and signs only if it holds."""
    SOURCE = 1
    """An authorized trigger source calls `trigger`, and the contract checks the condition against the submitted data.
    """


@dataclass(frozen=True, slots=True)
class PhaseOptions:
    """The contract's `PhaseOptions` struct: optional settings of a phase. All fields default to zero."""

    avs: Address | None = None
    """The AVS that owns the phase's operator set, or None for the state machine's AVS."""
    max_attempts: int = 0
    """The maximum number of attempts. 0 is treated as 1."""
    on_failure: FailurePolicy = FailurePolicy.FAIL_EXECUTION
    fallback_phase: PhaseIndex = NO_FALLBACK
    """The index of the fallback phase if `on_failure` is FALLBACK, otherwise 0."""
    trigger_mode: TriggerMode = TriggerMode.OPERATORS
    skip_if_unmet: bool = False

    @property
    def effective_max_attempts(self) -> int:
        """The effective maximum number of attempts, which is at least 1."""
        return max(1, self.max_attempts)


MAX_CONFIRMATIONS = 2**24 - 1
"""The largest number of confirmations that fits in the contract's 24-bit field."""
UNTIL_FINALIZED = MAX_CONFIRMATIONS
"""The value of a consumer's `confirmations` that requires the result's block to be finalized."""
FINALITY_S = 1_800
"""The time to allow for Ethereum's finality, for which a delivery to a destination chain waits."""
EARLIER_EVENTS_MARKER = b"\xffsince_start"
"""Marks the metadata of a wait that sees every event since its execution started."""
SKIPPABLE_MARKER = b"\xffskippable"
"""Follows the reducer in the metadata of an observation that the workflow's code skips with its branch."""
READS_AT_MARKER = b"\xffreads_at="
"""Starts the metadata of a phase that reads the block in which a dependency started. A byte with its index follows."""
DEFAULT_CONSUMER_GAS = 500_000
"""A consumer's default gas limit: enough to write three new storage slots and do some arithmetic."""
MAX_CONSUMER_GAS = 10_000_000
"""The contracts' `MAX_GAS_LIMIT`. They check it only after the registration, whose version then has no consumers."""


@dataclass(frozen=True, slots=True)
class Consumer:
    """A consumer contract that is called with a phase's result. Pass it as the `deliver_to` option of a phase.

    Attributes:
        account: The contract's address, as an `Address`, a hex string or a contract object, which sets the chain.

    Example:
        ```python
        consumers = [Consumer(feed, gas_limit=200_000), Consumer(feed_on_base, chain_id=8453)]
        ```
    """

    account: Address
    gas_limit: int = DEFAULT_CONSUMER_GAS
    """The gas limit of each call to the consumer. The account that submits the delivery pays for the gas."""
    chain_id: int | None = None
    """The ID of the destination chain, or None for the workflow's own chain."""
    confirmations: int | None = None
    """The number of confirmations to wait for before the result is delivered to another chain.

    A reorg can remove a result, but cannot undo its delivery on another chain. With the value None, delivery waits
    until the result's block is finalized, except on a local network.
    """


STREAM_PREFIX = "keep=latest "
"""The marker that identifies a CONTINUOUS phase as a stream. It precedes the reducer's name in the phase's metadata.

The contract ignores the marker. To the contract, a stream is a series with one update.
"""


def is_stream_metadata(metadata: bytes) -> bool:
    """Return True if a CONTINUOUS phase's metadata marks the phase as a stream (`keep="latest"`)."""
    updates = metadata[WORD_BYTES : 2 * WORD_BYTES]
    reducer = metadata[4 * WORD_BYTES :]
    return int.from_bytes(updates, "big") == 1 and reducer.startswith(STREAM_PREFIX.encode())


@dataclass(frozen=True, slots=True)
class PhaseDefinition:
    """The contract's `PhaseDefinition` struct, with fields in the same order, followed by the phase's options."""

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
    """True if the contract stores only the hash of a result longer than 32 bytes.

    A separate contract call sets this option, so it is ignored when definitions are compared or hashed.
    """
    consumer: Consumer | None = field(default=None, compare=False)
    """The contract that receives the phase's results on the workflow's own chain.

    The `Deliveries` contract stores this setting separately, so it is ignored when definitions are compared.
    """
    remote_consumers: tuple[Consumer, ...] = field(default=(), compare=False)
    """The contracts that receive the phase's results on other chains, one per chain.

    The `Reports` contract stores this setting separately, so it is ignored when definitions are compared.
    """

    @property
    def fallback(self) -> PhaseIndex | None:
        """The index of this phase's fallback, or None if it has no fallback."""
        return self.options.fallback_phase if self.options.on_failure is FailurePolicy.FALLBACK else None

    @property
    def is_stream(self) -> bool:
        """True if this is a CONTINUOUS phase with `keep="latest"`."""
        return self.phase_type is PhaseType.CONTINUOUS and is_stream_metadata(self.metadata)


@dataclass(frozen=True, slots=True)
class WorkflowDefinition:
    """A compiled workflow: the name, phases and timeout that are registered with the state machine."""

    name: str
    phases: tuple[PhaseDefinition, ...]
    execution_timeout_s: int = 0
    """The time limit of a whole execution in seconds, or 0 for no limit."""

    @property
    def fallbacks(self) -> frozenset[PhaseIndex]:
        """The indices of the phases that run only as another phase's fallback."""
        return frozenset(index for phase in self.phases if (index := phase.fallback) is not None)

    @property
    def first_phases(self) -> frozenset[PhaseIndex]:
        """The indices of the phases that start as soon as an execution starts."""
        roots = (PhaseIndex(index) for index, phase in enumerate(self.phases) if not phase.dependencies)
        return frozenset(roots) - self.fallbacks

    @property
    def hash_only_phases(self) -> frozenset[PhaseIndex]:
        """The indices of the phases whose results are stored as a hash if longer than 32 bytes."""
        return frozenset(PhaseIndex(index) for index, phase in enumerate(self.phases) if phase.hash_only)

    @property
    def consumers(self) -> dict[PhaseIndex, Consumer]:
        """The consumer contracts on the source chain, by phase index."""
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
    def has_only_streams(self) -> bool:
        """True if every phase is a stream, so that a second execution repeats no effect."""
        return all(phase.is_stream for phase in self.phases)

    @property
    def is_linear(self) -> bool:
        """True if the phases form a linear chain, so that no two phases can be active at once."""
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

    def fallback_chain(self, index: PhaseIndex) -> tuple[PhaseIndex, ...]:
        """Return the index of this phase, then the index of its fallback, then that of the fallback's fallback, and so
        on.
        """
        fallback = self.phases[index].fallback
        return (index,) if fallback is None else (index, *self.fallback_chain(fallback))

    def with_hash_only_phases(self, hash_only: frozenset[PhaseIndex]) -> WorkflowDefinition:
        """Return a copy in which exactly the given phases are stored by hash."""
        phases = (replace(phase, hash_only=index in hash_only) for index, phase in enumerate(self.phases))
        return replace(self, phases=tuple(phases))

    @property
    def has_default_options(self) -> bool:
        """True if the definition uses no phase options and no overall timeout. The contract function `registerWorkflow`
        supports only such definitions.
        """
        return self.execution_timeout_s == 0 and all(phase.options == PhaseOptions() for phase in self.phases)


@dataclass(frozen=True, slots=True)
class RegisteredWorkflow:
    """A workflow version as registered on-chain."""

    workflow_id: WorkflowId
    creator: Address
    version: int
    definition_hash: bytes
    avs: Address
    """The default AVS, used for phases that do not specify one."""
    authorized_triggers: tuple[Address, ...]
    """The accounts that may trigger this workflow's CONDITIONAL phases. The state machine's global trigger sources may
    do so too.
    """
    definition: WorkflowDefinition
    registered_at: int = field(default=0, compare=False)
    """The timestamp of the block that registered this version."""

    def operator_set(self, phase_index: PhaseIndex) -> OperatorSetId:
        """Return the ID of the operator set that executes the phase."""
        phase = self.definition.phases[phase_index]
        return OperatorSetId(phase.options.avs or self.avs, phase.operator_set_id)


def read_dependency_of(metadata: bytes) -> PhaseIndex | None:
    """Return the phase whose start block a phase with this metadata reads, or None if it reads its own."""
    index = metadata[len(READS_AT_MARKER) :][:1]
    return PhaseIndex(index[0]) if index and metadata.startswith(READS_AT_MARKER) else None
