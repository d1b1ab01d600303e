"""Finds the operators that took part in a tick or a phase, including those whom its certificate lacks."""

from collections.abc import Mapping
from contextlib import suppress

from aggregator.attempt.events import Decision
from aggregator.attempt.session import WHOLE_PHASE, PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.fees.late_signatures import RecentSignatures
from aggregator.session_driver import SessionDependencies
from hourglass.certificate.certification import BadSignatures, Signature, read_signature
from hourglass.certificate.digests import phase_message_hash
from hourglass.errors import PointError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, Round

EXCUSES = frozenset({Reason.PHASE_NOT_OPEN, Reason.CONDITION_UNMET, Reason.STILL_WORKING, Reason.NOT_AHEAD})
"""The responses of an agent that is online, but slower than the quorum. It signs nothing once the result is mined."""


async def find_tick_signers(
    dependencies: SessionDependencies, terms: AttemptContext, recent: RecentSignatures, decision: Decision
) -> set[Address]:
    """Return the operators with a valid signature of a tick's certified value."""
    signers = set(decision.signers)
    for round_, encoded in recent.late_signatures(decision).items():
        signatures = {}
        for operator, data in encoded.items():
            with suppress(PointError):
                signatures[operator] = read_signature(terms.table, data)
        signers |= await _verify(dependencies, terms, decision, round_, signatures)
    return signers


async def find_phase_participants(
    dependencies: SessionDependencies, session: PhaseSession
) -> set[Address] | None:
    """Return the operators that signed a phase's result or were overtaken by it, or None if this node saw no quorum."""
    responses = session.collections.get(WHOLE_PHASE)
    if responses is None or (decision := responses.decision) is None:
        return None
    held = responses.tally.signatures_of(decision.digest) | responses.tally.late
    late = {operator: held[operator] for operator in sorted(held.keys() - set(decision.signers))}
    excused = {operator for operator, reason in responses.rejections.items() if reason in EXCUSES}
    # A session keeps no signature from another round.
    in_other_round = (session.signers() - held.keys()) | (
        session.terms.table.members - session.expected_signers()
    )
    valid = await _verify(dependencies, session.terms, decision, decision.slot.round, late)
    return {*decision.signers, *valid, *excused, *in_other_round}


def find_returning_operators(session: PhaseSession) -> set[Address]:
    """Return the operators that claim that their journal may lack a conflicting signature for the phase."""
    responses = session.collections.get(WHOLE_PHASE)
    rejections = {} if responses is None else responses.rejections
    return {operator for operator, reason in rejections.items() if reason is Reason.BELOW_WATERMARK}


async def _verify(
    dependencies: SessionDependencies,
    terms: AttemptContext,
    decision: Decision,
    round_: Round,
    signatures: Mapping[Address, Signature],
) -> set[Address]:
    if not signatures:
        return set()
    slot = decision.slot.observation_slot.in_round(round_)
    signed = phase_message_hash(slot, terms.operator_set, terms.inputs_hash, decision.result)
    outcome = await dependencies.checks.certify(terms.table, signed, signatures, dependencies.backend)
    invalid = (outcome.operators or signatures) if isinstance(outcome, BadSignatures) else ()
    return signatures.keys() - set(invalid)
