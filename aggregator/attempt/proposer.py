"""Decides when this aggregator proposes a value for a slot, and which observations it proposes. Performs no I/O."""

from collections import defaultdict
from collections.abc import Iterable, Set
from functools import partial

from aggregator.attempt.events import Effects, ProposedSeries, PublishRequest, SignProposal, SignSeries
from aggregator.attempt.pacing import GracePeriod
from aggregator.attempt.responses import AgreementMode, SlotResponses
from aggregator.attempt.rounds import LeaderRounds
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.tree_recovery import TreeRecovery
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.keyed_reduction import could_gain_key, decode_reports, reporter_sets
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS, quorum_reached
from hourglass.certificate.unanimity import allows_short_proposal, ignores_minority, is_exact, with_count
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import ROUND_LOOK_AHEAD
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import Address, Round, StakeWeight
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from messages.types import Proposal, SeriesProposal, ShortProposal

USED_ROUND_STAKE_DIVISOR = 3
"""Divisor of the total stake that decides when a round counts as having had a proposal.

More than 1/3 of the stake must have signed in the round. A smaller share could come from dishonest operators, which can
sign without a proposal.
"""


class Proposer:
    """This aggregator's proposals for one slot. `recovery` is given if the slot is a tick of a keyed stream."""

    __slots__ = (
        "_examined",
        "_leader_rounds",
        "_may_wait_for_keys",
        "_proposed_at",
        "_recovery",
        "_short_until",
        "proposal",
    )

    def __init__(self, terms: AttemptContext, slot: ObservationSlot, recovery: TreeRecovery | None) -> None:
        self.proposal: Proposal | SeriesProposal | None = None
        """This node's latest proposal. Older proposals are dropped to save memory."""
        self._leader_rounds = LeaderRounds(
            terms, slot, FIRST_SPECULATIVE_ROUND if terms.is_speculative else None
        )
        self._proposed_at: float | None = None
        """The event loop time of this node's latest proposal of observations."""
        self._short_until: float | None = None
        """The time until which this node sends its proposals in the short form, or None if it sends the full form."""
        self._recovery = recovery
        self._may_wait_for_keys = recovery is not None
        """True in a tick of a keyed stream, until its wait for the keys' quorums has ended or proved unnecessary."""
        self._examined = 0
        """The number of observations at the latest check of the keys, which is too costly for every message."""

    def on_proposal_signed(self, proposal: Proposal | SeriesProposal) -> Effects:
        """Record this node's newly signed proposal and return the effect that publishes it."""
        if self.proposal is None or proposal.slot.round > self.proposal.slot.round:
            self.proposal = proposal
        return self._publish(proposal, self._proposed_at or 0.0)

    def resend(self, now: float) -> Effects:
        """Return the effect that publishes this node's latest proposal again, if it has one."""
        return () if self.proposal is None else self._publish(self.proposal, now)

    def follow_with_full(self) -> Effects:
        """Stop using the short form. If it has been sent, return the effect that publishes the full one, once."""
        was_short = self._short_until is not None
        self._short_until = None
        return (PublishRequest(self.proposal),) if was_short and self.proposal is not None else ()

    def _publish(self, proposal: Proposal | SeriesProposal, at: float) -> Effects:
        if isinstance(proposal, Proposal) and self._short_until is not None and at < self._short_until:
            return (PublishRequest(ShortProposal.of(proposal, self._leader_rounds.terms.table)),)
        return (PublishRequest(proposal),)

    def propose(
        self, responses: SlotResponses, now: float, clock: float, series: ProposedSeries | None
    ) -> Effects:
        """Propose a value if this node leads a round that has had no proposal yet.

        A proposal requires enough observations, or a complete tick series.
        """
        is_observing = responses.agreement is AgreementMode.OBSERVATIONS
        if responses.slot.tick or (is_observing and not self._leader_rounds.terms.delay_s):
            # Otherwise a leader would skip round 0 if the confirmations or the handlers outlast it. A tick would be
            # left to a backup, and a phase would wait for the leader's next round.
            self._leader_rounds.begin_at(responses.current_round(now, clock))
        match responses.agreement:
            case AgreementMode.HANDLER:
                return ()
            case AgreementMode.OBSERVATIONS:
                if not self._is_observation_collection_done(responses, now, clock):
                    return ()
                if self._recovery is not None and not self._recovery.expected:
                    self._recovery.expected = responses.chosen_observations
            case AgreementMode.SERIES:
                if series is None:
                    return ()
                # Propose at once, in an earlier round if necessary. Agents wait only briefly for this node's ticks.
                self._leader_rounds.begin_at(Round(0))
        round = self._claim_round(responses, now, clock)
        if round is None:
            return ()
        slot = responses.slot.in_round(round)
        if series is not None:
            return (SignSeries(slot, series.ticks, series.certified),)
        return (self._propose_observations(responses, slot, now),)

    def _claim_round(self, responses: SlotResponses, now: float, clock: float) -> Round | None:
        """Return an unused round that this node leads and may propose in now, or None. A round is returned once."""
        timers = responses.timers
        # Agents of earlier releases sign the first proposal that arrives, so a backup must not race the leader.
        if self._leader_rounds.is_tick_backup and not timers.is_proposer_late(now):
            return None
        current = responses.current_round(now, clock)
        is_due = self._leader_rounds.has_unexamined_round(current)
        if self._proposed_at is not None and not timers.may_propose_again(self._proposed_at, now, is_due):
            return None
        is_used = partial(_is_round_used, responses)
        round = self._leader_rounds.claim_leader_round(current, is_used)
        if round is None and self._should_fail_over_early(responses, current):
            return self._leader_rounds.claim_leader_round(Round(current + ROUND_LOOK_AHEAD), is_used)
        return round

    def _propose_observations(self, responses: SlotResponses, slot: Slot, now: float) -> SignProposal:
        """Choose the observations to propose, and whether the proposal is sent in the short form."""
        is_first = self._proposed_at is None
        self._proposed_at = now
        responses.timers.sent_at = now
        previous = self.proposal
        if responses.slot.tick and isinstance(previous, Proposal) and responses.tally.counted_signers:
            # Reuse the earlier observations: operators that signed that value will not sign another for this tick.
            return SignProposal(slot, previous.observations)
        common = () if self._leader_rounds.is_tick_backup else _find_common_observations(responses)
        if not common:
            self._short_until = None
            return SignProposal(slot, responses.chosen_observations)
        if is_first:
            # Later retries are full, in case a request was lost.
            self._short_until = now + responses.pace.solicit_s
        return SignProposal(slot, common)

    def _should_fail_over_early(self, responses: SlotResponses, current: Round) -> bool:
        """Return True if round 1 should begin before round 0 has timed out.

        This happens in two cases:

        - Round 0 cannot reach quorum, because operators have already signed a different value speculatively.
        - The slot is a tick whose leader is late with its proposal. The caller has waited for that leader.
        """
        if current:
            return False
        if self._leader_rounds.is_tick_backup:
            return self.proposal is None and not _is_round_used(responses, current)
        return Reason.RESULT_SIGNED in responses.rejections.values() and responses.is_quorum_unreachable

    def _is_observation_collection_done(self, responses: SlotResponses, now: float, clock: float) -> bool:
        """Return True if the node may stop waiting for observations.

        A quorum must have sent observations, and the grace period for the other operators must be over. A keyed
        stream may then wait longer for keys that lack a quorum, but never for an absent operator.
        """
        if not responses.can_propose:
            return False
        missing = responses.terms.table.members - responses.observations.keys()
        if missing and responses.presence is not None:
            missing -= responses.presence.observers.absent_at(responses.slot.tick)
        if missing and not responses.timers.has_grace_period_expired(GracePeriod.LAST_OBSERVATIONS, now):
            return False
        if missing and self._may_wait_for_keys and self._examined != len(responses.observations):
            self._examined = len(responses.observations)
            self._may_wait_for_keys = should_wait_for_keys(
                responses.terms, responses.chosen_observations, missing
            )
        if missing and self._may_wait_for_keys:
            self._may_wait_for_keys = not responses.timers.has_key_grace_expired(
                now, clock - responses.rounds.began
            )
        return not missing or not self._may_wait_for_keys


def _is_round_used(responses: SlotResponses, round: Round) -> bool:
    """Return True if operators' signatures show that a proposal was already sent in this round.

    The sender may have been this node, before a restart.
    """
    total = responses.terms.table.total_weights[0]
    threshold = responses.terms.phase.consensus_threshold
    # Byzantine stake is assumed to be below both the threshold and its complement.
    byzantine_bps = min(threshold, FULL_BASIS_POINTS - threshold)
    stakes = (
        responses.tally.stake_of(digest)[0]
        for digest, candidate in responses.candidates.items()
        if candidate.slot.round == round
    )
    return any(
        stake * USED_ROUND_STAKE_DIVISOR > total and stake * FULL_BASIS_POINTS >= byzantine_bps * total
        for stake in stakes
    )


def should_wait_for_keys(
    terms: AttemptContext, observations: Iterable[SignedObservation], awaited: Set[Address]
) -> bool:
    """Return True if the tick should wait for the observations of `awaited`.

    An observation counts toward the tick's quorum whatever keys it has, so a quorum of observations may give few keys a
    quorum. Waiting has a price too: an operator that a key depends on can delay every tick by always being late. That
    delay is bounded, whereas a key that is dropped from a tick is lost. Every tick therefore waits, even for a single
    key.

    Without a tolerance, a key counts only if half of a quorum has reported it, so that invented keys cause no wait.
    """
    table = terms.table
    threshold = terms.phase.consensus_threshold
    reports = decode_reports(observations, table)
    if (tolerance := key_tolerance_of(terms.phase)) is not None:
        return could_gain_key(reports, table, threshold, tolerance, awaited)

    def has_quorum(operators: Set[Address], factor: int = 1) -> bool:
        weights = [StakeWeight(factor * weight) for weight in table.weight_of(operators)]
        return quorum_reached(weights, table.total_weights, threshold)

    return any(
        not has_quorum(reporters) and has_quorum(reporters, factor=2) and has_quorum(reporters | awaited)
        for reporters in reporter_sets(reports)
    )


def _find_common_observations(responses: SlotResponses) -> tuple[SignedObservation, ...]:
    """Return a quorum's equal observations, sorted by operator, or none if the proposal must be full.

    A short proposal's size does not grow with the set, but an agent signs it only if it made the same observation. The
    short form is therefore chosen only if that costs no signature that a full proposal would get.
    """
    phase = responses.terms.phase
    table = responses.terms.table
    if not allows_short_proposal(phase) or _could_lose_signer(responses):
        return ()
    observers: dict[bytes, list[Address]] = defaultdict(list)
    for observation in responses.chosen_observations:
        observers[observation.value].append(observation.operator)
    if not ignores_minority(phase) and len({with_count(phase, value, 0) for value in observers}) > 1:
        return ()
    common = max(observers.values(), key=table.weight_of)
    weights = table.weight_of(common)
    # With more than half of the stake, omitting the others changes neither the value nor the median count.
    if not responses.is_quorum(weights) or 2 * weights[0] <= responses.observed_weight[0]:
        return ()
    return tuple(responses.observations[operator] for operator in common)


def _could_lose_signer(responses: SlotResponses) -> bool:
    """Return True if a running operator is known or likely to need the full proposal."""
    presence = responses.presence
    tick = responses.slot.tick
    absent = set[Address]()
    if presence is not None:
        absent = presence.observers.absent_at(tick) & presence.signers.absent_at(tick)
    if responses.is_full_proposal_needed or (presence is not None and presence.needing_full - absent):
        return True
    if is_exact(responses.terms.phase):
        return False
    # Without an exact comparison, an operator that is late or whose source is down can sign the others' value.
    missing = responses.terms.table.members - responses.observations.keys()
    return not missing <= absent - responses.rejections.keys()
