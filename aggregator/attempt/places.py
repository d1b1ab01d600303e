"""A session's places in the node's admission control, and the round trips that they measure. Performs no I/O."""

from collections.abc import Set
from dataclasses import dataclass, field
from functools import partial

from aggregator.admission.claims import Claim
from aggregator.admission.control import Admission, RoundTrip
from aggregator.admission.window import TARGET_S
from aggregator.attempt.responses import AgreementMode, SlotResponses
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, Tick
from messages.types import Attestation, Proposal, Refusal, SeriesProposal

POSTPONING_CODES = frozenset(
    reason.code
    for reason in (Reason.UNKNOWN_EXECUTION, Reason.ENDPOINT_LAGS, Reason.BUSY, Reason.RELEASE_BUSY)
)
"""Refusals after which an agent still has the work before it. The slot keeps its place."""
LEAD_DECAY = 0.9
TIMEOUT_LEAD_FACTOR = 4
"""A handler that has timed out is assumed to need this multiple of the time that it had."""


@dataclass(slots=True)
class _Place:
    claim: Claim
    proposed_at: float | None = None
    code_s: float = 0.0
    """The longest time in the author's code that a signer has reported. A false report can only hide a queue."""
    refused: set[Address] = field(default_factory=set)
    is_idle: bool = False
    """True once a quorum has refused, or has said that its handlers are running."""

    def answered(self, responses: SlotResponses) -> set[Address]:
        observers = responses.observations.keys() if self.proposed_at is None else ()
        return {*responses.tally.counted_signers, *responses.rejections, *observers}

    def awaited(self, responses: SlotResponses) -> Set[Address] | None:
        answered = self.answered(responses)
        return responses.terms.table.members - answered if answered else None


@dataclass(slots=True)
class Places:
    """The admitted slots of one session that have no quorum yet, by tick."""

    admission: Admission
    has_settled: bool = False
    """True once a slot has had a quorum's answer, or has ended without one."""
    lead_s: float = 0.0
    """The time that a tick needs for its observations, as far as it is known."""
    _reducer_s: float | None = None
    _held: dict[Tick, _Place] = field(default_factory=dict)

    def add(self, tick: Tick, claim: Claim) -> None:
        """Keep a granted claim until the slot has a quorum."""
        self._held[tick] = _Place(claim)

    def release(self, tick: Tick, now: float) -> None:
        """Free the slot's place, if it has one."""
        if (place := self._held.pop(tick, None)) is not None:
            self.has_settled = True
            self.admission.release(place.claim, now)

    def release_all(self, now: float) -> None:
        """Free every place."""
        for tick in list(self._held):
            self.release(tick, now)

    def record_proposal(self, proposal: Proposal | SeriesProposal, aggregators: int, now: float) -> None:
        """Start timing the slot's first proposal. Agents hold a backup's proposal for a tick, so it is not timed."""
        place = self._held.get(proposal.slot.tick)
        slot = proposal.slot
        is_held = slot.tick and slot.round % max(1, aggregators)
        if place is not None and place.proposed_at is None and not is_held:
            place.proposed_at = now
            place.claim.answer_due_at = None if self._reducer_s is None else now + self._reducer_s

    def record_response(self, responses: SlotResponses, operator: Address) -> None:
        """Record that an operator is running, and let admission control see whom the slot still awaits."""
        self.admission.silent_since.pop(operator, None)
        if (place := self._held.get(responses.slot.tick)) is not None:
            place.claim.awaited = partial(place.awaited, responses)

    def record_attestation(self, responses: SlotResponses, message: Attestation, now: float) -> None:
        """Free the slot's place and report its round trip, if this attestation completes the quorum."""
        place = self._held.get(responses.slot.tick)
        if place is None or message.operator not in responses.terms.table.members:
            return
        place.code_s = max(place.code_s, (message.code_ms or 0) / 1_000)
        if responses.tally.quorum_digest() is None:
            return
        proposed_at = place.proposed_at
        has_refused = message.operator in place.refused
        # Agents of earlier releases do not report their handler's time, which must not pass for a queue.
        is_timed = responses.agreement is AgreementMode.HANDLER and message.code_ms is not None
        if proposed_at is not None:
            self._reducer_s = place.code_s
            # Agents may have begun before this node, so a short time lowers the estimate only gradually.
            self.lead_s = max(proposed_at - responses.opened_at, LEAD_DECAY * self.lead_s)
            self._record(place, RoundTrip.PROPOSAL, proposed_at, message.operator, now)
        elif is_timed and not has_refused:
            self._record(place, RoundTrip.REQUEST, responses.opened_at, message.operator, now)
        else:
            self.admission.record_answer(responses.timers.sent_at if has_refused else responses.opened_at)
            self.admission.record_untimed(place.claim)
        self.release(responses.slot.tick, now)

    def record_refusal(self, responses: SlotResponses, message: Refusal, now: float) -> None:
        """Free the slot's place once it waits for handlers, a condition or a failing operator, and not for a queue."""
        place = self._held.get(responses.slot.tick)
        table = responses.terms.table
        if message.reason_code == Reason.HANDLER_TIMED_OUT.code and responses.is_quorum_unreachable:
            self.lead_s = min(TIMEOUT_LEAD_FACTOR * (now - responses.opened_at), responses.rounds.length_s)
        if place is None or place.is_idle or message.operator not in table.members:
            return
        is_working = message.reason_code == Reason.STILL_WORKING.code
        if not is_working:
            place.refused.add(message.operator)
        answered = place.answered(responses)
        is_answered = responses.is_quorum(table.weight_of(answered)) or responses.is_quorum_unreachable
        if message.reason_code in POSTPONING_CODES or not is_answered:
            return
        place.is_idle = self.has_settled = True
        if is_working and (repeated_at := responses.timers.repeated_at) is not None:
            self.admission.record_delay(place.claim, RoundTrip.REPEAT, now - repeated_at, message.operator)
            if now - repeated_at > RoundTrip.REPEAT.value + TARGET_S:
                return  # A slow answer comes from a queue, in which the handler may be too.
            self.admission.record_answer(repeated_at)
        self.admission.release(place.claim, now)

    def _record(self, place: _Place, kind: RoundTrip, sent_at: float, operator: Address, now: float) -> None:
        self.admission.record_answer(sent_at)
        self.admission.record_delay(place.claim, kind, max(0.0, now - sent_at - place.code_s), operator)
