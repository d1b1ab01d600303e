"""Deferrals: a signer's durable promises not to sign before a given time.

A journal accepts a deferral only while it holds every signature in the deferral's scope. Any copy that contains the
deferral is therefore complete for that scope until the promised time, whatever else the copy lacks.
"""

from agent.journal.port import DeferralScope, SlotJournal
from agent.signer.unsigned import Deferral, UnsignedAttestation
from hourglass.certificate.slots import ContractKind, is_single_result_round
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.streams.tick_clock import LEAD_S


def scope_of(request: Deferral | UnsignedAttestation, is_speculation: bool) -> DeferralScope:
    """Return the scope of the execution's speculative rounds, or else of the attempt's round 0."""
    slot = request.slot
    if is_speculation:
        return DeferralScope(request.operator_set, slot.execution_id)
    return DeferralScope(request.operator_set, slot.execution_id, slot.phase_index, slot.attempt)


def covered_until(promised: int) -> ChainTime:
    """Return the time until which a deferral rules out lost signatures.

    The margin allows for a slow clock or endpoint at a restart, and for a `head_time` from a simulated block.
    """
    return ChainTime(promised - LEAD_S)


def apply_deferrals(unsigned: UnsignedAttestation, journal: SlotJournal) -> ChainTime:
    """Return the earliest time of a conflicting signature that the journal could lack.

    Raises SignerError(NOT_AHEAD | CONDITION_UNMET) if the signature would break a deferral.
    """
    slot = unsigned.slot
    earliest = unsigned.conflicts_from or unsigned.began
    if slot.kind is not ContractKind.PHASE or slot.tick or not is_single_result_round(slot):
        return earliest
    now = unsigned.head_time or journal.last_heartbeat or 0
    speculates_from = 0 if unsigned.follows_alarm else journal.deferred_until(scope_of(unsigned, True))
    if slot.round:
        if now < speculates_from:
            raise SignerError(Reason.NOT_AHEAD, "The operator does not speculate after a long wait.")
        return earliest
    signs_from = journal.deferred_until(scope_of(unsigned, False))
    if now < signs_from:
        detail = (
            f"The condition first waited for time {signs_from}, and cannot move earlier within an attempt."
        )
        raise SignerError(Reason.CONDITION_UNMET, detail)
    if unsigned.slot_began is None:
        return ChainTime(max(earliest, covered_until(signs_from)))
    return ChainTime(min(unsigned.slot_began, max(earliest, covered_until(speculates_from))))
