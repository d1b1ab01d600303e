"""Reads whether the served schedules have the funds to keep starting."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.listing import rank_schedules
from hourglass.extensions.schedules.contracts.overviews import FORECAST_ERRORS, apply_funding
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, Schedules
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.workflow.identifiers import Address

MAX_READS_PER_REFRESH = 5
"""Anyone can create schedules, and each read takes up to ten requests."""
MIN_AGE_S = 60.0
"""Seconds until the next read after the balance has changed."""
LOW_DEPOSIT_AGE_S = 240.0
"""Seconds until the next read while a creator's deposit is low."""
MAX_AGE_S = 6 * 3_600.0
"""Seconds until the next read if nothing has changed and no deposit is low."""

log = structlog.get_logger(__name__)


class _Reading(NamedTuple):
    at: float
    funds: PayerAccount | int | None
    """None if the read failed."""
    funding: Funding | None


def _funds_of(overview: ScheduleOverview) -> PayerAccount | int:
    return overview.sponsor or overview.balance_wei


@dataclass(slots=True)
class Forecasts:
    """Reads each schedule's funding when it is likely to have changed."""

    schedules: Schedules
    _readings: dict[Address, _Reading] = field(default_factory=dict)
    _applied: dict[Address, tuple[ScheduleOverview, ScheduleOverview]] = field(default_factory=dict)
    """Each schedule's last overview, without and with the forecast from its current reading."""

    def apply(self, overview: ScheduleOverview) -> ScheduleOverview:
        """Return the overview with its forecast, if the schedule's funding has been read."""
        schedule = overview.schedule
        if (reading := self._readings.get(schedule)) is None:
            return overview
        if schedule not in self._applied or self._applied[schedule][0] is not overview:
            try:
                self._applied[schedule] = overview, apply_funding(overview, reading.funding)
            except FORECAST_ERRORS as error:
                log.warning("a schedule has no forecast", schedule=str(schedule), detail=str(error))
                self._readings[schedule] = reading._replace(funding=None)
                return overview
        return self._applied[schedule][1]

    async def refresh(self, overviews: Iterable[ScheduleOverview], now: float) -> None:
        """Read a few outdated schedules, and forget those that are no longer served. `now` is the event loop time."""
        served = {
            overview.schedule: overview
            for overview in rank_schedules(overviews)
            if overview.usage is not None and overview.is_registered and overview.is_active
        }
        self._readings = {address: known for address, known in self._readings.items() if address in served}
        self._applied = {address: known for address, known in self._applied.items() if address in served}
        outdated = [overview for overview in served.values() if self._is_outdated(overview, now)]
        outdated.sort(key=lambda overview: (not overview.is_creator_owned, self._reading(overview).at))
        for overview in outdated[:MAX_READS_PER_REFRESH]:
            try:
                reading = _Reading(now, _funds_of(overview), await self.schedules.read_funding(overview))
            except FORECAST_ERRORS as error:
                log.info(
                    "a schedule's fees could not be read",
                    schedule=str(overview.schedule),
                    detail=str(error),
                )
                reading = _Reading(now, None, self._reading(overview).funding)
            self._readings[overview.schedule] = reading
            self._applied.pop(overview.schedule, None)

    def _reading(self, overview: ScheduleOverview) -> _Reading:
        return self._readings.get(overview.schedule, _Reading(float("-inf"), None, None))

    def _is_outdated(self, overview: ScheduleOverview, now: float) -> bool:
        assert overview.usage is not None
        reading = self._reading(overview)
        if reading.funds != _funds_of(overview):
            return now >= reading.at + MIN_AGE_S
        is_low = overview.is_creator_owned and (
            overview.obstacle or is_deposit_low(overview, overview.usage.now)
        )
        return now >= reading.at + (LOW_DEPOSIT_AGE_S if is_low else MAX_AGE_S)
