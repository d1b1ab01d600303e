"""The answers to one slot, pure, until they make a decision: asks, observes, proposes, tallies, certifies.

    ask ─▶ Attestation… ─▶ stake suffices ─▶ Certify ─▶ Certified ─▶ decision
     │                         ▲                └─▶ BadSigners: dropped, named
     └─▶ Observation… ─▶ stake suffices ─▶ SignProposal of this round, if it is our turn ─▶ Publish

A phase of one tick has one collection; a CONTINUOUS one has one per tick and one for the series. A collection is
level-triggered: `sweep` asks "what is missing now?" of the state, so a lost message costs time and nothing else. Time
is an argument: `now` is loop time, for pacing; `clock` is what rounds follow, the chain's or ticks' time.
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
"""More than one part in so many of the stake has signed in a round: somebody proposed in it. Fewer may lie."""

MAX_ACCUSATIONS = 4
"""Accusations of one operator in one slot: each takes pairings, and somebody else may speak in its name."""

MAX_WANTED = 64
"""Named at most: beyond it everybody is asked, so that the largest inputs still fit into one message."""


Signed = tuple[Slot, OperatorSetId, InputsHash, ReferenceTimestamp, bytes]
"""What an operator signs: a result, and all that its digest binds it to."""


class Agreement(Enum):
    """What decides the bytes that operators sign in this slot."""

    HANDLER = "every handler computes them"
    OBSERVATIONS = "a proposal of the operators' observations"
    SERIES = "a proposal of the certified ticks"


@dataclass(slots=True)
class Collection:
    """One slot's answers, seen by one aggregator. Never raises for anything that came from outside."""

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
    """Per operator, why its answer is missing or does not count: the latest reason that `says_more`."""
    double_signers: set[Address] = field(default_factory=set)
    """Operators proven to have signed two results across rounds. Their signatures still count."""
    used_up: set[Address] = field(default_factory=set)
    """Operators that signed this speculative slot for other inputs or another table, and so cannot sign it again."""
    in_other_round: set[Address] = field(default_factory=set)
    """Operators that signed a handler's result in another speculative round. Earlier releases sign only the first."""
    _candidates: dict[Digest, Candidate] = field(default_factory=dict)
    _latest: tuple[Signed, MessageHash, Digest] | None = None
    """The latest that was signed and may count, with its hashes: most operators sign the same."""
    _proposal: Proposal | SeriesProposal | None = None
    """Our own latest. Of the earlier ones there may be thousands: a phase may last a week, and a round seconds."""
    _accused: Counter[Address] = field(default_factory=Counter)
    _certifying: Digest | None = None
    _stuck: tuple[Digest, int] | None = None
    _spoilers: set[Address] = field(default_factory=set)
    """Operators whose signatures have turned out invalid before."""

    def __post_init__(self) -> None:
        self.tally = Tally(self.terms.table, self.terms.phase.consensus_threshold)
        for_results = self.agreement is Agreement.HANDLER
        self.patience = Patience(
            self.terms, self.pace, self.rounds.length_s, for_results, ask_at=self.opened_at
        )
        self._turns = OwnRounds(self.terms, self.slot, FIRST_ROUND_AHEAD if self.terms.is_ahead else None)

    def signed(self, proposal: Proposal | SeriesProposal) -> Effects:
        """Our own proposal is signed: send it."""
        if self._proposal is None or proposal.slot.round > self._proposal.slot.round:
            self._proposal = proposal
        return (PublishRequest(proposal),)

    # ── Answers ───────────────────────────────────────────────────────────────────────────────────────

    def observed(self, message: Observation) -> Effects:
        """An operator observed."""
        terms, observation = self.terms, message.observation
        who = observation.operator
        slot = self.slot.at_tick(OBSERVED_AHEAD) if terms.is_ahead else self.slot
        if message.slot != slot and message.slot.at_tick(self.slot.tick) == self.slot:
            return ()  # It was for the session before or after the phase's start.
        if terms.is_ahead and (who in self.used_up or message.inputs_hash != terms.inputs_hash):
            return self._note_used_up(who)
        reason = self._misplaced(
            message.slot.at_tick(self.slot.tick), message.operator_set, message.inputs_hash
        )
        if reason is None and terms.table.index_of(who) is None:
            reason = Reason.NOT_A_MEMBER
        known = self.observations.get(who)
        if reason is None and known is not None:
            reason = Reason.DUPLICATE if known.value == observation.value else Reason.CONFLICTING
        if reason is None and not is_authentic(observation, slot, terms.operator_set, terms.inputs_hash):
            reason = Reason.FORGED_OBSERVATION
        if reason is not None:
            return self._object(who, reason)
        self.observations[who] = observation
        self.objections.pop(who, None)
        return ()

    def attested(self, message: Attestation, now: float, clock: float) -> Effects:
        """An operator signed."""
        who, slot, result = message.operator, message.slot, message.result
        if (slot.round >= FIRST_ROUND_AHEAD) != self.terms.is_ahead:
            return ()  # It was for the session before or after the phase's start.
        if (
            self.terms.is_ahead
            and self.agreement is Agreement.HANDLER
            and slot.round != self.terms.round_ahead
        ):
            # Not an objection: it may answer an earlier request, or another aggregator's.
            self.in_other_round |= {who} & self.terms.table.members
            return ()
        pinned = self.terms.inputs_hash, self.terms.started.reference_timestamp
        if self.terms.is_ahead and (message.inputs_hash, message.reference_timestamp) != pinned:
            # Operators repeat what they signed for a failed forecast. Another aggregator's round leaves ours free.
            return self._note_used_up(who) if self._is_own_round(slot) else ()
        signed = slot, message.operator_set, message.inputs_hash, message.reference_timestamp, result
        if self._latest is None or self._latest[0] != signed:
            reason = self._why_not(message, now, clock)
            if reason is not None:
                return self._object(who, reason)
            about = message_hash(slot, message.operator_set, message.inputs_hash, result)
            self._latest = signed, about, self.terms.table.digest(about)
        _, about, digest = self._latest
        try:
            signature = read_signature(self.terms.table, message.signature)
        except PointError as error:
            return self._object(who, error.reason, error.detail)
        outcome = self.tally.add(who, digest, slot.round, signature)
        if outcome in (TallyOutcome.COUNTED, TallyOutcome.CONFLICTING):
            if digest not in self._candidates:
                self._candidates[digest] = Candidate(slot, about, result)
            if len(self._candidates) > 1:
                self._forget_candidates()
        effects = self._on_outcome(who, result, outcome)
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

    def _note_used_up(self, who: Address) -> Effects:
        if who in self.used_up:
            return ()
        if who in self.terms.table.members:
            self.used_up.add(who)
        return self._object(who, Reason.NOT_AHEAD, "It has signed for a forecast that failed.")

    def _why_not(self, message: Attestation, now: float, clock: float) -> Reason | None:
        """Why what was signed does not count, whoever signed it."""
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
        """Has this operator signed another digest in the same slot? Then both are evidence, if both are really its."""
        table, who = self.terms.table, message.operator
        other = self.tally.contradicted(who, digest, message.slot.round)
        if other is None or self._accused[who] >= MAX_ACCUSATIONS:
            return ()
        before, signature = other
        candidate = self._candidates.get(before)
        if candidate is None:
            return ()
        self._accused[who] += 1
        inputs = self.terms.inputs_hash
        raw = signature if isinstance(signature, bytes) else signature.to_bytes()
        first = statement_of(table, who, inputs, candidate.result, raw)
        second = statement_of(table, who, inputs, message.result, message.signature)
        operator_set = self.terms.operator_set
        return (Accuse(Equivocation(who, message.slot, operator_set, key_of(table, who), first, second)),)

    def _on_outcome(self, who: Address, result: bytes, outcome: TallyOutcome) -> Effects:
        match outcome:
            case TallyOutcome.COUNTED:
                self.objections.pop(who, None)
                return ()
            case TallyOutcome.DUPLICATE:
                return ()
            case TallyOutcome.LATE:
                decided = self.decision
                # The same result in another round is another digest, and no other opinion.
                outvoted = decided is not None and result != decided.result
                return self._object(who, Reason.OUTVOTED if outvoted else Reason.LATE)
            case TallyOutcome.CONFLICTING:
                return self._object(who, Reason.CONFLICTING)
            case TallyOutcome.NOT_A_MEMBER:
                return self._object(who, Reason.NOT_A_MEMBER)
            case TallyOutcome.FLOODING:
                return self._object(who, Reason.FLOODING)

    def refused(self, message: Refusal) -> Effects:
        """An operator says why it does not sign."""
        reason = self._misplaced(message.slot, message.operator_set, self.terms.inputs_hash)
        if reason is None and self.terms.table.index_of(message.operator) is None:
            reason = Reason.NOT_A_MEMBER
        # A newer agent may refuse for a reason that this release has not heard of.
        said = reason_by_code(message.reason_code) or Reason.UNKNOWN_MESSAGE
        if self.terms.is_ahead and said in UNABLE_AHEAD:
            said = Reason.NOT_AHEAD
        before = self.objections.get(message.operator)
        if before is not None and not says_more(said, before):
            return ()
        return self._object(message.operator, reason or said, message.detail)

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
        """Do so many refuse that the others are no quorum?"""
        refusing = {who for who, reason in self.objections.items() if reason is not Reason.STILL_WORKING}
        return not self._is_quorum(self.terms.table.weight_of(self.terms.table.members - refusing))

    def _forget_candidates(self) -> None:
        """Those of which the tally has let go: of lost rounds, or with nothing but bad signatures."""
        kept = set(self.tally.digests)
        for digest in [digest for digest in self._candidates if digest not in kept]:
            del self._candidates[digest]

    def _object(self, who: Address, reason: Reason, detail: str = "") -> Effects:
        if reason is not Reason.DUPLICATE and self.terms.table.index_of(who) is not None:
            self.objections[who] = reason
        return (NoteProblem(who, reason, detail),)

    # ── Outcomes ──────────────────────────────────────────────────────────────────────────────────────

    def certified(self, event: CertificateHolds) -> Effects:
        """One pairing held: this is the decision, or a better certificate of the one that there is."""
        self._certifying = None
        if self.decision is not None:
            if event.digest == self.decision.digest:
                self.decision = replace(self.decision, certificate=event.certificate, signers=event.signers)
            return ()
        candidate = self._candidates.get(event.digest)
        if candidate is None:
            # Its signers have moved on to later rounds while it was being certified: the round is lost.
            return ()
        self.decision = Decision(event.slot, event.digest, candidate.result, event.certificate, event.signers)
        self.tally.freeze(event.digest)
        outvoted = [
            who
            for digest in self._candidates
            if digest != event.digest and self._candidates[digest].slot.round == event.slot.round
            for who in self.tally.signers_of(digest)
        ]
        return tuple(note for who in outvoted for note in self._object(who, Reason.OUTVOTED))

    def bad_signers(self, event: BadSigners) -> Effects:
        """The sum did not verify: drop these."""
        self._certifying = None
        if not event.operators:
            self._stuck = (event.digest, len(self.tally.signers_of(event.digest)))
        self._spoilers.update(event.operators)
        for operator in event.operators:
            self.tally.drop(operator, event.digest)
        notes = tuple(note for who in event.operators for note in self._object(who, Reason.INVALID_SIGNATURE))
        # At once: with the next submission the same operators may have sent more of the same.
        return notes + (self.reinforce() if event.operators else ())

    def reinforce(self) -> Effects:
        """The decision's certificate costs too much: make a cheaper one.

        On BN254 with those who have signed since: each operator that is missing is proven on-chain, and what a
        transaction may use suffices for some 150. On ECDSA with no more than it takes: each signer is looked for among
        all members. But a task's hook may want more signers than its mailbox does: so first with whoever is new.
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
        about = self._candidates[decided.digest].message_hash
        return (Certify(decided.slot, decided.digest, about, signatures),)

    def _reliable(self, signatures: dict[Address, Signature]) -> dict[Address, Signature]:
        threshold = self.terms.phase.consensus_threshold
        return without_spoilers(signatures, self._spoilers, self.terms.table, threshold)

    def _fewest(self, signatures: Mapping[Address, Signature]) -> dict[Address, Signature]:
        """Those with most stake, until it suffices."""
        table, chosen = self.terms.table, dict[Address, Signature]()
        for who in sorted(signatures, key=lambda one: table.operator(one).weights, reverse=True):
            chosen[who] = signatures[who]
            if self._is_quorum(table.weight_of(chosen.keys())):
                break
        return chosen

    def silent(self) -> Effects:
        """It ends: who has said nothing at all?"""
        heard = self.tally.answered | self.objections.keys()
        missing = [one.address for one in self.terms.table.operators if one.address not in heard]
        return tuple(note for who in missing for note in self._object(who, Reason.NO_ANSWER))

    # ── What is missing now? ──────────────────────────────────────────────────────────────────────────

    def sweep(self, now: float, clock: float, series: ProposedSeries | None = None) -> Effects:
        """Everything that should be under way in this state and is not. `series`: what there is to propose."""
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
        # Nothing to blame and still no valid sum: keys that cancel out. Only another signer can change that.
        if self._stuck == (digest, len(self.tally.signers_of(digest))):
            return ()
        self._certifying = digest
        candidate = self._candidates[digest]
        signatures = self._reliable(self.tally.signatures_of(digest))
        return (Certify(candidate.slot, digest, candidate.message_hash, signatures),)

    def _has_heard(self, now: float) -> bool:
        """Where any stake suffices: has everybody had a moment to sign, so that most stake decides and not haste?"""
        if self.terms.phase.consensus_threshold:
            return True
        everybody = len(self.tally.answered) == len(self.terms.table.operators)
        return everybody or self.patience.is_over(Grace.ANYBODY, now)

    def _has_waited(self, digest: Digest, now: float, clock: float) -> bool:
        """Have those who are a moment late had it? Only where a further signer makes the certificate cheaper."""
        table = self.terms.table
        if table.curve is not CurveType.BN254 or not self.terms.phase.consensus_threshold:
            # An ECDSA certificate pays for each signer, not for the others; and where any stake suffices everybody has
            # had a moment already.
            return True
        missing = self.missing()
        if self.slot.tick:
            # A tick's certificate stays off the chain, unless somebody brings a stream's value there.
            is_streamed = self._schedule.keeps_latest
            return not is_streamed or not missing or self.patience.is_over(Grace.LAST_SIGNATURES, now)
        return not missing or self.patience.is_grace_over(missing, self._left_s(now, clock), now)

    def missing(self) -> set[Address]:
        """Who has neither signed anything nor said that it will not."""
        refuse = {who for who, reason in self.objections.items() if reason is not Reason.STILL_WORKING}
        return set(self.terms.table.members - self.tally.answered - refuse)

    def _left_s(self, now: float, clock: float) -> float:
        """Until the deadline, by whichever clock says less: the chain's stands still between two blocks."""
        terms = self.terms
        return terms.length_s - max(now - self.opened_at, clock - terms.started_at)

    def _solicit(self) -> Effects:
        answered = self.observations.keys() if self.observes else self.tally.answered
        missing = tuple(o.address for o in self.terms.table.operators if o.address not in answered)
        effects: Effects = ()
        # Even with all observations in, an aggregator that restarted must hear of attestations given before.
        if missing or self._proposal is None:
            wanted = missing if answered and len(missing) <= MAX_WANTED else ()
            effects += (PublishRequest(self.terms.request(self.slot, wanted)),)
        if self._proposal is not None:
            # Agents take an earlier round's as well, and whose turn it is now may be down.
            effects += (PublishRequest(self._proposal),)
        return effects

    def _propose(self, now: float, clock: float, series: ProposedSeries | None) -> Effects:
        """Propose, if it is our turn, nothing was proposed in this round, and there is something to propose."""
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
        before = self._proposal
        if self.slot.tick and isinstance(before, Proposal) and self.tally.answered:
            # Operators that have signed its value sign no other for this tick.
            return (SignProposal(self.slot.in_round(round), before.observations),)
        chosen = tuple(self.observations[who] for who in sorted(self.observations))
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
        """Has a quorum observed, and have the last ones had their moment?"""
        if not self._is_quorum(self.observed_weight):
            return False
        everybody = len(self.observations) == len(self.terms.table.operators)
        return everybody or self.patience.is_over(Grace.LAST_OBSERVATIONS, now)

    def _is_used(self, round: Round) -> bool:
        """Has somebody proposed in this round, perhaps ourselves before a restart? Then agents have signed in it."""
        total, threshold = self.terms.table.total_weights[0], self.terms.phase.consensus_threshold
        # Liars may have any stake below the threshold that is also below what is left beside it.
        liars = min(threshold, FULL - threshold)
        stakes = (
            self.tally.stake_of(digest)[0]
            for digest, candidate in self._candidates.items()
            if candidate.slot.round == round
        )
        return any(stake * USED_ROUND_SHARE > total and stake * FULL >= liars * total for stake in stakes)

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def candidate(self, digest: Digest) -> Candidate:
        """What a digest that operators have signed is about. Raises KeyError for any other digest."""
        return self._candidates[digest]

    def reason_of(self, operator: Address) -> Reason | None:
        """The problem to show for an operator, if any."""
        return Reason.CONFLICTING if operator in self.double_signers else self.objections.get(operator)

    @property
    def is_certifying(self) -> bool:
        """Is a quorum being checked right now?"""
        return self._certifying is not None

    @property
    def observes(self) -> bool:
        """Do operators observe and agree before they attest?"""
        return self.agreement is Agreement.OBSERVATIONS

    @property
    def observed_weight(self) -> tuple[StakeWeight, ...]:
        """The stake that has observed, per column."""
        return self.terms.table.weight_of(self.observations.keys())

    def _is_quorum(self, weights: Sequence[StakeWeight]) -> bool:
        terms = self.terms
        return quorum_reached(weights, terms.table.total_weights, terms.phase.consensus_threshold)

    def _round(self, now: float, clock: float) -> Round:
        if self.terms.is_ahead:
            # Each aggregator has one of them, at any time.
            return Round(FIRST_ROUND_AHEAD + max(0, len(self.terms.aggregators) - 1))
        return self.rounds.at(now - self.opened_at, clock)

    @property
    def _schedule(self) -> TickSchedule:
        terms = self.terms
        return tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)

    def _is_tick_value(self, result: bytes) -> bool:
        """Is it one that the series has room for? One that is too large would keep it from ever being signed."""
        try:
            self._schedule.certified_value(result)
        except ValueError:
            return False
        return True
