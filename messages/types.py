"""The messages between aggregators and agents: five request types, a tick certificate and three response types."""

from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING

from hourglass.certificate.digests import SignedObservation, proposal_digest, series_proposal_digest
from hourglass.certificate.phase_certificates import (
    CertifiedTick,
    PhaseCertificate,
    decode_bitmap,
    encode_bitmap,
)
from hourglass.certificate.slots import ObservationSlot, Slot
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

if TYPE_CHECKING:
    from hourglass.certificate.certification import AnyTable

SET_KEY_REVISION = 1
"""The revision of the protocol from which agents verify observations that are signed with an operator set's key."""
SHORT_PROPOSAL_REVISION = 2
"""The revision of the protocol from which agents read a `ShortProposal`."""
REVISION = SHORT_PROPOSAL_REVISION
"""The revision of the protocol that this release implements."""


@dataclass(frozen=True, slots=True)
class PhaseRequest:
    """Asks agents to execute a phase attempt and respond. An agent that has already responded resends its response. The
    request carries the phase's inputs, which agents verify against the on-chain hash.
    """

    slot: ObservationSlot
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    inputs_hash: InputsHash
    """The hash of the phase's inputs. A task's inputs are hashed as if the task were a phase without dependencies."""
    payload: bytes
    """The input of the execution (at most 8,192 bytes) or of the task (at most 131,072 bytes)."""
    dependency_results: tuple[tuple[PhaseIndex, bytes | None], ...]
    """The results of the phase's dependencies, in definition order. The result is nil for a phase that ended without
    one.
    """
    trigger_data: bytes | None
    """The data that a trigger source supplied when it triggered the phase."""
    wanted: tuple[Address, ...]
    """The operators that should respond. An empty list means all operators."""
    aggregator: Address
    """The sending aggregator's address. It is unsigned, so agents use it only for logs and to wait for a tick's leader.
    """
    certified: tuple[PhaseCertificate, ...] | None = None
    """The unmined certificates that will start this phase, in submission order. The field is present only in
    speculative requests, which are sent before the phase has started on-chain.
    """
    round: Round | None = None
    """The round in which agents should sign the result of a speculative request. The field is present only after wrong
    predictions have used up earlier rounds. The default is the first speculative round.
    """
    outdated: tuple[Address, ...] | None = field(default=None, compare=False)
    """The operators whose agents prevent a quorum, because they verify only observations that are signed with account
    keys. The field is absent if the aggregator itself verifies no others. It is used only for warnings.
    """
    paced: int | None = field(default=None, compare=False)
    """1 while the aggregator sheds ticks of this phase. Agents then begin the next tick only when they are asked."""


@dataclass(frozen=True, slots=True)
class ReportRequest:
    """Requests agents to sign a cross-chain report of a phase's result. The response is an attestation in the same
    slot.
    """

    slot: ObservationSlot
    """The slot in which the report is signed. The slot also identifies the operator table that the destination chain
    uses.
    """
    operator_set: OperatorSetId
    chain_id: ChainId
    """The ID of the destination chain."""
    execution_id: ExecutionId
    phase_index: PhaseIndex
    number: int
    """The execution's sequence number, starting at 1. Agents verify it against the execution ID."""
    result: bytes
    """The phase's result. It is included because the chain may store only its hash."""
    wanted: tuple[Address, ...]
    """The operators that should respond. An empty list means all operators."""
    aggregator: Address
    """The sending aggregator's address, used only for logs."""


@dataclass(frozen=True, slots=True)
class HandoverRequest:
    """Requests agents to sign a later operator table for the destination chains. It is answered like a report."""

    slot: ObservationSlot
    """A report's slot, which also identifies the table whose operators sign."""
    operator_set: OperatorSetId
    successor: ReferenceTimestamp
    """The timestamp of the table to sign. Agents read its contents from the stake chain."""
    wanted: tuple[Address, ...]
    """The operators that should respond. An empty list means all operators."""
    aggregator: Address
    """The sending aggregator's address, used only for logs."""


AnyReportRequest = ReportRequest | HandoverRequest


@dataclass(frozen=True, slots=True)
class Proposal:
    """Proposes a set of observations to reduce. It contains no result: each agent computes the result itself."""

    slot: Slot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    observations: tuple[SignedObservation, ...]
    """The observations to reduce, in any order."""
    aggregator: Address
    signature: bytes
    """The aggregator's signature over the proposal's digest."""
    certified: tuple[PhaseCertificate, ...] | None = None
    """The unmined certificates that will start this phase. The field is present only if the phase runs speculatively.
    """


@dataclass(frozen=True, slots=True)
class ShortProposal:
    """A tick's proposal of equal observations, without the operators' signatures. An agent signs the result only if it
    made the same observation.
    """

    slot: Slot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    observers: bytes
    """A bitmap of the operators that made the observation, like the signers of a certified tick."""
    value: bytes
    """The observation."""
    aggregator: Address
    signature: bytes
    """The aggregator's signature over the digest of the full proposal, whose observations are sorted by operator."""

    @classmethod
    def of(cls, proposal: Proposal, table: AnyTable) -> ShortProposal:
        """Shorten a proposal whose observations are equal, and sorted by operator."""
        positions = (table.index_of(observation.operator) for observation in proposal.observations)
        indices = [index for index in positions if index is not None]
        context = proposal.slot, proposal.operator_set, proposal.inputs_hash
        bitmap = encode_bitmap(indices, len(table.operators))
        value = proposal.observations[0].value
        return cls(*context, bitmap, value, proposal.aggregator, proposal.signature)

    def expand(self, table: AnyTable) -> Proposal:
        """Return the full proposal with unsigned observations. It has none if the bitmap does not fit the table."""
        observations = _unsigned_observations(table.addresses, self.observers, self.value)
        context = self.slot, self.operator_set, self.inputs_hash
        return Proposal(*context, observations, self.aggregator, self.signature)


@lru_cache(8)  # An agent expands a proposal three times in a row.
def _unsigned_observations(
    members: tuple[Address, ...], observers: bytes, value: bytes
) -> tuple[SignedObservation, ...]:
    named = sorted(members[index] for index in decode_bitmap(observers, len(members)) or ())
    return tuple(SignedObservation(operator, value, b"") for operator in named)


@dataclass(frozen=True, slots=True)
class TickCertificate:
    """Announces that a tick of a CONTINUOUS phase reached quorum. Agents store the announcement, and then refuse any
    series that omits the tick.
    """

    slot: ObservationSlot
    """The slot of the whole series (tick 0)."""
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    certified: CertifiedTick


@dataclass(frozen=True, slots=True)
class SeriesProposal:
    """Proposes the final series of a CONTINUOUS phase. Ticks that are not listed as certified count as missed."""

    slot: Slot
    """The slot of the whole series (tick 0), with the proposal's round."""
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    ticks: int
    """How many ticks the series covers."""
    certified: tuple[CertifiedTick, ...]
    """The certified ticks, in ascending order."""
    aggregator: Address
    signature: bytes
    """The aggregator's signature over the series proposal's digest."""


def proposal_signing_digest(proposal: Proposal | SeriesProposal, *, until: bool = False) -> Digest:
    """Return the digest that the proposing aggregator signs. `until` is True for a stream that ends at an alarm.

    An alarm contains its tick's signatures, so the digest then covers them. Otherwise, a relayer could
    exchange them for other valid ones, and split the operators between two results.
    """
    context = proposal.slot, proposal.operator_set, proposal.inputs_hash
    if isinstance(proposal, Proposal):
        return proposal_digest(*context, proposal.observations)
    certified = [
        (tick.tick, tick.round, tick.encode() if until else tick.value) for tick in proposal.certified
    ]
    return series_proposal_digest(*context, proposal.ticks, certified)


@dataclass(frozen=True, slots=True)
class Observation:
    """An operator's signed observation."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    observation: SignedObservation
    dropped: str | None = None
    """An unsigned explanation of the invalid keys or failing calls that the operator left out of a tick."""
    revision: int | None = field(default=None, compare=False)
    """The revision of the protocol that the agent implements, which is unsigned. From revision 1, an agent verifies
    observations that are signed with an operator set's key. From revision 2, it reads short proposals. Agents up to
    release 0.6.0 omit the field.
    """

    @property
    def operator(self) -> Address:
        """The address of the operator that made the observation."""
        return self.observation.operator


@dataclass(frozen=True, slots=True)
class Attestation:
    """An operator's signature over a result."""

    slot: Slot
    operator_set: OperatorSetId
    operator: Address
    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes
    """The signed result. A phase's result has at most 16,384 bytes. A tick's result is its value, encoded as in the
    series.
    """
    signature: bytes
    """The unverified signature: a 64-byte G1 point for BN254, or 65 bytes for ECDSA."""
    values: bytes | None = None
    """The keys, values and confidences behind the root of a keyed stream's tick. They are unsigned, and are attached
    only for a request that names the operator.
    """
    dropped: str | None = field(default=None, compare=False)
    """An unsigned explanation of the failing calls that the operator left out of a phase's result."""
    code_ms: int | None = field(default=None, compare=False)
    """The milliseconds that the author's code took. It is unsigned, and tells slow code from a queue."""


CONDITION_STEP = "condition"


@dataclass(frozen=True, slots=True)
class Refusal:
    """Reports why an operator does not sign. A refusal is not binding: the operator may still sign later."""

    slot: ObservationSlot
    operator_set: OperatorSetId
    operator: Address
    reason_code: str
    """The reason code. A later release may send codes that the receiver does not know."""
    detail: str
    omitted: tuple[CertifiedTick, ...] | None = None
    """The certified ticks that a proposed series lacks. The field is present only with the code `tick_left_out`."""
    frames: str | None = None
    """The file, line and function of each frame of the author's code, one on each line, if that code raised."""
    outage: str | None = None
    """The reason code of a request that found its server unavailable, if the code has failed or is still running.
    With `condition_unmet`, the handler has failed in this way while the condition held.
    """
    step: str | None = None
    """`condition` if the check of the phase's condition has failed, so that its handler has not run."""
