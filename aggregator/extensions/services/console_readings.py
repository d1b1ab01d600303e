"""Reads services for the console, one at a time, and only after a page view."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

import structlog

from aggregator.extensions.services.console_listing import (
    ServiceKey,
)
from aggregator.extensions.services.console_sources import REFRESH_S
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HourglassError
from hourglass.extensions.services.activity import DayActivity
from hourglass.extensions.services.facts import ServiceFacts
from hourglass.extensions.services.health import ServiceHealth
from hourglass.extensions.services.verdict import judge_service

MIN_REFRESH_S = 3.0
"""The same after the node has seen the service change."""
MAX_AGE_S = 600.0
"""The age from which a verdict is no longer shown."""
READ_TIMEOUT_S = 120.0
"""The longest that one service can keep the others waiting."""
FIRST_VIEW_WAIT_S = 2.0
"""The longest wait of a page view for services that it is the first to request. Later readings refresh the page."""
MAX_READINGS = 256
ReadService = Callable[[ServiceKey], Awaitable[tuple[ServiceHealth, Sequence[DayActivity] | None]]]


log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Reading:
    """A service's verdict and activity at one time."""

    health: ServiceHealth
    activity: Sequence[DayActivity] | None
    revision: Hashable
    read_at: float
    """The event loop's time."""


@dataclass(slots=True)
class ServiceReadings:
    """A cache of verdicts. Use it only from the event loop."""

    read: ReadService
    on_read: Callable[[], None]
    stopping: asyncio.Event
    _readings: BoundedCache[ServiceKey, Reading] = field(default_factory=partial(BoundedCache, MAX_READINGS))
    _queue: dict[ServiceKey, Hashable] = field(default_factory=dict)
    """The latest page view's services that are due, with their revisions."""
    _current: ServiceKey | None = None
    _task: asyncio.Task[None] | None = None

    async def look_up(self, revisions: Mapping[ServiceKey, Hashable]) -> dict[ServiceKey, Reading]:
        """Return the recent readings of these services, and start to renew those that are due."""
        due = [key for key in revisions if key != self._current and self._is_due(key, revisions[key])]
        is_first_view = any(self._age_s(key) > MAX_AGE_S and key not in self._queue for key in due)
        # The oldest go first, so that a service that changes constantly cannot starve the others.
        self._queue = {key: revisions[key] for key in sorted(due, key=self._age_s, reverse=True)}
        if self._queue and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._read_queue(), name="services")
        if is_first_view and self._task is not None:
            await asyncio.wait([self._task], timeout=FIRST_VIEW_WAIT_S)
        return {key: self._readings[key] for key in revisions if self._age_s(key) <= MAX_AGE_S}

    def _age_s(self, key: ServiceKey) -> float:
        reading = self._readings.get(key)
        return float("inf") if reading is None else asyncio.get_running_loop().time() - reading.read_at

    def _is_due(self, key: ServiceKey, revision: Hashable) -> bool:
        is_unchanged = key in self._readings and self._readings[key].revision == revision
        return self._age_s(key) >= (REFRESH_S if is_unchanged else MIN_REFRESH_S)

    async def _read_queue(self) -> None:
        while self._queue and not self.stopping.is_set():
            key = self._current = next(iter(self._queue))
            revision = self._queue.pop(key)
            health, activity = await self._read_or_explain(key)
            now = asyncio.get_running_loop().time()
            self._current = None
            self._readings.put_most_recent(key, Reading(health, activity, revision, now))
            self.on_read()

    async def _read_or_explain(self, key: ServiceKey) -> tuple[ServiceHealth, Sequence[DayActivity] | None]:
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                return await self.read(key)
        except TimeoutError:
            cause = f"This aggregator could not read the service within {READ_TIMEOUT_S:.0f} s."
        except HourglassError as error:
            cause = f"The chain could not be read. {error}"
        except Exception:
            # Any author chooses the contracts that are read, and no response may stop the other services' readings.
            log.exception("a service could not be read", creator=str(key.creator), workflow=key.name)
            cause = "Reading the service raised an unexpected error, which the aggregator has logged."
        return judge_service(ServiceFacts(name=key.name, creator=key.creator, unread=(cause,))), None
