"""Validates and records the operators' responses for one slot. Performs no I/O."""

from collections import Counter
from collections.abc import Sequence, Set
from dataclasses import dataclass, field
from enum import Enum

from aggregator.attempt.events import Candidate, Decision, Effects, RecordProblem, ReportEquivocation
from aggregator.attempt.observation_choice import choose_observers
from aggregator.attempt.pacing import SlotTimers
from aggregator.attempt.presence import StreamPresence
from aggregator.attempt.rounds import RoundSchedule
from aggregator.attempt.terms import AttemptContext
from aggregator.timing import TimingConfig
from hourglass.certificate.certification import read_signature, set_key_of
from hourglass.certificate.digests import SignedObservation, message_hash
from hourglass.certificate.evidence import Equivocation, build_statement, member_signing_key
from hourglass.certificate.observations import SignedWith, authenticate_observation
from hourglass.certificate.slots import SPECULATIVE_OBSERVATION_TICK, ObservationSlot, Slot
from hourglass.certificate.stake_tally import Tally, TallyOutcome, quorum_reached
from hourglass.errors import PointError
from hourglass.reasons import (
    CANNOT_SPECULATE_REASONS,
    WAITING_REASONS,
    Reason,
    is_more_informative,
    reason_by_code,
)
from hourglass.workflow.execution.aggregator_order import ROUND_LOOK_AHEAD, round_leader
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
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
from hourglass.workflow.streams.observation_limits import observation_limit
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of
from messages.types import SET_KEY_REVISION, SHORT_PROPOSAL_REVISION, Attestation, Observation, Refusal

MAX_ACCUSATIONS = 4
"""Maximum number of double-signing checks per operator and slot.

Each check is expensive, and anyone can cause a check by sending messages in an operator's name.
"""
LASTING_REFUSALS = WAITING_REASONS | {Reason.NOT_AHEAD, Reason.PERMANENT_ERROR}
"""The refusals that hold until the operator says otherwise. An agent that waits for confirmations says so only once."""

SignedContent = tuple[Slot, OperatorSetId, InputsHash, ReferenceTimestamp, bytes]
"""The data that an operator signs: a result, and the other values that are hashed with the result."""


class AgreementMode(Enum):
    """The way in which operators arrive at the result that they sign for a slot."""

    HANDLER = "every handler computes them"
    OBSERVATIONS = "a proposal of the operators' observations"
    SERIES = "a proposal of the certified ticks"


@dataclass(slots=True)
class SlotResponses:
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
    candidates: dict[Digest, Candidate] = field(default_factory=dict)
    """The slot and the result behind each digest in the tally."""
    is_full_proposal_needed: bool = False
    """True once an operator has requested the full proposal, or has observed with an agent that reads no other."""
    _refusals: dict[Address, Reason | None] = field(default_factory=dict)
    """The reason of each operator whose last response was a refusal, or None if it has been asked again since."""
    _with_set_key: set[Address] = field(default_factory=set)
    """The operators whose observations are signed with their keys for the operator set."""
    _outdated: set[Address] = field(default_factory=set)
    """The operators that have observed, and whose agents verify only observations that are signed with account keys."""
    _chosen: Set[Address] | None = None
    """A cache of `chosen_observers`."""
    _last_signed: tuple[SignedContent, MessageHash, Digest] | None = None
    """A cache of the latest valid signed content and its hashes. Most operators sign the same content."""
    _accusation_counts: Counter[Address] = field(default_factory=Counter)

    def __post_init__(self) -> None:
        self.tally = Tally(self.terms.table, self.terms.phase.consensus_threshold)
        for_results = self.agreement is AgreementMode.HANDLER
        self.timers = SlotTimers(
            self.terms, self.pace, self.rounds.length_s, for_results, next_request_at=self.opened_at
        )

    def add_observation(self, message: Observation) -> Effects:
        """Validate and record an operator's observation."""
        terms = self.terms
        observation = message.observation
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
        if reason is not None:
            return self.reject(operator, reason)
        signed_with = authenticate_observation(
            observation, slot, terms.operator_set, terms.inputs_hash, set_key_of(terms.table, operator)
        )
        if signed_with is None:
            return self.reject(operator, Reason.FORGED_OBSERVATION)
        if len(observation.value) > observation_limit(terms.phase, len(terms.table.operators)):
            return self.reject(operator, Reason.OVERSIZED)
        if signed_with is SignedWith.SET_KEY:
            self._with_set_key.add(operator)
        elif (message.revision or 0) < SET_KEY_REVISION:
            self._outdated.add(operator)
        self._record_revision(operator, message.revision or 0)
        self.observations[operator] = observation
        self._chosen = None
        self.rejections.pop(operator, None)
        return ()

    def _record_revision(self, operator: Address, revision: int) -> None:
        needing_full = set() if self.presence is None else self.presence.needing_full
        if revision < SHORT_PROPOSAL_REVISION:
            self.is_full_proposal_needed = True
            needing_full.add(operator)
        else:
            needing_full.discard(operator)

    def add_attestation(self, message: Attestation, now: float, clock: float) -> Effects:
        """Validate an operator's attestation, add it to the tally, and check it for equivocation."""
        operator = message.operator
        slot = message.slot
        result = message.result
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
                return self.reject(operator, reason)
            signed_hash = message_hash(slot, message.operator_set, message.inputs_hash, result)
            self._last_signed = signed, signed_hash, self.terms.table.digest(signed_hash)
        _, signed_hash, digest = self._last_signed
        try:
            signature = read_signature(self.terms.table, message.signature)
        except PointError as error:
            return self.reject(operator, error.reason, error.detail)
        outcome = self.tally.add(operator, digest, slot.round, signature)
        if outcome in (TallyOutcome.COUNTED, TallyOutcome.CONFLICTING):
            if digest not in self.candidates:
                self.candidates[digest] = Candidate(slot, signed_hash, result)
            if len(self.candidates) > 1:
                self._drop_discarded_candidates()
        effects = self._handle_tally_outcome(operator, result, outcome)
        if outcome in (TallyOutcome.CONFLICTING, TallyOutcome.LATE):
            effects += self._detect_equivocation(message, digest)
        return effects + self._on_attestation_tallied(message)

    def _on_attestation_tallied(self, message: Attestation) -> Effects:
        """Return further effects of an attestation whose content is valid."""
        return ()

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
        return self.reject(
            operator,
            Reason.NOT_AHEAD,
            "The operator has already signed for a speculative forecast that failed.",
        )

    def _rejection_reason(self, message: Attestation, now: float, clock: float) -> Reason | None:
        """Return the reason for rejecting the attestation's content, or None if the content is valid.

        The signer is not checked here.
        """
        slot = message.slot
        result = message.result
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
        table = self.terms.table
        operator = message.operator
        other = self.tally.find_conflict(operator, digest, message.slot.round)
        if other is None or self._accusation_counts[operator] >= MAX_ACCUSATIONS:
            return ()
        earlier_digest, signature = other
        candidate = self.candidates.get(earlier_digest)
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
                return self.reject(operator, Reason.OUTVOTED if outvoted else Reason.LATE)
            case TallyOutcome.CONFLICTING:
                return self.reject(operator, Reason.CONFLICTING)
            case TallyOutcome.NOT_A_MEMBER:
                return self.reject(operator, Reason.NOT_A_MEMBER)
            case TallyOutcome.FLOODING:
                return self.reject(operator, Reason.FLOODING)

    def add_refusal(self, message: Refusal) -> Effects:
        """Record the reason that an operator gave for refusing to sign."""
        reason = self._find_context_mismatch(message.slot, message.operator_set, self.terms.inputs_hash)
        if reason is None and self.terms.table.index_of(message.operator) is None:
            reason = Reason.NOT_A_MEMBER
        # A newer agent may send a reason code that this release does not know.
        refusal_reason = reason_by_code(message.reason_code) or Reason.UNKNOWN_MESSAGE
        if reason is None and refusal_reason is Reason.FULL_PROPOSAL_NEEDED:
            self.is_full_proposal_needed = True
            return ()  # The operator is about to sign, so the certificate should still wait for it.
        if self.terms.is_speculative and refusal_reason in CANNOT_SPECULATE_REASONS:
            refusal_reason = Reason.NOT_AHEAD
        previous_reason = self.rejections.get(message.operator)
        effects: Effects = ()
        if previous_reason is None or is_more_informative(refusal_reason, previous_reason):
            effects = self.reject(message.operator, reason or refusal_reason, message.detail)
        if reason is None:
            self._refusals[message.operator] = refusal_reason
            if refusal_reason in WAITING_REASONS and self._is_quorum_waiting():
                self.timers.record_wait()
        return effects

    def _is_quorum_waiting(self) -> bool:
        """Return True if a quorum needs operators that were asked too early, and have not responded since."""
        table = self.terms.table
        waiting = {
            operator for operator in self.rejections if self._refusals.get(operator) in WAITING_REASONS
        }
        return bool(waiting) and not self.is_quorum(table.weight_of(table.members - waiting))

    def record_request(self) -> None:
        """Record that the operators are asked again, so that their earlier refusals may no longer hold."""
        self._refusals = {
            operator: reason if reason in LASTING_REFUSALS else None
            for operator, reason in self._refusals.items()
        }
        if self._is_quorum_waiting():
            self.timers.record_wait()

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
        return round <= self.current_round(now, clock) + ROUND_LOOK_AHEAD

    def _is_tick_value(self, result: bytes) -> bool:
        """Return True if `result` is a valid tick value.

        The size is checked too, because one oversized value would make the whole series too large to sign.
        """
        try:
            self.tick_schedule.decode_certified_value(result)
        except ValueError:
            return False
        return True

    def _drop_discarded_candidates(self) -> None:
        """Drop the candidate results that the stake tally no longer tracks.

        The tally discards a result when its round is abandoned or when all of its signatures are invalid.
        """
        kept = set(self.tally.digests)
        for digest in [digest for digest in self.candidates if digest not in kept]:
            del self.candidates[digest]

    def reject(self, operator: Address, reason: Reason, detail: str = "") -> Effects:
        """Record why the operator's response does not count, and return the effect that reports it."""
        if reason is not Reason.DUPLICATE and self.terms.table.index_of(operator) is not None:
            self.rejections[operator] = reason
            self._refusals.pop(operator, None)
        return (RecordProblem(operator, reason, detail),)

    def report_non_responders(self) -> Effects:
        """Report the reason `NO_ANSWER` for every operator that has not responded."""
        responders = self.tally.counted_signers | self.rejections.keys()
        missing = [
            member.address for member in self.terms.table.operators if member.address not in responders
        ]
        return tuple(note for operator in missing for note in self.reject(operator, Reason.NO_ANSWER))

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def get_candidate(self, digest: Digest) -> Candidate:
        """Return the slot and the result that were hashed to `digest`. Raises KeyError for an unknown digest."""
        return self.candidates[digest]

    def operator_problem_reason(self, operator: Address) -> Reason | None:
        """Return the reason code to display for the operator, or None if the operator has no problem."""
        if operator in self._outdated and self.blocking_agents:
            return Reason.PEER_OUTDATED
        return Reason.CONFLICTING if operator in self.double_signers else self.rejections.get(operator)

    def pending_operators(self) -> set[Address]:
        """Return the operators that have not signed, but still may."""
        refusing = {operator for operator in self.rejections if not self._may_answer_otherwise(operator)}
        return set(self.terms.table.members - self.tally.counted_signers - refusing)

    def _may_answer_otherwise(self, operator: Address) -> bool:
        if operator not in self._refusals:
            return False  # It sent an invalid response.
        return self._refusals[operator] in (None, Reason.STILL_WORKING, *WAITING_REASONS)

    @property
    def given_up_operators(self) -> set[Address]:
        """The operators whose handlers raised `PermanentError`."""
        return {operator for operator, reason in self.rejections.items() if reason is Reason.PERMANENT_ERROR}

    @property
    def has_given_up(self) -> bool:
        """True if `PermanentError` alone makes a quorum impossible."""
        table = self.terms.table
        given_up = self.given_up_operators
        return bool(given_up) and not self.is_quorum(table.weight_of(table.members - given_up))

    @property
    def is_quorum_unreachable(self) -> bool:
        """True if quorum is impossible, because too many operators (by stake) have refused or were rejected."""
        refusing = {
            operator for operator, reason in self.rejections.items() if reason is not Reason.STILL_WORKING
        }
        return not self.is_quorum(self.terms.table.weight_of(self.terms.table.members - refusing))

    @property
    def has_observation_step(self) -> bool:
        """True if operators exchange observations and agree on a value before they attest."""
        return self.agreement is AgreementMode.OBSERVATIONS

    @property
    def observed_weight(self) -> tuple[StakeWeight, ...]:
        """The total stake of the operators that sent observations, per stake weight type."""
        return self.terms.table.weight_of(self.observations.keys())

    @property
    def chosen_observers(self) -> Set[Address]:
        """The operators whose observations this node would propose now."""
        if self._chosen is None:
            self._chosen = choose_observers(self.terms, self.observations, self._with_set_key, self._outdated)
        return self._chosen

    @property
    def chosen_observations(self) -> tuple[SignedObservation, ...]:
        """The observations that this node would propose now, by operator address."""
        return tuple(self.observations[operator] for operator in sorted(self.chosen_observers))

    @property
    def can_propose(self) -> bool:
        """True if the chosen observations reach the phase's threshold."""
        return self.is_quorum(self.terms.table.weight_of(self.chosen_observers))

    @property
    def blocking_agents(self) -> tuple[Address, ...]:
        """The operators whose outdated agents prevent a proposal, although a quorum has observed."""
        is_blocked = self._outdated and not self.can_propose and self.is_quorum(self.observed_weight)
        return tuple(sorted(self._outdated)) if is_blocked else ()

    def is_quorum(self, weights: Sequence[StakeWeight]) -> bool:
        """Return True if the stake weights reach the phase's threshold."""
        terms = self.terms
        return quorum_reached(weights, terms.table.total_weights, terms.phase.consensus_threshold)

    def current_round(self, now: float, clock: float) -> Round:
        """Return the latest round that has begun."""
        if self.terms.is_speculative:
            # Each aggregator owns one speculative round, and all of those rounds are open at once.
            return Round(FIRST_SPECULATIVE_ROUND + max(0, len(self.terms.aggregators) - 1))
        return self.rounds.round_at(now - self.opened_at, clock)

    @property
    def tick_schedule(self) -> TickSchedule:
        """The schedule of the phase's ticks, if the phase is CONTINUOUS."""
        terms = self.terms
        return tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)
