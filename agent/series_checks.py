"""The rules that an agent applies before it accepts a tick certificate or signs a series of ticks.

An aggregator can delay a series, but cannot forge or omit ticks. Every proposed tick must carry a quorum's signature,
and the agent rejects a series that omits a tick whose certificate it has seen.
"""

from collections.abc import Mapping
from itertools import pairwise

from agent.checks import (
    Evidence,
    Identity,
    Objection,
    check_depth,
    check_membership,
    check_phase,
    check_proposer,
    check_round,
    unless,
)
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.ticks import CertifiedTick, TickScope, has_quorum
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import CertifiedValue, ended_at
from hourglass.workflow.tick_clock import TOLERANCE_S
from messages.types import SeriesProposal, TickCertificate


def scope_of(slot: ObservationSlot, evidence: Evidence) -> TickScope:
    """Return the on-chain values that the tick signatures of this phase attempt commit to."""
    view = evidence.view
    return TickScope(slot, view.inputs_hash, evidence.table, view.consensus_threshold)


def check_tick_certificate(message: TickCertificate, evidence: Evidence) -> Objection | None:
    """Apply all rules for a tick certificate except signature verification."""
    return (
        check_phase(message, evidence.view)
        or _check_ticking(message.slot.tick, evidence)
        or _check_claim(message.certified, message.slot, evidence)
    )


def check_series_proposal(
    proposal: SeriesProposal,
    evidence: Evidence,
    me: Identity,
    known: Mapping[Tick, CertifiedTick],
) -> Objection | None:
    """Apply all rules for a series proposal except verification of the tick signatures.

    `known` holds the tick certificates that this agent has already verified.
    """
    view, slot = evidence.view, proposal.slot
    return (
        check_phase(proposal, view)
        or check_depth(slot, evidence, me)
        or check_membership(evidence.table, me)
        or _check_ticking(slot.tick, evidence)
        or check_round(slot, evidence)
        or check_proposer(proposal, view)
        or _check_order(proposal, evidence)
        or _check_claims(proposal, evidence)
        or _check_end(proposal, evidence)
        or check_nothing_left_out(proposal, known, evidence)
    )


def series_bytes(proposal: SeriesProposal, evidence: Evidence) -> bytes:
    """Encode the result of a verified series proposal. All honest operators compute the same bytes."""
    return evidence.schedule.result(_values(proposal, evidence), Tick(proposal.ticks))


def _values(proposal: SeriesProposal, evidence: Evidence) -> dict[Tick, CertifiedValue]:
    schedule = evidence.schedule
    return {one.tick: schedule.certified_value(one.value) for one in proposal.certified}


def _check_ticking(tick: Tick, evidence: Evidence) -> Objection | None:
    return unless(
        PLANS[evidence.view.phase_type].ticks and tick == 0,
        Reason.WRONG_TICK,
        f"A series message cannot refer to tick {tick} of a {evidence.view.phase_type.name} phase.",
    )


def _check_order(proposal: SeriesProposal, evidence: Evidence) -> Objection | None:
    ticks = [one.tick for one in proposal.certified]
    if evidence.schedule.keeps_latest and len(ticks) > 1:
        return Objection(
            Reason.WRONG_SERIES, "The phase keeps only the latest value, but the proposal has several ticks."
        )
    rising = all(before < after for before, after in pairwise(ticks))
    return unless(
        rising and (not ticks or ticks[-1] <= proposal.ticks),
        Reason.WRONG_SERIES,
        "The proposed ticks are not in ascending order, or exceed the series length.",
    )


def _check_claims(proposal: SeriesProposal, evidence: Evidence) -> Objection | None:
    slot, now = proposal.slot.observation_slot, evidence.tick_time + TOLERANCE_S
    for one in proposal.certified:
        objection = _check_claim(one, slot, evidence)
        # With a very low threshold, one operator could certify the last tick early and end the series. Standalone
        # certificates skip this check, because they are sent only once and this agent's endpoint may lag by a block.
        if objection is None and now < evidence.schedule.due(one.tick):
            objection = Objection(
                Reason.TICK_NOT_DUE, f"Tick {one.tick} is not due at time {int(evidence.tick_time)}."
            )
        if objection is not None:
            return objection
    return None


def _check_claim(one: CertifiedTick, slot: ObservationSlot, evidence: Evidence) -> Objection | None:
    schedule = evidence.schedule
    if not 1 <= one.tick <= schedule.ticks:
        return Objection(Reason.WRONG_TICK, f"The phase has no tick {one.tick}.")
    try:
        schedule.certified_value(one.value)
    except ValueError as error:
        return Objection(Reason.WRONG_SERIES, f"Tick {one.tick}: {error}.")
    return unless(
        has_quorum(one, scope_of(slot, evidence)),
        Reason.TICK_NOT_CERTIFIED,
        f"The signers of tick {one.tick} do not form a stake quorum.",
    )


def _check_end(proposal: SeriesProposal, evidence: Evidence) -> Objection | None:
    ends = ended_at(evidence.schedule, _values(proposal, evidence), evidence.tick_time + TOLERANCE_S)
    if ends is None:
        return Objection(
            Reason.SERIES_NOT_OVER, f"The series has not ended at time {int(evidence.tick_time)}."
        )
    return unless(
        ends == proposal.ticks,
        Reason.WRONG_SERIES,
        f"The series ends with tick {ends}, not {proposal.ticks}.",
    )


def check_nothing_left_out(
    proposal: SeriesProposal, known: Mapping[Tick, CertifiedTick], evidence: Evidence
) -> Objection | None:
    """Check that the proposal includes every tick that this agent has seen certified.

    If the phase keeps only the latest value, the proposed tick must be at least as recent.
    """
    claimed = {one.tick for one in proposal.certified}
    if claimed and evidence.schedule.keeps_latest:
        claimed |= {tick for tick in known if tick <= max(claimed)}
    left_out = sorted(tick for tick in known if tick <= proposal.ticks and tick not in claimed)
    return unless(not left_out, Reason.TICK_LEFT_OUT, f"The proposal omits the certified ticks {left_out}.")
