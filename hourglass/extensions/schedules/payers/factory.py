"""Resolves who pays for a schedule."""

from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.payers.balance import BalancePayer
from hourglass.extensions.schedules.payers.base import SchedulePayer
from hourglass.extensions.schedules.payers.earlier.own_deposit import OwnDepositPayer


def payer_of(schedule: ScheduleOverview, funding: Funding | None = None) -> SchedulePayer:
    """Return a schedule's payer. A balance pays only for a `funding` that an `AtCostVault` has quoted."""
    if schedule.sponsor is None or (funding is not None and funding.terms is None):
        return OwnDepositPayer(schedule)
    return BalancePayer(schedule, schedule.sponsor)
