"""Finds the schedule that continues the executions of a schedule that `release publish` has replaced."""

from hourglass.extensions.schedules.contracts.client import EvmSchedules, ScheduleView
from hourglass.workflow.identifiers import Address


async def find_successor(schedules: EvmSchedules, closed: ScheduleView) -> Address | None:
    """Return the owner's newest active schedule with the same workflow and payload, if any. Raises ChainError."""
    identity = closed.owner, closed.creator, closed.workflow
    for each in reversed(await schedules.list_timed_overviews()):
        if (
            (each.owner, each.creator, each.workflow) == identity
            and each.is_active
            and (await schedules.timing(each.schedule)).payload == closed.schedule.payload
        ):
            return each.schedule
    return None
