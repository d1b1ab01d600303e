"""Lists a network's schedules once for all services of one reading, whose cost then grows linearly with them."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.endpoints.one_reading import SHARED_S, Reading, current_reading
from hourglass.chain.loop_time import loop_time
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.schedules.owned import list_schedules


@dataclass(slots=True)
class ScheduleListing:
    """The schedules as of the start of the current reading. Every coroutine may raise ChainError."""

    schedules: EvmSchedules | None
    _reading: Reading | None = None
    _listed: Sequence[ScheduleOverview] = ()
    _listed_at: float = 0.0

    async def list_all(self) -> Sequence[ScheduleOverview]:
        """Return all schedules, also those without funds."""
        reading = current_reading.get()
        if reading is None or reading is not self._reading:
            self._listed = await list_schedules(self.schedules)
            self._listed_at = loop_time()
            self._reading = reading
        return self._listed

    async def refresh(self, listed: ScheduleOverview) -> ScheduleOverview:
        """Return a listed schedule's current state. In a long reading, an old one would seem to owe a start."""
        if self.schedules is None or loop_time() <= self._listed_at + SHARED_S:
            return listed
        return await self.schedules.reread_overview(listed)
