"""The messages between aggregators and agents: four kinds of request, a certified tick, and three kinds of answer."""

from dataclasses import dataclass

from hourglass.certificate.digests import SignedObservation, proposal_digest, series_proposal_digest
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.certificate.ticks import CertifiedTick
from hourglass.workflow.identifiers import (
    Address,
    ChainId,
    Digest,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
)


@dataclass(frozen=True, slots=True)
class PhaseRequest:
    """Work this phase attempt and answer, or answer again. It carries the inputs; the chain has their hash."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    inputs_hash: InputsHash
    """A task has the hash of a phase with its payload and no dependencies."""
    payload: bytes
    """The workflow's or task's input: at most 8,192 bytes for an execution, more for a task."""
    dependency_results: tuple[tuple[PhaseIndex, bytes | None], ...]
    """The results of the phases it depends on, in the definition's order; none for a phase that ended
    without one."""
    trigger_data: bytes | None
    """The data with which a source opened the phase's gate."""
    wanted: tuple[Address, ...]
    """The operators that should answer; empty: all."""
    aggregator: Address
    """The sender, for logs only."""
    certified: tuple[PhaseCertificate, ...] | None = None
    """The certificates that will start this phase once the chain has taken them, in order: it is to be signed ahead of
    that. None: the chain has started it."""
    round: Round | None = None
    """With `certified`: the speculative round in which to sign a handler's result, after a failed forecast has used up
    the earlier ones. None: the first."""


@dataclass(frozen=True, slots=True)
class ReportRequest:
    """Sign what another chain is to be told of this phase's result. The answer is an attestation in the same slot."""

    slot: ObservationSlot
    """The report's slot, which names the stake table by which the other chain judges."""
    operator_set: OperatorSetId
    chain_id: ChainId
    """The other chain."""
    execution_id: ExecutionId
    phase_index: PhaseIndex
    number: int
    """The execution's number, counted from 1. The execution's id proves it."""
    result: bytes
    """The phase's result, of which the chain may have the hash only."""
    wanted: tuple[Address, ...]
    """The operators that should answer; empty: all."""
    aggregator: Address
    """The sender, for logs only."""


@dataclass(frozen=True, slots=True)
class Proposal:
    """Agree on the result of these observations. It names no value: every agent computes it."""

    slot: Slot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    observations: tuple[SignedObservation, ...]
    """The observations to reduce, in any order."""
    aggregator: Address
    signature: bytes
    """The aggregator's signature over the proposal's digest."""
    certified: tuple[PhaseCertificate, ...] | None = None
    """The certificates that will start the phase, as in a request."""


@dataclass(frozen=True, slots=True)
class TickCertificate:
    """A tick of a CONTINUOUS phase has its quorum. Agents keep it, so that no series can omit the tick."""

    slot: ObservationSlot
    """The slot of the series, tick 0."""
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    certified: CertifiedTick


@dataclass(frozen=True, slots=True)
class SeriesProposal:
    """Agree on the series of these certified ticks; every other tick up to the last was missed."""

    slot: Slot
    """Tick 0, and the round."""
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    ticks: int
    """How many ticks the series covers."""
    certified: tuple[CertifiedTick, ...]
    """The certified ticks, in rising order."""
    aggregator: Address
    signature: bytes
    """The aggregator's signature over the series proposal's digest."""


def digest_of(proposal: Proposal | SeriesProposal) -> Digest:
    """What its aggregator signs."""
    about = proposal.slot, proposal.operator_set, proposal.inputs_hash
    if isinstance(proposal, Proposal):
        return proposal_digest(*about, proposal.observations)
    certified = [(one.tick, one.round, one.value) for one in proposal.certified]
    return series_proposal_digest(*about, proposal.ticks, certified)


@dataclass(frozen=True, slots=True)
class Observation:
    """This operator's observation, under its own signature."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    observation: SignedObservation

    @property
    def operator(self) -> Address:
        """The operator that observed."""
        return self.observation.operator


@dataclass(frozen=True, slots=True)
class Attestation:
    """One operator's signature over one result."""

    slot: Slot
    operator_set: OperatorSetId
    operator: Address
    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes
    """The signed bytes: at most 16,384 bytes for a phase; for a tick its value, in the series' encoding."""
    signature: bytes
    """64 bytes, a G1 point, or 65 by a key of an ECDSA operator set. Unchecked."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why this operator does not sign. It is not binding."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    operator: Address
    reason_code: str
    """One of the reason codes, or one of a later release."""
    detail: str
