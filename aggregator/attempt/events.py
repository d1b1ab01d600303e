"""The inputs (events) and outputs (effects) of a `PhaseSession`.

The session performs no I/O. It returns effects for the driver to execute, and the driver feeds their outcomes back as
events.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from hourglass.certificate.certification import AnyCertificate, Signature
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import Slot
from hourglass.certificate.ticks import TickScope
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime, Digest, MessageHash, Round, Tick
from hourglass.workflow.streams.keyed.tree import KeyedTree
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)

# ── Events ────────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class SessionOpened:
    """The session has started, either for a new attempt or after a node restart."""


@dataclass(frozen=True, slots=True)
class ObservationReceived:
    """An operator's observation has arrived."""

    message: Observation


@dataclass(frozen=True, slots=True)
class AttestationReceived:
    """An operator's attestation (signed result) has arrived."""

    message: Attestation


@dataclass(frozen=True, slots=True)
class RefusalReceived:
    """An operator's refusal to sign has arrived."""

    message: Refusal


@dataclass(frozen=True, slots=True)
class ConflictProven:
    """An event: verified evidence shows that an operator signed different results in two rounds."""

    operator: Address
    tick: Tick


@dataclass(frozen=True, slots=True)
class CertificateVerified:
    """The aggregate signature passed verification, so the certificate is valid."""

    slot: Slot
    digest: Digest
    certificate: AnyCertificate
    signers: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class BadSigners:
    """The aggregate signature failed verification. `operators` lists those whose signatures are invalid."""

    slot: Slot
    digest: Digest
    operators: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class TicksVerified:
    """The tick certificates that an operator forwarded have valid signatures."""

    operator: Address
    ticks: tuple[CertifiedTick, ...]


@dataclass(frozen=True, slots=True)
class ProposalSigned:
    """This aggregator's proposal has been signed and can be published."""

    proposal: Proposal | SeriesProposal


@dataclass(frozen=True, slots=True)
class ChainTimeAdvanced:
    """A new block has advanced the chain time."""

    chain_time: ChainTime
    tick_time: float = 0.0
    """The current time for scheduling ticks. If the value is 0, the chain time is used instead."""


@dataclass(frozen=True, slots=True)
class DeliveryConfirmed:
    """An event: a consumer contract has received a result of this execution.

    The phase may have a condition that waits for this delivery.
    """


@dataclass(frozen=True, slots=True)
class ProofCostRead:
    """An event: the driver has read the current gas cost of including non-signer proofs in a certificate."""

    gas_price_wei: int
    operator_gas: int
    """The gas cost of proving one non-signer to the certificate verifier for the first time."""
    proven: frozenset[Address]
    """The non-signers that the verifier has already stored for this operator table.

    Listing these operators in a certificate costs almost no gas.
    """


@dataclass(frozen=True, slots=True)
class SubmissionFailed:
    """A transaction sent for this session failed."""

    reason: Reason
    detail: str


@dataclass(frozen=True, slots=True)
class SubmissionMined:
    """An event: a transaction sent for this session was mined.

    A reorg can still remove the transaction before the node reads its logs.
    """


@dataclass(frozen=True, slots=True)
class TimerFired:
    """The timer requested with `WakeAfter` has fired."""

    tick_time: float = 0.0
    """The current time for scheduling ticks. If the value is 0, the session keeps its previous time."""


Event = (
    SessionOpened
    | ObservationReceived
    | AttestationReceived
    | ConflictProven
    | RefusalReceived
    | CertificateVerified
    | BadSigners
    | TicksVerified
    | ProposalSigned
    | ChainTimeAdvanced
    | DeliveryConfirmed
    | ProofCostRead
    | SubmissionFailed
    | SubmissionMined
    | TimerFired
)

# ── Effects ───────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class PublishRequest:
    """Publish a message to the operator set over the bus."""

    message: PhaseRequest | Proposal | ShortProposal | SeriesProposal | TickCertificate


@dataclass(frozen=True, slots=True)
class PublishStreamValue:
    """Publish a newly certified stream value to the stream's subscribers."""

    decision: Decision
    tree: KeyedTree | None = None
    """The values behind the certified root, if the stream is keyed."""


@dataclass(frozen=True, slots=True)
class SignProposal:
    """Sign a proposal with this aggregator's key. The driver responds with `ProposalSigned`."""

    slot: Slot
    observations: tuple[SignedObservation, ...]


@dataclass(frozen=True, slots=True)
class SignSeries:
    """Sign a tick series proposal with this aggregator's key. The driver responds with `ProposalSigned`."""

    slot: Slot
    ticks: Tick
    certified: tuple[CertifiedTick, ...]


@dataclass(frozen=True, slots=True)
class Certify:
    """Aggregate and verify the signatures. The driver responds with `CertificateVerified` or `BadSigners`."""

    slot: Slot
    digest: Digest
    message_hash: MessageHash
    signatures: Mapping[Address, Signature]


@dataclass(frozen=True, slots=True)
class VerifyTicks:
    """Verify an operator's forwarded tick certificates. The driver responds with `TicksVerified` if all are valid."""

    operator: Address
    ticks: tuple[CertifiedTick, ...]
    scope: TickScope


@dataclass(frozen=True, slots=True)
class ReadProofCost:
    """Read the gas cost of non-signer proofs. The driver responds with `ProofCostRead` if the read succeeds."""


@dataclass(frozen=True, slots=True)
class Submit:
    """Submit the certificate to the contract. The driver responds with `SubmissionMined` or `SubmissionFailed`."""

    round: Round
    result: bytes
    certificate: AnyCertificate
    is_contested: bool
    """True if another aggregator may already have submitted the result."""


@dataclass(frozen=True, slots=True)
class ReportEquivocation:
    """An effect: verify the signatures in this evidence of double-signing, and store valid evidence."""

    evidence: Equivocation


@dataclass(frozen=True, slots=True)
class WakeAfter:
    """Deliver a `TimerFired` event after this many seconds."""

    seconds: float


@dataclass(frozen=True, slots=True)
class RecordProblem:
    """An effect: log and record a problem, such as a rejected response or a failure in this node."""

    operator: Address | None
    reason: Reason
    detail: str = ""


Effect = (
    PublishRequest
    | PublishStreamValue
    | SignProposal
    | SignSeries
    | Certify
    | VerifyTicks
    | ReadProofCost
    | Submit
    | ReportEquivocation
    | WakeAfter
    | RecordProblem
)
Effects = tuple[Effect, ...]


@dataclass(slots=True)
class Candidate:
    """A result that at least one operator has signed, with its slot and message hash."""

    slot: Slot
    message_hash: MessageHash
    result: bytes


@dataclass(frozen=True, slots=True)
class Decision:
    """The result that reached quorum, with its certificate. Later responses never change the result."""

    slot: Slot
    digest: Digest
    result: bytes
    certificate: AnyCertificate
    signers: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class ProposedSeries:
    """A finished tick series: its total number of ticks, and the ticks that were certified."""

    ticks: Tick
    certified: tuple[CertifiedTick, ...]
