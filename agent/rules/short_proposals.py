"""The rules for a short proposal, whose claim that a quorum observed one value the agent cannot verify.

The agent instead signs only if it made that observation itself. Any quorum of such signers could have signed a full
proposal of their own observations, so a false claim certifies nothing new. See "Short proposals" in docs/protocol.md.
"""

from dataclasses import replace

from agent.rules.checks import (
    ChainSnapshot,
    Identity,
    Rejection,
    check_observation_quorum,
    check_proposal_context,
    check_tolerance,
    reject_unless,
)
from hourglass.certificate.unanimity import allows_short_proposal, is_exact, with_count
from hourglass.reasons import Reason
from hourglass.workflow.definition import PhaseDefinition
from messages.types import Proposal, ShortProposal

FULL_PROPOSAL_NEEDED = Rejection(Reason.FULL_PROPOSAL_NEEDED)


def check_short_proposal(
    short: ShortProposal, snapshot: ChainSnapshot, identity: Identity
) -> Rejection | None:
    """Apply all rules that a short proposal must pass before it is compared with the operator's observation."""
    claimed = short.expand(snapshot.table)
    return (
        check_proposal_context(claimed, snapshot, identity)
        or reject_unless(
            allows_short_proposal(snapshot.phase),
            Reason.NOT_ENOUGH_OBSERVATIONS,
            "This phase requires a proposal with signed observations.",
        )
        # A backup's hold protects the leader only if it starts once a quorum has provably observed.
        or reject_unless(
            short.slot.round % len(snapshot.view.aggregators) == 0,
            Reason.NOT_ENOUGH_OBSERVATIONS,
            "A backup aggregator must propose signed observations.",
        )
        or check_observation_quorum(claimed, snapshot)
    )


def check_own_observation(
    short: ShortProposal, phase: PhaseDefinition, observed: bytes, certified_count: int | None
) -> Rejection | None:
    """Check that the operator made the proposed observation.

    Only a stream's count may differ, and only if it is `certified_count`, that of the latest earlier certificate.
    An operator that has seen fewer or more certificates than the others would otherwise need the full proposal.
    """
    if short.value == observed:
        return None
    if certified_count is not None and short.value == with_count(phase, observed, certified_count):
        return None
    deviation = check_tolerance(phase, observed, short.value) if is_exact(phase) else None
    return deviation or FULL_PROPOSAL_NEEDED


def proposal_to_reduce(short: ShortProposal, snapshot: ChainSnapshot) -> Proposal:
    """Return the observations that a verified short proposal stands for.

    One is enough for a `watch`, whose reducer is ours. Any other reducer may be an author's with a built-in one's name.
    """
    claimed = short.expand(snapshot.table)
    table = snapshot.table
    if not snapshot.schedule.sends_calls:
        return claimed
    with_stake = next(seen for seen in claimed.observations if table.operator(seen.operator).weights[0])
    return replace(claimed, observations=(with_stake,))
