"""Applies the agents' authorization rule for `after` triggers, so that no deposit pays for a start they would
reject."""

from hourglass.chain.authorization import Authorization
from hourglass.extensions.schedules.contracts.port import NotStarted, Occurrence
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address


async def check_upstream(
    authorization: Authorization, creator: Address, occurrence: Occurrence
) -> NotStarted | None:
    """Return a rejection if the occurrence is a result that a third party caused. Raises ChainError.

    `creator` is the creator of the workflow that the schedule starts.
    """
    event = occurrence.event
    upstream = None if event is None else await authorization.unauthorized_cause(creator, event)
    if upstream is None:
        return None
    detail = f"Upstream execution 0x{upstream.execution_id.hex()} was started by {upstream.initiator}."
    return NotStarted(Reason.START_UNAUTHORIZED, detail, is_over=True)
