"""The rule for signing a handover, with which a destination chain accepts the AVS's next operator table."""

from dataclasses import dataclass
from typing import NamedTuple

from agent.rules.checks import Identity, Rejection, check_membership
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import handover_id
from hourglass.certificate.slots import ObservationSlot
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime
from messages.types import HandoverRequest


class Successor(NamedTuple):
    """The table that a handover leads to."""

    snapshot: bytes
    block: BlockNumber
    """The block in which the stake chain's verifier stored it."""


@dataclass(frozen=True, slots=True)
class HandoverSnapshot:
    """The state of the stake chain against which a handover is verified."""

    table: AnyTable
    """The table whose operators sign."""
    verifier: Address
    successor: Successor | None
    """None if the verifier has no table with the request's timestamp."""
    finalized: BlockNumber
    head_time: ChainTime

    def report_for(self, _slot: ObservationSlot) -> bytes:
        """Return the bytes to sign in a slot that has passed `check_handover`."""
        assert self.successor is not None, "the rule rejects a missing table"
        return self.successor.snapshot


def check_handover(
    request: HandoverRequest, snapshot: HandoverSnapshot, identity: Identity
) -> Rejection | None:
    """Check everything that must hold before a handover is signed.

    Only pairs of valid, finalized tables pass, which bounds the signatures that an aggregator can request.
    """
    signed_under = snapshot.table.reference_timestamp
    if rejection := check_membership(snapshot.table, identity):
        return rejection
    # Otherwise a table could be signed in the slot of another table, or of a result's report.
    if request.slot.execution_id != handover_id(snapshot.verifier, request.operator_set, request.successor):
        return Rejection(
            Reason.HANDOVER_INVALID, "The slot belongs to another verifier, operator set or table."
        )
    if request.successor <= signed_under:
        return Rejection(
            Reason.HANDOVER_INVALID,
            f"The table at {request.successor} is not later than that at {signed_under}.",
        )
    if snapshot.head_time > signed_under + snapshot.table.max_staleness_s:
        return Rejection(
            Reason.TABLE_STALE, f"The table at {signed_under} has expired, so it can hand nothing over."
        )
    if snapshot.successor is None:
        return Rejection(Reason.TABLE_NOT_FINAL, f"The verifier has no table at {request.successor}.")
    if snapshot.successor.block > snapshot.finalized:
        return Rejection(
            Reason.TABLE_NOT_FINAL,
            f"The table is in block {snapshot.successor.block}, and the finalized block is {snapshot.finalized}.",
        )
    return None
