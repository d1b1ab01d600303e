"""Decides against whose spending limit a scheduled start counts."""

from collections.abc import Callable

from aggregator.sending.sponsorship import read_bool_with_timeout
from hourglass.chain.calls import Call
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, StartOccurrence
from hourglass.workflow.identifiers import Address


async def classify_start_sponsor(
    authorization: Authorization, find_schedule: Callable[[Address], ScheduleOverview | None], call: Call
) -> TransactionCause | None:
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
            or await read_bool_with_timeout(
                authorization.has_authorized_any(schedule.creator, call.to, schedule.owner)
            )
        )
    ):
        return TransactionCause.CREATOR
    return TransactionCause.PAYING_STRANGER if call.is_paid else TransactionCause.STRANGER
