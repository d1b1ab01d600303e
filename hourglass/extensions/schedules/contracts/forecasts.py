"""Forecasts how long schedules' funds last, including the schedules that share an owner's balance."""

from collections.abc import Collection, Sequence

from hourglass.common.logger import Logger
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.overviews import FORECAST_ERRORS, apply_funding, share_balances
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.workflow.identifiers import Address

log = Logger()


async def refine_forecast(schedules: EvmSchedules, overview: ScheduleOverview) -> ScheduleOverview:
    """Add `lasts_until` and the other fields that depend on fees. The lists omit them, to save requests."""
    return apply_funding(overview, await schedules.read_funding(overview))


async def refine_forecasts(
    schedules: EvmSchedules, overviews: Sequence[ScheduleOverview]
) -> list[ScheduleOverview]:
    """Refine a list of schedules. A schedule whose forecast fails is logged, and returned without one."""
    refined = list(overviews)
    for index, overview in enumerate(overviews):
        try:
            refined[index] = await refine_forecast(schedules, overview)
        except FORECAST_ERRORS as error:
            log.warning("a schedule has no forecast", schedule=str(overview.schedule), detail=str(error))
    return share_balances(refined)


async def list_sharing(schedules: EvmSchedules, owner: Address) -> list[ScheduleOverview]:
    """Return the active schedules that an owner's balance pays for, with their forecasts. Raises ChainError."""
    overviews = await schedules.list_all_overviews()
    return await refine_forecasts(
        schedules, [own for own in overviews if own.owner == owner and own.sponsor and own.is_active]
    )


async def read_other_spending(
    schedules: EvmSchedules, owner: Address, creator: Address, workflows: Collection[str]
) -> int:
    """Return the wei that a day costs an owner's balance, apart from these workflows of a creator."""
    return sum(
        other.demand.daily_wei
        for other in await list_sharing(schedules, owner)
        if other.demand and not (other.creator == creator and other.workflow in workflows)
    )
