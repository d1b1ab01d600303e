"""What is known of a run once it is over: plain values, gathered by `gathering`, judged by `judge`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex
from messages.types import Attestation, Observation


@dataclass(frozen=True, slots=True)
class Submission:
    """One transaction with a phase's certificate, as it was mined."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    submitter: Address
    block: BlockNumber
    refused: str = ""
    """Why it was in vain; empty if it was not."""

    def __str__(self) -> str:
        where = f"phase {self.phase_index} of 0x{self.execution_id.hex()[:8]}"
        return f"{where} by {self.submitter} in block {self.block}: {self.refused}"


@dataclass(frozen=True, slots=True)
class Ledger:
    """The chain as it stands at the end."""

    executions: Mapping[ExecutionId, ExecutionState]
    completions: Sequence[PhaseCompleted]
    submissions: Sequence[Submission]
    """In the order in which they were mined."""


@dataclass(frozen=True, slots=True)
class Journal:
    """What one operator's disk says that it has signed and observed."""

    attested: Sequence[Attestation]
    observed: Sequence[Observation]


@dataclass(frozen=True, slots=True)
class Facts:
    """Everything that a verdict needs."""

    weights: Mapping[Address, int]
    """Every operator's stake. All their nodes are honest; a liar's handlers are not."""
    attested: Sequence[Attestation]
    """Every one that was heard on the bus."""
    observed: Sequence[Observation]
    journals: Mapping[Address, Journal]
    ledger: Ledger
    in_the_calm: frozenset[ExecutionId]
    """Started after the storm: each must complete."""
    unasked_ends: Sequence[str]
    """Processes that ended though nobody had ended them."""
    complaints: Sequence[str]
    """What no node may ever log."""
    duplicates_allowed: int
    """Per begun 1,000 phases."""
    memory_mb: Mapping[str, Sequence[float]]
    """Resident memory of each process over its life."""


@dataclass(frozen=True, slots=True)
class Counts:
    """A run in numbers."""

    executions: int
    completed: int
    failed: int
    """Ended by their own deadlines."""
    phases: int
    """Completed."""
    retried: int
    """Of these, in a later attempt than the first."""
    submissions: int
    duplicates: int
    """Submissions that reverted or came second: they cost their gas and nothing else."""
    attestations: int
    """Heard on the bus, each once."""
    largest_mb: float
    """Resident memory of the largest process of ours, at any time."""

    @property
    def duplicates_per_thousand(self) -> float:
        """Duplicate transactions per 1,000 phases."""
        return 1_000 * self.duplicates / self.phases if self.phases else 0.0
