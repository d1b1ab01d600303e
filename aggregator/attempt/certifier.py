"""Decides when a slot's signatures become a certificate, and which signatures it includes. Performs no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from aggregator.attempt.events import (
    BadSigners,
    CertificateVerified,
    Certify,
    Decision,
    Effects,
    ReadProofCost,
)
from aggregator.attempt.pacing import GracePeriod
from aggregator.attempt.responses import SlotResponses
from hourglass.certificate.certification import Signature
from hourglass.certificate.slots import ContractKind
from hourglass.certificate.stake_tally import exclude_faulty_signers
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, CurveType, Digest


@dataclass(slots=True)
class Certifier:
    """The progress of one slot's certification. The first verified certificate sets the slot's decision."""

    _certifying: Digest | None = None
    _failed_aggregate: tuple[Digest, int] | None = None
    _invalid_signers: set[Address] = field(default_factory=set)
    """Operators that have already sent an invalid signature for this slot."""

    @property
    def is_certifying(self) -> bool:
        """True while a quorum's aggregate signature is being verified."""
        return self._certifying is not None

    def certify(self, responses: SlotResponses, now: float, clock: float) -> Effects:
        """Request a certificate if a quorum has signed one result and the wait for more signatures is over."""
        digest = responses.tally.quorum_digest()
        if digest is None or self._certifying is not None:
            return ()
        if not _is_signature_collection_done(responses, now):
            return ()
        if not _is_grace_period_over(responses, now, clock):
            return (
                (ReadProofCost(),)
                if not responses.slot.tick and responses.timers.should_read_proof_cost()
                else ()
            )
        # All signatures are valid but their keys cancel out in the aggregate. Only an additional signer can fix that.
        if self._failed_aggregate == (digest, len(responses.tally.signers_of(digest))):
            return ()
        self._certifying = digest
        candidate = responses.candidates[digest]
        signatures = self._without_invalid_signers(responses, responses.tally.signatures_of(digest))
        return (Certify(candidate.slot, digest, candidate.message_hash, signatures),)

    def on_certified(self, responses: SlotResponses, event: CertificateVerified) -> Effects:
        """Record a verified certificate.

        The first certificate fixes the slot's result. A later certificate has the same result but costs less gas, and
        replaces the first.
        """
        self._certifying = None
        if responses.decision is not None:
            if event.digest == responses.decision.digest:
                responses.decision = replace(
                    responses.decision, certificate=event.certificate, signers=event.signers
                )
            return ()
        candidate = responses.candidates.get(event.digest)
        if candidate is None:
            # The signers moved to later rounds during verification, so this round is abandoned.
            return ()
        responses.decision = Decision(
            event.slot, event.digest, candidate.result, event.certificate, event.signers
        )
        responses.tally.freeze_result(event.digest)
        outvoted = [
            operator
            for digest in responses.candidates
            if digest != event.digest and responses.candidates[digest].slot.round == event.slot.round
            for operator in responses.tally.signers_of(digest)
        ]
        return tuple(note for operator in outvoted for note in responses.reject(operator, Reason.OUTVOTED))

    def drop_bad_signers(self, responses: SlotResponses, event: BadSigners) -> Effects:
        """Drop the invalid signatures that made the aggregate signature fail verification."""
        self._certifying = None
        if not event.operators:
            self._failed_aggregate = (event.digest, len(responses.tally.signers_of(event.digest)))
        self._invalid_signers.update(event.operators)
        for operator in event.operators:
            responses.tally.remove_signature(operator, event.digest)
        notes = tuple(
            note
            for operator in event.operators
            for note in responses.reject(operator, Reason.INVALID_SIGNATURE)
        )
        # Recertify immediately: by the next submission, these operators may have sent more invalid signatures.
        return notes + (self.recertify(responses) if event.operators else ())

    def recertify(self, responses: SlotResponses) -> Effects:
        """Request a new certificate for the decided result, because the current certificate could not be submitted.

        With BN254 keys, the new certificate adds the late signatures. Each non-signer needs an on-chain proof, and a
        transaction has gas for only about 105 proofs after the Amsterdam fork.

        With ECDSA keys, the new certificate has as few signers as possible, because each signer costs gas. Tasks are an
        exception: a task's hook contract may require extra signers, so late signatures are added first.
        """
        decided = responses.decision
        if decided is None or self._certifying is not None:
            return ()
        signatures = self._without_invalid_signers(
            responses, responses.tally.signatures_of(decided.digest) | responses.tally.late
        )
        is_better = not signatures.keys() <= set(decided.signers)
        if responses.terms.table.curve is CurveType.ECDSA and not (
            is_better and responses.slot.kind is ContractKind.TASK
        ):
            signatures = _minimal_quorum(responses, signatures)
            is_better = len(signatures) < len(decided.signers)
        if not is_better:
            return ()
        self._certifying = decided.digest
        signed_hash = responses.candidates[decided.digest].message_hash
        return (Certify(decided.slot, decided.digest, signed_hash, signatures),)

    def _without_invalid_signers(
        self, responses: SlotResponses, signatures: dict[Address, Signature]
    ) -> dict[Address, Signature]:
        threshold = responses.terms.phase.consensus_threshold
        return exclude_faulty_signers(signatures, self._invalid_signers, responses.terms.table, threshold)


def _minimal_quorum(
    responses: SlotResponses, signatures: Mapping[Address, Signature]
) -> dict[Address, Signature]:
    """Select signatures in descending order of stake until they form a quorum."""
    table = responses.terms.table
    chosen = dict[Address, Signature]()
    for operator in sorted(signatures, key=lambda address: table.operator(address).weights, reverse=True):
        chosen[operator] = signatures[operator]
        if responses.is_quorum(table.weight_of(chosen.keys())):
            break
    return chosen


def _is_signature_collection_done(responses: SlotResponses, now: float) -> bool:
    """Return True if the node may stop waiting for more signatures.

    Only a phase without a stake threshold waits, until all operators have signed or a grace period ends. Otherwise
    the fastest operator alone would decide the result of such a phase.
    """
    if responses.terms.phase.consensus_threshold:
        return True
    everybody = len(responses.tally.counted_signers) == len(responses.terms.table.operators)
    return everybody or responses.timers.has_grace_period_expired(GracePeriod.ANYBODY, now)


def _is_grace_period_over(responses: SlotResponses, now: float, clock: float) -> bool:
    """Return True if the grace period for late signatures is over, or if waiting would save no gas."""
    table = responses.terms.table
    if table.curve is not CurveType.BN254 or not responses.terms.phase.consensus_threshold:
        # An ECDSA certificate costs gas per signer, not per non-signer. A phase without a threshold has already
        # waited.
        return True
    missing = responses.pending_operators()
    if responses.slot.tick:
        # Tick certificates stay off-chain, except when someone submits a stream's value.
        is_streamed = responses.tick_schedule.keeps_latest
        if responses.presence is not None:
            missing -= responses.presence.signers.absent_at(responses.slot.tick)
        return (
            not is_streamed
            or not missing
            or responses.timers.has_grace_period_expired(GracePeriod.LAST_SIGNATURES, now)
        )
    return not missing or responses.timers.has_signature_grace_expired(
        missing, _seconds_to_deadline(responses, now, clock), now
    )


def _seconds_to_deadline(responses: SlotResponses, now: float, clock: float) -> float:
    """Return the seconds until the deadline.

    Chain time advances only with each block, so the local clock is also used, and the smaller estimate is returned.
    """
    terms = responses.terms
    return terms.duration_s - max(now - responses.opened_at, clock - terms.started_at)
