"""What a phase session hears and wishes: its events are facts, its effects are wishes.

Anything slow or unsafe is an effect, performed by the node; its outcome comes back as an event.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from hourglass.certificate.certification import AnyCertificate, Signature
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.slots import Slot
from hourglass.certificate.ticks import CertifiedTick
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime, Digest, MessageHash, Round, Tick
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    TickCertificate,
)

# ── Events: facts ─────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class Opened:
    """The session begins; also after a restart."""


@dataclass(frozen=True, slots=True)
class ObservationReceived:
    """An operator observed."""

    message: Observation


@dataclass(frozen=True, slots=True)
class AttestationReceived:
    """An operator signed."""

    message: Attestation


@dataclass(frozen=True, slots=True)
class RefusalReceived:
    """An operator says why it does not sign."""

    message: Refusal


@dataclass(frozen=True, slots=True)
class ConflictProven:
    """There is verified evidence that an operator signed two results across rounds."""

    operator: Address
    tick: Tick


@dataclass(frozen=True, slots=True)
class CertificateHolds:
    """One pairing held: this certificate is valid."""

    slot: Slot
    digest: Digest
    certificate: AnyCertificate
    signers: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class BadSigners:
    """The sum did not verify; these are the signatures that are invalid."""

    slot: Slot
    digest: Digest
    operators: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class ProposalSigned:
    """Our own proposal, ready to send."""

    proposal: Proposal | SeriesProposal


@dataclass(frozen=True, slots=True)
class ClockMoved:
    """There is a new block."""

    chain_time: ChainTime
    tick_time: float = 0.0
    """The time by which ticks are due; 0: the chain's."""


@dataclass(frozen=True, slots=True)
class ResultArrived:
    """A consumer has acted on a result of the execution. The phase's condition waits for such a delivery."""


@dataclass(frozen=True, slots=True)
class ProofCostRead:
    """What it costs now to prove operators that did not sign."""

    gas_price_wei: int
    operator_gas: int
    """What each costs that the verifier has not seen."""
    proven: frozenset[Address]
    """Operators that the verifier knows from an earlier certificate under the same table: they cost next to nothing."""


@dataclass(frozen=True, slots=True)
class SubmissionFailed:
    """A transaction of this session did not do what it was for."""

    reason: Reason
    detail: str


@dataclass(frozen=True, slots=True)
class SubmissionMined:
    """A transaction of this session is in a block. A reorg may take it out again before anybody has seen it."""


@dataclass(frozen=True, slots=True)
class Woken:
    """Some time has passed: what is missing now?"""

    tick_time: float = 0.0
    """Like `ClockMoved.tick_time`; 0: as before."""


Event = (
    Opened
    | ObservationReceived
    | AttestationReceived
    | ConflictProven
    | RefusalReceived
    | CertificateHolds
    | BadSigners
    | ProposalSigned
    | ClockMoved
    | ResultArrived
    | ProofCostRead
    | SubmissionFailed
    | SubmissionMined
    | Woken
)

# ── Effects: wishes ───────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class PublishRequest:
    """Send to the operator set."""

    message: PhaseRequest | Proposal | SeriesProposal | TickCertificate


@dataclass(frozen=True, slots=True)
class TellValue:
    """Tell whoever waits for this stream's next value."""

    decision: "Decision"


@dataclass(frozen=True, slots=True)
class SignProposal:
    """Sign a proposal with this aggregator's key; comes back as `ProposalSigned`."""

    slot: Slot
    observations: tuple[SignedObservation, ...]


@dataclass(frozen=True, slots=True)
class SignSeries:
    """Sign a proposal of a series with this aggregator's key; comes back as `ProposalSigned`."""

    slot: Slot
    ticks: Tick
    certified: tuple[CertifiedTick, ...]


@dataclass(frozen=True, slots=True)
class Certify:
    """Sum, check once, and build the certificate; comes back as `CertificateHolds` or `BadSigners`."""

    slot: Slot
    digest: Digest
    message_hash: MessageHash
    signatures: Mapping[Address, Signature]


@dataclass(frozen=True, slots=True)
class ReadProofCost:
    """Ask what missing operators would cost; comes back as `ProofCostRead`, or not at all."""


@dataclass(frozen=True, slots=True)
class Submit:
    """Send the certificate to the contract; a failure comes back as `SubmissionFailed`."""

    round: Round
    result: bytes
    certificate: AnyCertificate
    is_contested: bool
    """May another aggregator have sent it?"""


@dataclass(frozen=True, slots=True)
class Accuse:
    """Keep this evidence, if it holds: its signatures have not been checked."""

    evidence: Equivocation


@dataclass(frozen=True, slots=True)
class WakeAfter:
    """Send `Woken` in this many seconds."""

    seconds: float


@dataclass(frozen=True, slots=True)
class NoteProblem:
    """Tell whoever watches why an operator's answer, or our own step, did not count."""

    operator: Address | None
    reason: Reason
    detail: str = ""


Effect = (
    PublishRequest
    | TellValue
    | SignProposal
    | SignSeries
    | Certify
    | ReadProofCost
    | Submit
    | Accuse
    | WakeAfter
    | NoteProblem
)
Effects = tuple[Effect, ...]


@dataclass(slots=True)
class Candidate:
    """A digest that operators have signed: what it is about."""

    slot: Slot
    message_hash: MessageHash
    result: bytes


@dataclass(frozen=True, slots=True)
class Decision:
    """The digest that has its quorum. It never changes again, whatever arrives."""

    slot: Slot
    digest: Digest
    result: bytes
    certificate: AnyCertificate
    signers: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class ProposedSeries:
    """A series that is over: how many ticks it has, and which of them are certified."""

    ticks: Tick
    certified: tuple[CertifiedTick, ...]
