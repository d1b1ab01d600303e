"""Collects operators' responses for one slot until a stake quorum certifies a result. Performs no I/O.

    request ─▶ Attestation… ─▶ stake quorum ─▶ Certify ─▶ CertificateVerified ─▶ decision
     │                              ▲             └─▶ BadSigners: invalid signatures are dropped
     └─▶ Observation… ─▶ stake quorum ─▶ SignProposal, if this node leads the round ─▶ PublishRequest

A single-result phase has one collector. A CONTINUOUS phase has one per tick and one for the final series. A collection
is level-triggered: `reconcile` derives the outstanding actions from the current state, so a lost message only causes a
delay.

The caller supplies the time. `now` is event loop time, used for retries and grace periods. `clock` is the chain time or
tick time that determines the current round.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum

from aggregator.attempt.events import (
    BadSigners,
    Candidate,
    CertificateVerified,
    Certify,
    Decision,
    Effects,
    ProposedSeries,
    PublishRequest,
    PublishStreamValue,
    ReadProofCost,
    RecordProblem,
    ReportEquivocation,
    SignProposal,
    SignSeries,
)
from aggregator.attempt.key_quorums import should_wait_for_keys
from aggregator.attempt.pacing import GracePeriod, SlotTimers
from aggregator.attempt.presence import StreamPresence
from aggregator.attempt.rounds import LeaderRounds, RoundSchedule
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.tree_recovery import TreeRecovery
from aggregator.leader_rotation import TimingConfig
from hourglass.certificate.certification import Signature, read_signature
from hourglass.certificate.digests import SignedObservation, message_hash
from hourglass.certificate.ecdsa import is_observation_authentic
from hourglass.certificate.evidence import Equivocation, build_statement, member_signing_key
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import SPECULATIVE_OBSERVATION_TICK, ContractKind, ObservationSlot, Slot
from hourglass.certificate.stake_tally import (
    FULL_BASIS_POINTS,
    Tally,
    TallyOutcome,
    exclude_faulty_signers,
    quorum_reached,
)
from hourglass.errors import PointError
from hourglass.reasons import CANNOT_SPECULATE_REASONS, Reason, is_more_informative, reason_by_code
from hourglass.workflow.aggregator_order import ROUND_LOOK_AHEAD, round_leader
from hourglass.workflow.identifiers import (
    Address,
    Digest,
    InputsHash,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    Round,
    StakeWeight,
)
from hourglass.workflow.observation_limits import observation_limit
from hourglass.workflow.series import TickSchedule, keyed_plan_of, tick_schedule_of
from hourglass.workflow.speculation import FIRST_SPECULATIVE_ROUND
from messages.types import Attestation, Observation, Proposal, Refusal, SeriesProposal

USED_ROUND_STAKE_DIVISOR = 3
"""Divisor of the total stake that decides when a round counts as having had a proposal.

More than 1/3 of the stake must have signed in the round. A smaller share could come from dishonest operators, which can
sign without a proposal.
"""

MAX_ACCUSATIONS = 4
"""Maximum number of double-signing checks per operator and slot.

Each check is expensive, and anyone can cause a check by sending messages in an operator's name.
"""

MAX_NAMED_RECIPIENTS = 64
"""Maximum number of operators that a request lists as recipients.

With more recipients, the request omits the list and goes to all operators. A longer list could leave too little room
for the phase's inputs.
"""


SignedContent = tuple[Slot, OperatorSetId, InputsHash, ReferenceTimestamp, bytes]
"""The data that an operator signs: a result, and the other values that are hashed with the result."""


class AgreementMode(Enum):
    """The way in which operators arrive at the result that they sign for a slot."""

    HANDLER = "every handler computes them"
    OBSERVATIONS = "a proposal of the operators' observations"
    SERIES = "a proposal of the certified ticks"


@dataclass(slots=True)
class ResponseCollector:
    """The responses that this aggregator has received for one slot. Invalid responses never raise."""

    terms: AttemptContext
    pace: TimingConfig
    slot: ObservationSlot
    agreement: AgreementMode
    rounds: RoundSchedule
    opened_at: float
    presence: StreamPresence | None = None
    """The operators that take part, if the slot is a tick of a stream with a stake threshold."""
    tally: Tally = field(init=False)
    timers: SlotTimers = field(init=False)
    _leader_rounds: LeaderRounds = field(init=False)
    decision: Decision | None = None
    observations: dict[Address, SignedObservation] = field(default_factory=dict)
    rejections: dict[Address, Reason] = field(default_factory=dict)
    """For each operator, the reason why its response is missing or was rejected."""
    double_signers: set[Address] = field(default_factory=set)
    """Operators that provably signed different results in two rounds. Their signatures still count toward quorum."""
    signed_stale_forecast: set[Address] = field(default_factory=set)
    """Operators that already signed this slot speculatively, with inputs or an operator table that proved wrong.

    These operators cannot sign the slot again.
    """
    in_other_round: set[Address] = field(default_factory=set)
    """Operators that signed in a different speculative round than the round that this session requested.

    This happens with agents of earlier releases, which always sign in the first speculative round.
    """
    _candidates: dict[Digest, Candidate] = field(default_factory=dict)
    _last_signed: tuple[SignedContent, MessageHash, Digest] | None = None
    """A cache of the latest valid signed content and its hashes. Most operators sign the same content."""
    _proposal: Proposal | SeriesProposal | None = None
    """This node's latest proposal. Older proposals are dropped to save memory."""
    _accusation_counts: Counter[Address] = field(default_factory=Counter)
    _certifying: Digest | None = None
    _failed_aggregate: tuple[Digest, int] | None = None
    _invalid_signers: set[Address] = field(default_factory=set)
    """Operators that have already sent an invalid signature for this slot."""
    _recovery: TreeRecovery | None = None
    """The search for the certified values, if the slot is a tick of a keyed stream."""
    _may_wait_for_keys: bool = False
    """True in a tick of a keyed stream, until its wait for the keys' quorums has ended or proved unnecessary."""

    def __post_init__(self) -> None:
        self.tally = Tally(self.terms.table, self.terms.phase.consensus_threshold)
        for_results = self.agreement is AgreementMode.HANDLER
        self.timers = SlotTimers(
            self.terms, self.pace, self.rounds.length_s, for_results, next_request_at=self.opened_at
        )
        self._leader_rounds = LeaderRounds(
            self.terms, self.slot, FIRST_SPECULATIVE_ROUND if self.terms.is_speculative else None
        )
        if self.slot.tick and keyed_plan_of(self.terms.phase) is not None:
            self._recovery, self._may_wait_for_keys = TreeRecovery(self.terms), True

    def on_proposal_signed(self, proposal: Proposal | SeriesProposal) -> Effects:
        """Record this node's newly signed proposal and return the effect that publishes it."""
        if self._proposal is None or proposal.slot.round > self._proposal.slot.round:
            self._proposal = proposal
        return (PublishRequest(proposal),)

    # ── Responses ─────────────────────────────────────────────────────────────────────────────────────────

    def add_observation(self, message: Observation) -> Effects:
        """Validate and record an operator's observation."""
        terms, observation = self.terms, message.observation
        operator = observation.operator
        slot = self.slot.at_tick(SPECULATIVE_OBSERVATION_TICK) if terms.is_speculative else self.slot
        if message.slot != slot and message.slot.at_tick(self.slot.tick) == self.slot:
            return ()  # The message belongs to the phase's other session (speculative or regular).
        if terms.is_speculative and (
            operator in self.signed_stale_forecast or message.inputs_hash != terms.inputs_hash
        ):
            return self._record_stale_forecast_signer(operator)
        reason = self._find_context_mismatch(
            message.slot.at_tick(self.slot.tick), message.operator_set, message.inputs_hash
        )
        if reason is None and terms.table.index_of(operator) is None:
            reason = Reason.NOT_A_MEMBER
        known = self.observations.get(operator)
        if reason is None and known is not None:
            reason = Reason.DUPLICATE if known.value == observation.value else Reason.CONFLICTING
        if reason is None and not is_observation_authentic(
            observation, slot, terms.operator_set, terms.inputs_hash
        ):
            reason = Reason.FORGED_OBSERVATION
        if reason is None and len(observation.value) > observation_limit(
            terms.phase, len(terms.table.operators)
        ):
            reason = Reason.OVERSIZED
        if reason is not None:
            return self._reject(operator, reason)
        self.observations[operator] = observation
        self.rejections.pop(operator, None)
        return ()

    def add_attestation(self, message: Attestation, now: float, clock: float) -> Effects:
        """Validate an operator's attestation, add it to the tally, and check it for equivocation."""
        operator, slot, result = message.operator, message.slot, message.result
        if (slot.round >= FIRST_SPECULATIVE_ROUND) != self.terms.is_speculative:
            return ()  # The message belongs to the phase's other session (speculative or regular).
        if (
            self.terms.is_speculative
            and self.agreement is AgreementMode.HANDLER
            and slot.round != self.terms.speculative_round
        ):
            # Not a rejection: the attestation may respond to an earlier request or to another aggregator.
            self.in_other_round |= {operator} & self.terms.table.members
            return ()
        pinned = self.terms.inputs_hash, self.terms.started.reference_timestamp
        if self.terms.is_speculative and (message.inputs_hash, message.reference_timestamp) != pinned:
            # Operators resend what they signed for a failed forecast. That blocks only this node's own round.
            return self._record_stale_forecast_signer(operator) if self._is_own_round(slot) else ()
        signed = slot, message.operator_set, message.inputs_hash, message.reference_timestamp, result
        if self._last_signed is None or self._last_signed[0] != signed:
            reason = self._rejection_reason(message, now, clock)
            if reason is not None:
                return self._reject(operator, reason)
            signed_hash = message_hash(slot, message.operator_set, message.inputs_hash, result)
            self._last_signed = signed, signed_hash, self.terms.table.digest(signed_hash)
        _, signed_hash, digest = self._last_signed
        try:
            signature = read_signature(self.terms.table, message.signature)
        except PointError as error:
            return self._reject(operator, error.reason, error.detail)
        outcome = self.tally.add(operator, digest, slot.round, signature)
        if outcome in (TallyOutcome.COUNTED, TallyOutcome.CONFLICTING):
            if digest not in self._candidates:
                self._candidates[digest] = Candidate(slot, signed_hash, result)
            if len(self._candidates) > 1:
                self._drop_discarded_candidates()
        effects = self._handle_tally_outcome(operator, result, outcome)
        if outcome in (TallyOutcome.CONFLICTING, TallyOutcome.LATE):
            effects += self._detect_equivocation(message, digest)
        if self._recovery and self.decision and self._recovery.try_attestation(message, self.decision):
            effects += (PublishStreamValue(self.decision, self._recovery.tree),)
        return effects

    def _is_own_round(self, slot: Slot) -> bool:
        """Return True if this session collects signatures for the slot's round.

        In a phase with proposals, each round has a leader, and only that leader collects the round's signatures.
        """
        terms = self.terms
        if self.agreement is AgreementMode.HANDLER or not terms.aggregators:
            return True
        return terms.me == round_leader(
            terms.aggregators, slot.execution_id, slot.phase_index, slot.round, slot.tick
        )

    def _record_stale_forecast_signer(self, operator: Address) -> Effects:
        if operator in self.signed_stale_forecast:
            return ()
        if operator in self.terms.table.members:
            self.signed_stale_forecast.add(operator)
        return self._reject(
            operator,
            Reason.NOT_AHEAD,
            "The operator has already signed for a speculative forecast that failed.",
        )

    def _rejection_reason(self, message: Attestation, now: float, clock: float) -> Reason | None:
        """Return the reason for rejecting the attestation's content, or None if the content is valid.

        The signer is not checked here.
        """
        slot, result = message.slot, message.result
        reason = self._find_context_mismatch(slot.observation_slot, message.operator_set, message.inputs_hash)
        if reason is None and message.reference_timestamp != self.terms.started.reference_timestamp:
            reason = Reason.WRONG_REFERENCE_TIMESTAMP
        if reason is None and not self._is_valid_round(slot.round, now, clock):
            reason = Reason.WRONG_ROUND
        if reason is None and len(result) > slot.kind.max_result_bytes:
            reason = Reason.RESULT_TOO_LARGE
        if reason is None and slot.tick and not self._is_tick_value(result):
            reason = Reason.WRONG_SERIES
        return reason

    def _detect_equivocation(self, message: Attestation, digest: Digest) -> Effects:
        """Return a `ReportEquivocation` effect if the operator has signed a different digest in the same slot.

        The two signatures count as evidence only after the session driver has verified both.
        """
        table, operator = self.terms.table, message.operator
        other = self.tally.find_conflict(operator, digest, message.slot.round)
        if other is None or self._accusation_counts[operator] >= MAX_ACCUSATIONS:
            return ()
        earlier_digest, signature = other
        candidate = self._candidates.get(earlier_digest)
        if candidate is None:
            return ()
        self._accusation_counts[operator] += 1
        inputs = self.terms.inputs_hash
        raw = signature if isinstance(signature, bytes) else signature.to_bytes()
        first = build_statement(table, operator, inputs, candidate.result, raw)
        second = build_statement(table, operator, inputs, message.result, message.signature)
        operator_set = self.terms.operator_set
        return (
            ReportEquivocation(
                Equivocation(
                    operator, message.slot, operator_set, member_signing_key(table, operator), first, second
                )
            ),
        )

    def _handle_tally_outcome(self, operator: Address, result: bytes, outcome: TallyOutcome) -> Effects:
        match outcome:
            case TallyOutcome.COUNTED:
                self.rejections.pop(operator, None)
                return ()
            case TallyOutcome.DUPLICATE:
                return ()
            case TallyOutcome.LATE:
                decided = self.decision
                # Compare results, not digests: the same result has a different digest in another round.
                outvoted = decided is not None and result != decided.result
                return self._reject(operator, Reason.OUTVOTED if outvoted else Reason.LATE)
            case TallyOutcome.CONFLICTING:
                return self._reject(operator, Reason.CONFLICTING)
            case TallyOutcome.NOT_A_MEMBER:
                return self._reject(operator, Reason.NOT_A_MEMBER)
            case TallyOutcome.FLOODING:
                return self._reject(operator, Reason.FLOODING)

    def add_refusal(self, message: Refusal) -> Effects:
        """Record the reason that an operator gave for refusing to sign."""
        reason = self._find_context_mismatch(message.slot, message.operator_set, self.terms.inputs_hash)
        if reason is None and self.terms.table.index_of(message.operator) is None:
            reason = Reason.NOT_A_MEMBER
        # A newer agent may send a reason code that this release does not know.
        refusal_reason = reason_by_code(message.reason_code) or Reason.UNKNOWN_MESSAGE
        if self.terms.is_speculative and refusal_reason in CANNOT_SPECULATE_REASONS:
            refusal_reason = Reason.NOT_AHEAD
        previous_reason = self.rejections.get(message.operator)
        if previous_reason is not None and not is_more_informative(refusal_reason, previous_reason):
            return ()
        return self._reject(message.operator, reason or refusal_reason, message.detail)

    def _find_context_mismatch(
        self, slot: ObservationSlot, operator_set: OperatorSetId, inputs: InputsHash
    ) -> Reason | None:
        terms = self.terms
        if slot.chain_id != self.slot.chain_id:
            return Reason.WRONG_CHAIN
        if slot.state_machine != self.slot.state_machine:
            return Reason.WRONG_CONTRACT
        if slot != self.slot:
            return Reason.WRONG_ATTEMPT
        if operator_set != terms.operator_set:
            return Reason.WRONG_OPERATOR_SET
        return None if inputs == terms.inputs_hash else Reason.INPUTS_MISMATCH

    def _is_valid_round(self, round: Round, now: float, clock: float) -> bool:
        if self.agreement is AgreementMode.HANDLER:
            return round == (self.terms.speculative_round if self.terms.is_speculative else 0)
        return round <= self._current_round(now, clock) + ROUND_LOOK_AHEAD

    @property
    def is_quorum_unreachable(self) -> bool:
        """True if quorum is impossible, because too many operators (by stake) have refused or were rejected."""
        refusing = {
            operator for operator, reason in self.rejections.items() if reason is not Reason.STILL_WORKING
        }
        return not self._is_quorum(self.terms.table.weight_of(self.terms.table.members - refusing))

    def _drop_discarded_candidates(self) -> None:
        """Drop the candidate results that the stake tally no longer tracks.

        The tally discards a result when its round is abandoned or when all of its signatures are invalid.
        """
        kept = set(self.tally.digests)
        for digest in [digest for digest in self._candidates if digest not in kept]:
            del self._candidates[digest]

    def _reject(self, operator: Address, reason: Reason, detail: str = "") -> Effects:
        if reason is not Reason.DUPLICATE and self.terms.table.index_of(operator) is not None:
            self.rejections[operator] = reason
        return (RecordProblem(operator, reason, detail),)

    # ── Outcomes ──────────────────────────────────────────────────────────────────────────────────────

    def on_certified(self, event: CertificateVerified) -> Effects:
        """Record a verified certificate.

        The first certificate fixes the slot's result. A later certificate has the same result but costs less gas, and
        replaces the first.
        """
        self._certifying = None
        if self.decision is not None:
            if event.digest == self.decision.digest:
                self.decision = replace(self.decision, certificate=event.certificate, signers=event.signers)
            return ()
        candidate = self._candidates.get(event.digest)
        if candidate is None:
            # The signers moved to later rounds during verification, so this round is abandoned.
            return ()
        self.decision = Decision(event.slot, event.digest, candidate.result, event.certificate, event.signers)
        self.tally.freeze_result(event.digest)
        outvoted = [
            operator
            for digest in self._candidates
            if digest != event.digest and self._candidates[digest].slot.round == event.slot.round
            for operator in self.tally.signers_of(digest)
        ]
        return tuple(note for operator in outvoted for note in self._reject(operator, Reason.OUTVOTED))

    def publish_stream_value(self, decision: Decision, now: float) -> Effects:
        """Return the effect that publishes a stream's decided tick. A keyed tick waits until its values are known."""
        recovery, own = self._recovery, self._proposal
        if recovery is None:
            return (PublishStreamValue(decision),)
        proposed = own.observations if isinstance(own, Proposal) and own.slot == decision.slot else ()
        if recovery.try_observations(proposed or recovery.expected or self.observations.values(), decision):
            return (PublishStreamValue(decision, recovery.tree),)
        self.timers.request_now(now)
        return ()

    @property
    def lacks_values(self) -> bool:
        """True if the slot is a certified tick of a keyed stream whose values this node has not found yet."""
        return self.decision is not None and self._recovery is not None and self._recovery.tree is None

    def drop_bad_signers(self, event: BadSigners) -> Effects:
        """Drop the invalid signatures that made the aggregate signature fail verification."""
        self._certifying = None
        if not event.operators:
            self._failed_aggregate = (event.digest, len(self.tally.signers_of(event.digest)))
        self._invalid_signers.update(event.operators)
        for operator in event.operators:
            self.tally.remove_signature(operator, event.digest)
        notes = tuple(
            note for operator in event.operators for note in self._reject(operator, Reason.INVALID_SIGNATURE)
        )
        # Recertify immediately: by the next submission, these operators may have sent more invalid signatures.
        return notes + (self.recertify() if event.operators else ())

    def recertify(self) -> Effects:
        """Request a new certificate for the decided result, because the current certificate could not be submitted.

        With BN254 keys, the new certificate adds the late signatures. Each non-signer needs an on-chain proof, and a
        transaction has gas for only about 150 proofs.

        With ECDSA keys, the new certificate has as few signers as possible, because each signer costs gas. Tasks are an
        exception: a task's hook contract may require extra signers, so late signatures are added first.
        """
        decided = self.decision
        if decided is None or self._certifying is not None:
            return ()
        signatures = self._without_invalid_signers(self.tally.signatures_of(decided.digest) | self.tally.late)
        is_better = not signatures.keys() <= set(decided.signers)
        if self.terms.table.curve is CurveType.ECDSA and not (
            is_better and self.slot.kind is ContractKind.TASK
        ):
            signatures = self._minimal_quorum(signatures)
            is_better = len(signatures) < len(decided.signers)
        if not is_better:
            return ()
        self._certifying = decided.digest
        signed_hash = self._candidates[decided.digest].message_hash
        return (Certify(decided.slot, decided.digest, signed_hash, signatures),)

    def _without_invalid_signers(self, signatures: dict[Address, Signature]) -> dict[Address, Signature]:
        threshold = self.terms.phase.consensus_threshold
        return exclude_faulty_signers(signatures, self._invalid_signers, self.terms.table, threshold)

    def _minimal_quorum(self, signatures: Mapping[Address, Signature]) -> dict[Address, Signature]:
        """Select signatures in descending order of stake until they form a quorum."""
        table, chosen = self.terms.table, dict[Address, Signature]()
        for operator in sorted(signatures, key=lambda address: table.operator(address).weights, reverse=True):
            chosen[operator] = signatures[operator]
            if self._is_quorum(table.weight_of(chosen.keys())):
                break
        return chosen

    def report_non_responders(self) -> Effects:
        """Report the reason `NO_ANSWER` for every operator that has not responded."""
        responders = self.tally.counted_signers | self.rejections.keys()
        missing = [
            member.address for member in self.terms.table.operators if member.address not in responders
        ]
        return tuple(note for operator in missing for note in self._reject(operator, Reason.NO_ANSWER))

    # ── Reconciliation ────────────────────────────────────────────────────────────────────────────────────

    def reconcile(self, now: float, clock: float, series: ProposedSeries | None = None) -> Effects:
        """Return the actions that are due now: build a certificate, resend the request, or send a proposal.

        `series` is the completed series of ticks to propose. It is given only when the slot represents a whole series.
        """
        self.timers.wake_at = float("inf")
        if self.decision is not None:
            if self.lacks_values and self.timers.should_request(now):
                return (PublishRequest(self.terms.build_request(self.slot, self.decision.signers)),)
            return ()
        effects = self._certify(now, clock)
        if self.timers.should_request(now):
            effects += self._request_responses()
        return effects + self._propose(now, clock, series)

    def _certify(self, now: float, clock: float) -> Effects:
        digest = self.tally.quorum_digest()
        if digest is None or self._certifying is not None:
            return ()
        if not self._is_signature_collection_done(now):
            return ()
        if not self._is_grace_period_over(digest, now, clock):
            return (ReadProofCost(),) if not self.slot.tick and self.timers.should_read_proof_cost() else ()
        # All signatures are valid but their keys cancel out in the aggregate. Only an additional signer can fix that.
        if self._failed_aggregate == (digest, len(self.tally.signers_of(digest))):
            return ()
        self._certifying = digest
        candidate = self._candidates[digest]
        signatures = self._without_invalid_signers(self.tally.signatures_of(digest))
        return (Certify(candidate.slot, digest, candidate.message_hash, signatures),)

    def _is_signature_collection_done(self, now: float) -> bool:
        """Return True if the node may stop waiting for more signatures.

        Only a phase without a stake threshold waits, until all operators have signed or a grace period ends. Otherwise
        the fastest operator alone would decide the result of such a phase.
        """
        if self.terms.phase.consensus_threshold:
            return True
        everybody = len(self.tally.counted_signers) == len(self.terms.table.operators)
        return everybody or self.timers.has_grace_period_expired(GracePeriod.ANYBODY, now)

    def _is_grace_period_over(self, digest: Digest, now: float, clock: float) -> bool:
        """Return True if the grace period for late signatures is over, or if waiting would save no gas."""
        table = self.terms.table
        if table.curve is not CurveType.BN254 or not self.terms.phase.consensus_threshold:
            # An ECDSA certificate costs gas per signer, not per non-signer. A phase without a threshold has already
            # waited.
            return True
        missing = self.pending_operators()
        if self.slot.tick:
            # Tick certificates stay off-chain, except when someone submits a stream's value.
            is_streamed = self._tick_schedule.keeps_latest
            if self.presence is not None:
                missing -= self.presence.signers.absent_at(self.slot.tick)
            return (
                not is_streamed
                or not missing
                or self.timers.has_grace_period_expired(GracePeriod.LAST_SIGNATURES, now)
            )
        return not missing or self.timers.has_signature_grace_expired(
            missing, self._seconds_to_deadline(now, clock), now
        )

    def pending_operators(self) -> set[Address]:
        """Return the operators that have neither signed nor refused."""
        refusing = {
            operator for operator, reason in self.rejections.items() if reason is not Reason.STILL_WORKING
        }
        return set(self.terms.table.members - self.tally.counted_signers - refusing)

    def _seconds_to_deadline(self, now: float, clock: float) -> float:
        """Return the seconds until the deadline.

        Chain time advances only with each block, so the local clock is also used, and the smaller estimate is returned.
        """
        terms = self.terms
        return terms.duration_s - max(now - self.opened_at, clock - terms.started_at)

    def _request_responses(self) -> Effects:
        answered = self.observations.keys() if self.has_observation_step else self.tally.counted_signers
        missing = tuple(o.address for o in self.terms.table.operators if o.address not in answered)
        effects: Effects = ()
        # Send the request even with all observations present: after a restart, it recovers earlier attestations.
        if missing or self._proposal is None:
            wanted = missing if answered and len(missing) <= MAX_NAMED_RECIPIENTS else ()
            effects += (PublishRequest(self.terms.build_request(self.slot, wanted)),)
        if self._proposal is not None:
            # Resend our proposal: agents also accept earlier rounds, and the current leader may be down.
            effects += (PublishRequest(self._proposal),)
        return effects

    def _propose(self, now: float, clock: float, series: ProposedSeries | None) -> Effects:
        """Propose a value if this node leads a round that has had no proposal yet.

        A proposal requires enough observations, or a complete tick series.
        """
        match self.agreement:
            case AgreementMode.HANDLER:
                return ()
            case AgreementMode.OBSERVATIONS:
                if not self._is_observation_collection_done(now):
                    return ()
                if self._recovery is not None and not self._recovery.expected:
                    self._recovery.expected = tuple(self.observations.values())
            case AgreementMode.SERIES:
                if series is None:
                    return ()
        current = self._current_round(now, clock)
        round = self._leader_rounds.claim_leader_round(current, self._is_round_used)
        if round is None and self._should_fail_over_early(current, now):
            round = self._leader_rounds.claim_leader_round(
                Round(current + ROUND_LOOK_AHEAD), self._is_round_used
            )
        if round is None:
            return ()
        if series is not None:
            return (SignSeries(self.slot.in_round(round), series.ticks, series.certified),)
        previous_proposal = self._proposal
        if self.slot.tick and isinstance(previous_proposal, Proposal) and self.tally.counted_signers:
            # Reuse the earlier observations: operators that signed that value will not sign another for this tick.
            return (SignProposal(self.slot.in_round(round), previous_proposal.observations),)
        chosen = tuple(self.observations[operator] for operator in sorted(self.observations))
        return (SignProposal(self.slot.in_round(round), chosen),)

    def _should_fail_over_early(self, current: Round, now: float) -> bool:
        """Return True if round 1 should begin before round 0 has timed out.

        This happens in two cases:

        - Round 0 cannot reach quorum, because operators have already signed a different value speculatively.
        - The slot is a tick of a stream, and the leader of round 0 is late with its proposal.
        """
        if not current and Reason.RESULT_SIGNED in self.rejections.values():
            return self.is_quorum_unreachable
        if current or not self.slot.tick or self._proposal is not None or not self.terms.phase.is_stream:
            return False
        return (
            len(self.terms.aggregators) > 1
            and not self._is_round_used(current)
            and self.timers.is_proposer_late(now)
        )

    def _is_observation_collection_done(self, now: float) -> bool:
        """Return True if the node may stop waiting for observations.

        A quorum must have sent observations, and the grace period for the other operators must be over. A keyed
        stream may then wait longer for keys that lack a quorum, but never for an absent operator.
        """
        if not self._is_quorum(self.observed_weight):
            return False
        missing = self.terms.table.members - self.observations.keys()
        if missing and self.presence is not None:
            missing -= self.presence.observers.absent_at(self.slot.tick)
        if missing and not self.timers.has_grace_period_expired(GracePeriod.LAST_OBSERVATIONS, now):
            return False
        if missing and self._may_wait_for_keys:
            self._may_wait_for_keys = should_wait_for_keys(
                self.terms, self.slot.tick, self.observations.values(), missing
            ) and not self.timers.has_key_grace_expired(now)
        return not missing or not self._may_wait_for_keys

    def _is_round_used(self, round: Round) -> bool:
        """Return True if operators' signatures show that a proposal was already sent in this round.

        The sender may have been this node, before a restart.
        """
        total, threshold = self.terms.table.total_weights[0], self.terms.phase.consensus_threshold
        # Byzantine stake is assumed to be below both the threshold and its complement.
        byzantine_bps = min(threshold, FULL_BASIS_POINTS - threshold)
        stakes = (
            self.tally.stake_of(digest)[0]
            for digest, candidate in self._candidates.items()
            if candidate.slot.round == round
        )
        return any(
            stake * USED_ROUND_STAKE_DIVISOR > total and stake * FULL_BASIS_POINTS >= byzantine_bps * total
            for stake in stakes
        )

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def get_candidate(self, digest: Digest) -> Candidate:
        """Return the slot and the result that were hashed to `digest`. Raises KeyError for an unknown digest."""
        return self._candidates[digest]

    def operator_problem_reason(self, operator: Address) -> Reason | None:
        """Return the reason code to display for the operator, or None if the operator has no problem."""
        return Reason.CONFLICTING if operator in self.double_signers else self.rejections.get(operator)

    @property
    def is_certifying(self) -> bool:
        """True while a quorum's aggregate signature is being verified."""
        return self._certifying is not None

    @property
    def has_observation_step(self) -> bool:
        """True if operators exchange observations and agree on a value before they attest."""
        return self.agreement is AgreementMode.OBSERVATIONS

    @property
    def observed_weight(self) -> tuple[StakeWeight, ...]:
        """The total stake of the operators that sent observations, per stake weight type."""
        return self.terms.table.weight_of(self.observations.keys())

    def _is_quorum(self, weights: Sequence[StakeWeight]) -> bool:
        terms = self.terms
        return quorum_reached(weights, terms.table.total_weights, terms.phase.consensus_threshold)

    def _current_round(self, now: float, clock: float) -> Round:
        if self.terms.is_speculative:
            # Each aggregator owns one speculative round, and all of those rounds are open at once.
            return Round(FIRST_SPECULATIVE_ROUND + max(0, len(self.terms.aggregators) - 1))
        return self.rounds.round_at(now - self.opened_at, clock)

    @property
    def _tick_schedule(self) -> TickSchedule:
        terms = self.terms
        return tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)

    def _is_tick_value(self, result: bytes) -> bool:
        """Return True if `result` is a valid tick value.

        The size is checked too, because one oversized value would make the whole series too large to sign.
        """
        try:
            self._tick_schedule.decode_certified_value(result)
        except ValueError:
            return False
        return True
