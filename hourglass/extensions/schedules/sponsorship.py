"""Determines who sponsors a scheduled start, which selects its send priority and spending limit."""

from collections.abc import Callable

from aggregator.sponsorship import confirmed_in_time
from hourglass.chain.authorization import Authorization
from hourglass.chain.calls import Call
from hourglass.chain.transactions.pricing import Cause
from hourglass.extensions.schedules.contracts.port import Overview, StartOccurrence
from hourglass.workflow.identifiers import Address


async def cause_of_start(
    authorization: Authorization, find_schedule: Callable[[Address], Overview | None], call: Call
) -> Cause | None:
    """Return the sponsor category of a scheduled start, or None for any other call."""
    if not isinstance(call, StartOccurrence):
        return None
    schedule = find_schedule(call.to)
    # Anyone can create a schedule for an unregistered workflow and name any account as its creator.
    if (
        schedule is not None
        and schedule.is_registered
        and (
            schedule.is_creator_owned
            or await confirmed_in_time(authorization.trusts(schedule.creator, call.to, schedule.owner))
        )
    ):
        return Cause.CREATOR
    return Cause.PAYING_STRANGER if call.is_paid else Cause.STRANGER
