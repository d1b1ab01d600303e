"""Collects operators' responses for one slot until a stake quorum certifies a result. Performs no I/O.

    request ─▶ Attestation… ─▶ stake quorum ─▶ Certify ─▶ CertificateVerified ─▶ decision
     │                              ▲             └─▶ BadSigners: invalid signatures are dropped
     └─▶ Observation… ─▶ stake quorum ─▶ SignProposal, if this node leads the round ─▶ PublishRequest

A single-result phase has one collector. A CONTINUOUS phase has one per tick and one for the final series. A collection
is level-triggered: `sweep` derives the outstanding actions from the current state, so a lost message only causes a
delay.

The caller supplies the time. `now` is event loop time, used for retries and grace periods. `clock` is the chain time or
tick time that determines the current round.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum

from aggregator.attempt.events import (
    Accuse,
    BadSigners,
    Candidate,
    CertificateHolds,
    Certify,
    Decision,
    Effects,
    NoteProblem,
    ProposedSeries,
    PublishRequest,
    ReadProofCost,
    SignProposal,
    SignSeries,
)
from aggregator.attempt.pacing import Grace, Patience
from aggregator.attempt.rounds import OwnRounds, Rounds
from aggregator.attempt.terms import AttemptTerms
from aggregator.leader_rotation import Pace
from hourglass.certificate.certification import Signature, read_signature
from hourglass.certificate.digests import SignedObservation, message_hash
from hourglass.certificate.ecdsa import is_authentic
from hourglass.certificate.evidence import Equivocation, key_of, statement_of
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import OBSERVED_AHEAD, ContractKind, ObservationSlot, Slot
from hourglass.certificate.stake_tally import FULL, Tally, TallyOutcome, quorum_reached, without_spoilers
from hourglass.errors import PointError
from hourglass.reasons import UNABLE_AHEAD, Reason, reason_by_code, says_more
from hourglass.workflow.aggregator_order import ROUND_LOOK_AHEAD, proposer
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
from hourglass.workflow.series import TickSchedule, tick_schedule_of
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD
from messages.types import Attestation, Observation, Proposal, Refusal, SeriesProposal

USED_ROUND_SHARE = 3
"""A round counts as already proposed once more than 1/3 of the stake has signed in it. Less could be Byzantine."""

MAX_ACCUSATIONS = 4
"""Maximum equivocation checks per operator and slot. Each costs pairings, and the sender could be an impostor."""

MAX_WANTED = 64
"""Maximum operators named in a request. Beyond this it addresses everyone, so the largest inputs still fit."""


Signed = tuple[Slot, OperatorSetId, InputsHash, ReferenceTimestamp, bytes]
"""The content of an attestation: the result, and the context that its digest commits to."""


class Agreement(Enum):
    """The way in which operators arrive at the result that they sign for a slot."""

    HANDLER = "every handler computes them"
    OBSERVATIONS = "a proposal of the operators' observations"
    SERIES = "a proposal of the certified ticks"


@dataclass(slots=True)
class Collection:
    """The responses that this aggregator has received for one slot. Invalid responses never raise."""

    terms: AttemptTerms
    pace: Pace
    slot: ObservationSlot
    agreement: Agreement
    rounds: Rounds
    opened_at: float
    tally: Tally = field(init=False)
    patience: Patience = field(init=False)
    _turns: OwnRounds = field(init=False)
    decision: Decision | None = None
    observations: dict[Address, SignedObservation] = field(default_factory=dict)
    objections: dict[Address, Reason] = field(default_factory=dict)
    """The reason why each operator's response is missing or was rejected. `says_more` decides which is kept."""
    double_signers: set[Address] = field(default_factory=set)
    """Operators proven to have signed two results across rounds. Their signatures still count."""
    used_up: set[Address] = field(default_factory=set)
    """Operators that signed this speculative slot for other inputs or another table, and so cannot sign it again."""
    in_other_round: set[Address] = field(default_factory=set)
    """Operators that signed a handler's result in another speculative round. Earlier releases sign only the first."""
    _candidates: dict[Digest, Candidate] = field(default_factory=dict)
    _latest: tuple[Signed, MessageHash, Digest] | None = None
    """The last valid attestation content and its hashes, cached because most operators sign the same result."""
    _proposal: Proposal | SeriesProposal | None = None
    """This node's latest proposal. Earlier ones are dropped, since a week-long phase can have thousands of rounds."""
    _accused: Counter[Address] = field(default_factory=Counter)
    _certifying: Digest | None = None
    _stuck: tuple[Digest, int] | None = None
    _spoilers: set[Address] = field(default_factory=set)
    """Operators that have already sent an invalid signature for this slot."""

    def __post_init__(self) -> None:
        self.tally = Tally(self.terms.table, self.terms.phase.consensus_threshold)
        for_results = self.agreement is Agreement.HANDLER
        self.patience = Patience(
            self.terms, self.pace, self.rounds.length_s, for_results, ask_at=self.opened_at
        )
        self._turns = OwnRounds(self.terms, self.slot, FIRST_ROUND_AHEAD if self.terms.is_ahead else None)

    def signed(self, proposal: Proposal | SeriesProposal) -> Effects:
        """Record this node's newly signed proposal and return the effect that publishes it."""
        if self._proposal is None or proposal.slot.round > self._proposal.slot.round:
            self._proposal = proposal
        return (PublishRequest(proposal),)

    # ── Responses ─────────────────────────────────────────────────────────────────────────────────────────

    def observed(self, message: Observation) -> Effects:
        """Validate and record an operator's observation."""
        terms, observation = self.terms, message.observation
        operator = observation.operator
        slot = self.slot.at_tick(OBSERVED_AHEAD) if terms.is_ahead else self.slot
        if message.slot != slot and message.slot.at_tick(self.slot.tick) == self.slot:
            return ()  # The message belongs to the phase's other session (speculative or regular).
        if terms.is_ahead and (operator in self.used_up or message.inputs_hash != terms.inputs_hash):
            return self._note_used_up(operator)
        reason = self._misplaced(
            message.slot.at_tick(self.slot.tick), message.operator_set, message.inputs_hash
        )
        if reason is None and terms.table.index_of(operator) is None:
            reason = Reason.NOT_A_MEMBER
        known = self.observations.get(operator)
        if reason is None and known is not None:
            reason = Reason.DUPLICATE if known.value == observation.value else Reason.CONFLICTING
        if reason is None and not is_authentic(observation, slot, terms.operator_set, terms.inputs_hash):
            reason = Reason.FORGED_OBSERVATION
        if reason is not None:
            return self._object(operator, reason)
        self.observations[operator] = observation
        self.objections.pop(operator, None)
        return ()

    def attested(self, message: Attestation, now: float, clock: float) -> Effects:
        """Validate an operator's attestation, add it to the tally, and check it for equivocation."""
        operator, slot, result = message.operator, message.slot, message.result
        if (slot.round >= FIRST_ROUND_AHEAD) != self.terms.is_ahead:
            return ()  # The message belongs to the phase's other session (speculative or regular).
        if (
            self.terms.is_ahead
            and self.agreement is Agreement.HANDLER
            and slot.round != self.terms.round_ahead
        ):
            # Not a rejection: the attestation may respond to an earlier request or to another aggregator.
            self.in_other_round |= {operator} & self.terms.table.members
            return ()
        pinned = self.terms.inputs_hash, self.terms.started.reference_timestamp
        if self.terms.is_ahead and (message.inputs_hash, message.reference_timestamp) != pinned:
            # Operators resend what they signed for a failed forecast. That blocks only this node's own round.
            return self._note_used_up(operator) if self._is_own_round(slot) else ()
        signed = slot, message.operator_set, message.inputs_hash, message.reference_timestamp, result
        if self._latest is None or self._latest[0] != signed:
            reason = self._why_not(message, now, clock)
            if reason is not None:
                return self._object(operator, reason)
            signed_hash = message_hash(slot, message.operator_set, message.inputs_hash, result)
            self._latest = signed, signed_hash, self.terms.table.digest(signed_hash)
        _, signed_hash, digest = self._latest
        try:
            signature = read_signature(self.terms.table, message.signature)
        except PointError as error:
            return self._object(operator, error.reason, error.detail)
        outcome = self.tally.add(operator, digest, slot.round, signature)
        if outcome in (TallyOutcome.COUNTED, TallyOutcome.CONFLICTING):
            if digest not in self._candidates:
                self._candidates[digest] = Candidate(slot, signed_hash, result)
            if len(self._candidates) > 1:
                self._forget_candidates()
        effects = self._on_outcome(operator, result, outcome)
        if outcome in (TallyOutcome.CONFLICTING, TallyOutcome.LATE):
            effects += self._accusation(message, digest)
        return effects

    def _is_own_round(self, slot: Slot) -> bool:
        """Return True if this session needs signatures in the slot's round."""
        terms = self.terms
        if self.agreement is Agreement.HANDLER or not terms.aggregators:
            return True
        return terms.me == proposer(
            terms.aggregators, slot.execution_id, slot.phase_index, slot.round, slot.tick
        )

    def _note_used_up(self, operator: Address) -> Effects:
        if operator in self.used_up:
            return ()
        if operator in self.terms.table.members:
            self.used_up.add(operator)
        return self._object(
            operator,
            Reason.NOT_AHEAD,
            "The operator has already signed for a speculative forecast that failed.",
        )

    def _why_not(self, message: Attestation, now: float, clock: float) -> Reason | None:
        """Return the reason for rejecting the attestation's content, regardless of its signer, or None if valid."""
        slot, result = message.slot, message.result
        reason = self._misplaced(slot.observation_slot, message.operator_set, message.inputs_hash)
        if reason is None and message.reference_timestamp != self.terms.started.reference_timestamp:
            reason = Reason.WRONG_REFERENCE_TIMESTAMP
        if reason is None and not self._round_counts(slot.round, now, clock):
            reason = Reason.WRONG_ROUND
        if reason is None and len(result) > slot.kind.max_result_bytes:
            reason = Reason.RESULT_TOO_LARGE
        if reason is None and slot.tick and not self._is_tick_value(result):
            reason = Reason.WRONG_SERIES
        return reason

    def _accusation(self, message: Attestation, digest: Digest) -> Effects:
        """Return an `Accuse` effect if the operator has signed a different digest in the same slot.

        The two signatures are evidence of equivocation only after the driver has verified both.
        """
        table, operator = self.terms.table, message.operator
        other = self.tally.contradicted(operator, digest, message.slot.round)
        if other is None or self._accused[operator] >= MAX_ACCUSATIONS:
            return ()
        earlier_digest, signature = other
        candidate = self._candidates.get(earlier_digest)
        if candidate is None:
            return ()
        self._accused[operator] += 1
        inputs = self.terms.inputs_hash
        raw = signature if isinstance(signature, bytes) else signature.to_bytes()
        first = statement_of(table, operator, inputs, candidate.result, raw)
        second = statement_of(table, operator, inputs, message.result, message.signature)
        operator_set = self.terms.operator_set
        return (
            Accuse(
                Equivocation(operator, message.slot, operator_set, key_of(table, operator), first, second)
            ),
        )

    def _on_outcome(self, operator: Address, result: bytes, outcome: TallyOutcome) -> Effects:
        match outcome:
            case TallyOutcome.COUNTED:
                self.objections.pop(operator, None)
                return ()
            case TallyOutcome.DUPLICATE:
                return ()
            case TallyOutcome.LATE:
                decided = self.decision
                # Compare results, not digests: the same result has a different digest in another round.
                outvoted = decided is not None and result != decided.result
                return self._object(operator, Reason.OUTVOTED if outvoted else Reason.LATE)
            case TallyOutcome.CONFLICTING:
                return self._object(operator, Reason.CONFLICTING)
            case TallyOutcome.NOT_A_MEMBER:
                return self._object(operator, Reason.NOT_A_MEMBER)
            case TallyOutcome.FLOODING:
                return self._object(operator, Reason.FLOODING)

    def refused(self, message: Refusal) -> Effects:
        """Record the reason that an operator gave for refusing to sign."""
        reason = self._misplaced(message.slot, message.operator_set, self.terms.inputs_hash)
        if reason is None and self.terms.table.index_of(message.operator) is None:
            reason = Reason.NOT_A_MEMBER
        # A newer agent may send a reason code that this release does not know.
        refusal_reason = reason_by_code(message.reason_code) or Reason.UNKNOWN_MESSAGE
        if self.terms.is_ahead and refusal_reason in UNABLE_AHEAD:
            refusal_reason = Reason.NOT_AHEAD
        previous_reason = self.objections.get(message.operator)
        if previous_reason is not None and not says_more(refusal_reason, previous_reason):
            return ()
        return self._object(message.operator, reason or refusal_reason, message.detail)

    def _misplaced(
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

    def _round_counts(self, round: Round, now: float, clock: float) -> bool:
        if self.agreement is Agreement.HANDLER:
            return round == (self.terms.round_ahead if self.terms.is_ahead else 0)
        return round <= self._round(now, clock) + ROUND_LOOK_AHEAD

    @property
    def is_hopeless(self) -> bool:
        """True if so much stake has refused or been rejected that the remaining operators cannot reach quorum."""
        refusing = {
            operator for operator, reason in self.objections.items() if reason is not Reason.STILL_WORKING
        }
        return not self._is_quorum(self.terms.table.weight_of(self.terms.table.members - refusing))

    def _forget_candidates(self) -> None:
        """Drop candidates that the tally has discarded, because their round was abandoned or all signatures failed."""
        kept = set(self.tally.digests)
        for digest in [digest for digest in self._candidates if digest not in kept]:
            del self._candidates[digest]

    def _object(self, operator: Address, reason: Reason, detail: str = "") -> Effects:
        if reason is not Reason.DUPLICATE and self.terms.table.index_of(operator) is not None:
            self.objections[operator] = reason
        return (NoteProblem(operator, reason, detail),)

    # ── Outcomes ──────────────────────────────────────────────────────────────────────────────────────

    def certified(self, event: CertificateHolds) -> Effects:
        """Record a verified certificate as the decision, or as a cheaper certificate for the existing decision."""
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
        self.tally.freeze(event.digest)
        outvoted = [
            operator
            for digest in self._candidates
            if digest != event.digest and self._candidates[digest].slot.round == event.slot.round
            for operator in self.tally.signers_of(digest)
        ]
        return tuple(note for operator in outvoted for note in self._object(operator, Reason.OUTVOTED))

    def bad_signers(self, event: BadSigners) -> Effects:
        """Drop the invalid signatures that made the aggregate signature fail verification."""
        self._certifying = None
        if not event.operators:
            self._stuck = (event.digest, len(self.tally.signers_of(event.digest)))
        self._spoilers.update(event.operators)
        for operator in event.operators:
            self.tally.drop(operator, event.digest)
        notes = tuple(
            note for operator in event.operators for note in self._object(operator, Reason.INVALID_SIGNATURE)
        )
        # Recertify immediately: by the next submission, these operators may have sent more invalid signatures.
        return notes + (self.reinforce() if event.operators else ())

    def reinforce(self) -> Effects:
        """Request a cheaper certificate for the decision, after the current one proved too expensive.

        On BN254, add the late signatures: each non-signer needs an on-chain proof, and one transaction has gas for
        about 150. On ECDSA, use as few signers as possible, because the verifier searches all members for each signer.
        A task's hook may require more signers than the mailbox does, so for tasks any new signers are tried first.
        """
        decided = self.decision
        if decided is None or self._certifying is not None:
            return ()
        signatures = self._reliable(self.tally.signatures_of(decided.digest) | self.tally.late)
        is_better = not signatures.keys() <= set(decided.signers)
        if self.terms.table.curve is CurveType.ECDSA and not (
            is_better and self.slot.kind is ContractKind.TASK
        ):
            signatures = self._fewest(signatures)
            is_better = len(signatures) < len(decided.signers)
        if not is_better:
            return ()
        self._certifying = decided.digest
        signed_hash = self._candidates[decided.digest].message_hash
        return (Certify(decided.slot, decided.digest, signed_hash, signatures),)

    def _reliable(self, signatures: dict[Address, Signature]) -> dict[Address, Signature]:
        threshold = self.terms.phase.consensus_threshold
        return without_spoilers(signatures, self._spoilers, self.terms.table, threshold)

    def _fewest(self, signatures: Mapping[Address, Signature]) -> dict[Address, Signature]:
        """Select signatures in descending order of stake until they form a quorum."""
        table, chosen = self.terms.table, dict[Address, Signature]()
        for operator in sorted(signatures, key=lambda address: table.operator(address).weights, reverse=True):
            chosen[operator] = signatures[operator]
            if self._is_quorum(table.weight_of(chosen.keys())):
                break
        return chosen

    def silent(self) -> Effects:
        """Report `NO_ANSWER` for every operator that had not responded when the collection ended."""
        responders = self.tally.answered | self.objections.keys()
        missing = [
            member.address for member in self.terms.table.operators if member.address not in responders
        ]
        return tuple(note for operator in missing for note in self._object(operator, Reason.NO_ANSWER))

    # ── Reconciliation ────────────────────────────────────────────────────────────────────────────────────

    def sweep(self, now: float, clock: float, series: ProposedSeries | None = None) -> Effects:
        """Return the effects that the current state calls for: certify, resend the request, or propose.

        `series` is the completed tick series to propose, if this collection is for a series.
        """
        self.patience.wake_at = float("inf")
        if self.decision is not None:
            return ()
        effects = self._certify(now, clock)
        if self.patience.asks(now):
            effects += self._solicit()
        return effects + self._propose(now, clock, series)

    def _certify(self, now: float, clock: float) -> Effects:
        digest = self.tally.quorum()
        if digest is None or self._certifying is not None:
            return ()
        if not self._has_heard(now):
            return ()
        if not self._has_waited(digest, now, clock):
            return (ReadProofCost(),) if not self.slot.tick and self.patience.asks_proof_cost() else ()
        # All signatures are valid but their keys cancel out in the aggregate. Only an additional signer can fix that.
        if self._stuck == (digest, len(self.tally.signers_of(digest))):
            return ()
        self._certifying = digest
        candidate = self._candidates[digest]
        signatures = self._reliable(self.tally.signatures_of(digest))
        return (Certify(candidate.slot, digest, candidate.message_hash, signatures),)

    def _has_heard(self, now: float) -> bool:
        """Return False while a phase without a threshold is still gathering signatures.

        The wait lets the result with the most stake win, instead of the fastest response.
        """
        if self.terms.phase.consensus_threshold:
            return True
        everybody = len(self.tally.answered) == len(self.terms.table.operators)
        return everybody or self.patience.is_over(Grace.ANYBODY, now)

    def _has_waited(self, digest: Digest, now: float, clock: float) -> bool:
        """Return True if the grace period for late signatures is over, or if waiting would save no gas."""
        table = self.terms.table
        if table.curve is not CurveType.BN254 or not self.terms.phase.consensus_threshold:
            # An ECDSA certificate costs gas per signer, not per non-signer. A phase without a threshold has already
            # waited.
            return True
        missing = self.missing()
        if self.slot.tick:
            # Tick certificates stay off-chain, except when someone submits a stream's value.
            is_streamed = self._schedule.keeps_latest
            return not is_streamed or not missing or self.patience.is_over(Grace.LAST_SIGNATURES, now)
        return not missing or self.patience.is_grace_over(missing, self._left_s(now, clock), now)

    def missing(self) -> set[Address]:
        """Return the operators that have neither signed nor refused."""
        refusing = {
            operator for operator, reason in self.objections.items() if reason is not Reason.STILL_WORKING
        }
        return set(self.terms.table.members - self.tally.answered - refusing)

    def _left_s(self, now: float, clock: float) -> float:
        """Return the seconds until the deadline: the lower of the local estimate and chain time, which lags between
        blocks.
        """
        terms = self.terms
        return terms.length_s - max(now - self.opened_at, clock - terms.started_at)

    def _solicit(self) -> Effects:
        answered = self.observations.keys() if self.observes else self.tally.answered
        missing = tuple(o.address for o in self.terms.table.operators if o.address not in answered)
        effects: Effects = ()
        # Send the request even with all observations present: after a restart, it recovers earlier attestations.
        if missing or self._proposal is None:
            wanted = missing if answered and len(missing) <= MAX_WANTED else ()
            effects += (PublishRequest(self.terms.request(self.slot, wanted)),)
        if self._proposal is not None:
            # Resend our proposal: agents also accept earlier rounds, and the current leader may be down.
            effects += (PublishRequest(self._proposal),)
        return effects

    def _propose(self, now: float, clock: float, series: ProposedSeries | None) -> Effects:
        """Propose a value if this node leads an unused round and has enough observations or a complete series."""
        match self.agreement:
            case Agreement.HANDLER:
                return ()
            case Agreement.OBSERVATIONS:
                if not self._has_gathered(now):
                    return ()
            case Agreement.SERIES:
                if series is None:
                    return ()
        current = self._round(now, clock)
        round = self._turns.claim(current, self._is_used)
        if round is None and self._steps_in(current, now):
            round = self._turns.claim(Round(current + ROUND_LOOK_AHEAD), self._is_used)
        if round is None:
            return ()
        if series is not None:
            return (SignSeries(self.slot.in_round(round), series.ticks, series.certified),)
        previous_proposal = self._proposal
        if self.slot.tick and isinstance(previous_proposal, Proposal) and self.tally.answered:
            # Reuse the earlier observations: operators that signed that value will not sign another for this tick.
            return (SignProposal(self.slot.in_round(round), previous_proposal.observations),)
        chosen = tuple(self.observations[operator] for operator in sorted(self.observations))
        return (SignProposal(self.slot.in_round(round), chosen),)

    def _steps_in(self, current: Round, now: float) -> bool:
        """True if round 1 should begin early, which agents accept.

        Either operators cannot sign round 0 because they signed another value speculatively, or nobody has proposed a
        stream's tick in time.
        """
        if not current and Reason.RESULT_SIGNED in self.objections.values():
            return self.is_hopeless
        if current or not self.slot.tick or self._proposal is not None or not self.terms.phase.is_stream:
            return False
        return (
            len(self.terms.aggregators) > 1
            and not self._is_used(current)
            and self.patience.is_proposer_late(now)
        )

    def _has_gathered(self, now: float) -> bool:
        """Return True once a quorum has sent observations and the grace period for the remaining ones is over."""
        if not self._is_quorum(self.observed_weight):
            return False
        everybody = len(self.observations) == len(self.terms.table.operators)
        return everybody or self.patience.is_over(Grace.LAST_OBSERVATIONS, now)

    def _is_used(self, round: Round) -> bool:
        """Return True if signatures show that the round already had a proposal, possibly ours before a restart."""
        total, threshold = self.terms.table.total_weights[0], self.terms.phase.consensus_threshold
        # Byzantine stake is assumed to be below both the threshold and its complement.
        byzantine_bps = min(threshold, FULL - threshold)
        stakes = (
            self.tally.stake_of(digest)[0]
            for digest, candidate in self._candidates.items()
            if candidate.slot.round == round
        )
        return any(
            stake * USED_ROUND_SHARE > total and stake * FULL >= byzantine_bps * total for stake in stakes
        )

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def candidate(self, digest: Digest) -> Candidate:
        """Return the slot and result behind a signed digest. Raises KeyError for an unknown digest."""
        return self._candidates[digest]

    def reason_of(self, operator: Address) -> Reason | None:
        """The problem to show for an operator, if any."""
        return Reason.CONFLICTING if operator in self.double_signers else self.objections.get(operator)

    @property
    def is_certifying(self) -> bool:
        """True while a quorum's aggregate signature is being verified."""
        return self._certifying is not None

    @property
    def observes(self) -> bool:
        """True if operators exchange observations and agree on a value before they attest."""
        return self.agreement is Agreement.OBSERVATIONS

    @property
    def observed_weight(self) -> tuple[StakeWeight, ...]:
        """The total stake of the operators that sent observations, per stake weight type."""
        return self.terms.table.weight_of(self.observations.keys())

    def _is_quorum(self, weights: Sequence[StakeWeight]) -> bool:
        terms = self.terms
        return quorum_reached(weights, terms.table.total_weights, terms.phase.consensus_threshold)

    def _round(self, now: float, clock: float) -> Round:
        if self.terms.is_ahead:
            # Each aggregator owns one speculative round, and all of those rounds are open at once.
            return Round(FIRST_ROUND_AHEAD + max(0, len(self.terms.aggregators) - 1))
        return self.rounds.at(now - self.opened_at, clock)

    @property
    def _schedule(self) -> TickSchedule:
        terms = self.terms
        return tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)

    def _is_tick_value(self, result: bytes) -> bool:
        """Return True if `result` is a valid tick value. An oversized one would make the series impossible to sign."""
        try:
            self._schedule.certified_value(result)
        except ValueError:
            return False
        return True
