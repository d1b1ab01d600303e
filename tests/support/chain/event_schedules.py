"""The schedules that start executions for events, and the occurrences that are due."""

from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import EventSchedule, Occurrence, Schedules
from hourglass.workflow.schedules.terms import ScheduleKind


async def event_schedules(schedules: Schedules) -> tuple[EventSchedule, ...]:
    """Return the funded event schedules, in the order in which aggregators serve them."""
    found = await schedules.list_served_schedules(ScheduleKind.EVENT)
    return tuple(
        schedule.awaits for schedule in found if schedule.awaits is not None and schedule.balance_wei
    )


async def due_occurrences(schedules: EvmSchedules) -> tuple[Occurrence, ...]:
    """Return the due occurrences that the contract lists for its first 100 schedules."""
    (found,) = await schedules.chain.view(load_contract("Schedules"), schedules.address, "due", 1, 100)
    return tuple(Occurrence(*fields) for fields in found)
