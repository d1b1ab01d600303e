"""Collects operators' responses for one slot until a stake quorum certifies a result. Performs no I/O.

    request ─▶ Attestation… ─▶ stake quorum ─▶ Certify ─▶ CertificateVerified ─▶ decision
     │                              ▲             └─▶ BadSigners: invalid signatures are dropped
     └─▶ Observation… ─▶ stake quorum ─▶ SignProposal, if this node leads the round ─▶ PublishRequest

A single-result phase has one collector. A CONTINUOUS phase has one per tick and one for the final series. A collection
is level-triggered: `reconcile` derives the outstanding actions from the current state, so a lost message only causes a
delay.

`responses.py` decides which responses count, `certifier.py` when they become a certificate, and `proposer.py` when this
node proposes. This module combines the three, repeats the request, and publishes a stream's values.

The caller supplies the time. `now` is event loop time, used for retries and grace periods. `clock` is the chain time or
tick time that determines the current round.
"""

from dataclasses import dataclass, field

from aggregator.attempt.certifier import Certifier
from aggregator.attempt.events import (
    BadSigners,
    CertificateVerified,
    Decision,
    Effects,
    ProposedSeries,
    PublishRequest,
    PublishStreamValue,
    RecordProblem,
)
from aggregator.attempt.proposer import Proposer
from aggregator.attempt.responses import SlotResponses
from aggregator.attempt.tree_recovery import TreeRecovery
from hourglass.reasons import Reason
from hourglass.workflow.streams.series import keyed_plan_of
from messages.types import Attestation, Proposal, SeriesProposal

MAX_NAMED_RECIPIENTS = 64
"""Maximum number of operators that a request lists as recipients.

With more recipients, the request omits the list and goes to all operators. A longer list could leave too little room
for the phase's inputs.
"""
MAX_NAMED_IN_TICK = 32
"""The same limit for a tick. Every agent receives the list, so a longer one costs more than the resends it saves."""
GIVEN_UP_BACKOFF = 15
"""The multiple of `solicit_s` between requests to operators that gave up. They may sign after a restart or reload."""


@dataclass(slots=True)
class ResponseCollector(SlotResponses):
    """One slot's responses, and the actions that follow from them."""

    is_recall: bool = False
    """True if the slot is a tick that this node gave up on, and reopened only to recover its signatures. The node no
    longer knows in which rounds it proposed, and agents keep a second proposal as proof against it.
    """
    _certifier: Certifier = field(default_factory=Certifier)
    _proposer: Proposer = field(init=False)
    _asked_all_at: float = float("-inf")
    """The time of the latest request that left out no operator for having given up."""
    _recovery: TreeRecovery | None = None
    """The search for the certified values, if the slot is a tick of a keyed stream."""

    def __post_init__(self) -> None:
        SlotResponses.__post_init__(self)  # `super()` does not work in a dataclass with slots
        if self.slot.tick and keyed_plan_of(self.terms.phase) is not None:
            self._recovery = TreeRecovery(self.terms)
        self._proposer = Proposer(self.terms, self.slot, self._recovery)

    def reconcile(self, now: float, clock: float, series: ProposedSeries | None = None) -> Effects:
        """Return the actions that are due now: build a certificate, resend the request, or send a proposal.

        `series` is the completed series of ticks to propose. It is given only when the slot represents a whole series.
        """
        self.timers.wake_at = float("inf")
        # Even after the decision, because a late signature still shows that its operator takes part.
        effects = self._proposer.follow_with_full() if self.is_full_proposal_needed else ()
        if self.decision is not None:
            if self.lacks_values and self.timers.should_request(now):
                return (PublishRequest(self.terms.build_request(self.slot, self.decision.signers)),)
            return effects
        effects += self._certifier.certify(self, now, clock)
        if self.is_certifying:
            return effects
        if self.timers.should_request(now):
            effects += self._request_responses(now)
        return effects if self.is_recall else effects + self._proposer.propose(self, now, clock, series)

    def _request_responses(self, now: float) -> Effects:
        self.record_request()
        is_backing_off = now < self._asked_all_at + GIVEN_UP_BACKOFF * self.pace.solicit_s
        excused = self.given_up_operators if is_backing_off else set()
        if not excused:
            self._asked_all_at = now
        counted = self.observations.keys() if self.has_observation_step else self.tally.counted_signers
        answered = counted | excused
        missing = tuple(o.address for o in self.terms.table.operators if o.address not in answered)
        effects: Effects = ()
        # Send the request even with all observations present: after a restart, it recovers earlier attestations.
        if missing or (self._proposer.proposal is None and not excused):
            most = MAX_NAMED_IN_TICK if self.slot.tick else MAX_NAMED_RECIPIENTS
            wanted = missing if answered and len(missing) <= most else ()
            outdated = self.blocking_agents
            effects += tuple(RecordProblem(operator, Reason.PEER_OUTDATED, "") for operator in outdated)
            effects += (PublishRequest(self.terms.build_request(self.slot, wanted, outdated)),)
        # Resend our proposal: agents also accept earlier rounds, and the current leader may be down.
        return effects + self._proposer.resend(now)

    def publish_stream_value(self, decision: Decision, now: float) -> Effects:
        """Return the effect that publishes a stream's decided tick. A keyed tick waits until its values are known."""
        recovery = self._recovery
        own = self._proposer.proposal
        if recovery is None:
            return (PublishStreamValue(decision),)
        proposed = own.observations if isinstance(own, Proposal) and own.slot == decision.slot else ()
        if recovery.try_observations(proposed or recovery.expected or self.chosen_observations, decision):
            return (PublishStreamValue(decision, recovery.tree),)
        self.timers.request_now(now)
        return ()

    @property
    def lacks_values(self) -> bool:
        """True if the slot is a certified tick of a keyed stream whose values this node has not found yet."""
        return self.decision is not None and self._recovery is not None and self._recovery.tree is None

    def _on_attestation_tallied(self, message: Attestation) -> Effects:
        if self._recovery and self.decision and self._recovery.try_attestation(message, self.decision):
            return (PublishStreamValue(self.decision, self._recovery.tree),)
        return ()

    def on_proposal_signed(self, proposal: Proposal | SeriesProposal) -> Effects:
        """Record this node's newly signed proposal and return the effect that publishes it."""
        return self._proposer.on_proposal_signed(proposal)

    def on_certified(self, event: CertificateVerified) -> Effects:
        """Record a verified certificate. The first certificate fixes the slot's result."""
        return self._certifier.on_certified(self, event)

    def drop_bad_signers(self, event: BadSigners) -> Effects:
        """Drop the invalid signatures that made the aggregate signature fail verification."""
        return self._certifier.drop_bad_signers(self, event)

    def recertify(self) -> Effects:
        """Request a new certificate for the decided result, because the current certificate could not be submitted."""
        return self._certifier.recertify(self)

    @property
    def is_certifying(self) -> bool:
        """True while a quorum's aggregate signature is being verified."""
        return self._certifier.is_certifying
