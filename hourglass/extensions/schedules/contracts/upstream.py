"""Checks that agents would accept an execution that is triggered by another workflow's result (an `after` trigger).

The check keeps a schedule from spending its deposit on an execution that agents would refuse.
"""

from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.retries import Repetition
from hourglass.extensions.schedules.contracts.port import Occurrence, StartRejection
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address


async def check_upstream(
    authorization: Authorization, creator: Address, occurrence: Occurrence
) -> StartRejection | None:
    """Check an occurrence that another workflow's result triggered. Return a rejection, or None if it may start.

    The occurrence is rejected if an unauthorized third party started the execution that produced the result, or if the
    schedule's upstream policy rejects that execution. `creator` is the creator of the workflow that the schedule
    starts. Raises ChainError.
    """
    event = occurrence.event
    upstream = None if event is None else await authorization.find_unauthorized_upstream(creator, event)
    if upstream is None:
        return None
    if upstream.repetition is Repetition.UNDECIDED:
        return StartRejection(Reason.NOT_DUE, str(upstream))
    is_lost = upstream.repetition is Repetition.POSSIBLE
    return StartRejection(Reason.START_UNAUTHORIZED, str(upstream), is_over=True, is_abandoned=is_lost)
