"""Detects another process that consumes this agent's requests. Two agents with one key and separate journals would
eventually double-sign.

File locks do not work across hosts, but the bus reports how many subscribers use the same bus key. An agent that finds
another subscriber at startup waits until it is the only one. It then treats its journal as outdated, and signs nothing
new for attempts that have already started.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import structlog

from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason

RETRY_S = 0.5
RETRY_CEILING_S = 10.0
IN_A_ROW = 2
"""Consecutive polls, a minute apart, needed to report a duplicate. After a reconnect, the server may count this agent
twice for half a minute.
"""

Count = Callable[[], Awaitable[int]]
"""Returns the number of subscribers, including this agent if it is subscribed."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class OtherAgents:
    """Watches for other processes that consume this agent's requests."""

    are_there: bool = False
    _sightings: int = 0

    async def until_alone(self, count: Count) -> bool:
        """Wait until no other process is subscribed, and return True if one was found. Call this before subscribing."""
        found_duplicate, backoff_s = False, RETRY_S
        while True:
            try:
                if not await count():
                    self._tell(False)
                    return found_duplicate
                found_duplicate = True
                self._tell(True)
            except BusError as error:
                if error.reason is Reason.BUS_DENIED:
                    return found_duplicate  # the subscription attempt will report the missing permission
                log.info("waiting for the bus", reason=error.reason.code, detail=error.detail)
            await asyncio.sleep(backoff_s)
            backoff_s = min(2 * backoff_s, RETRY_CEILING_S)

    async def look(self, count: Count) -> None:
        """Count the subscribers while this agent is subscribed. Raises BusError."""
        self._sightings = self._sightings + 1 if await count() > 1 else 0
        self._tell(self._sightings >= IN_A_ROW)

    def _tell(self, detected: bool) -> None:
        if detected and not self.are_there:
            reason = Reason.BUS_KEY_SHARED
            log.error(reason.summary, reason=reason.code, cause=reason.cause, advice=reason.advice)
        self.are_there = detected

    async def ask(self) -> None:
        """Raise HourglassError if another agent is using the same bus key."""
        if self.are_there:
            raise HourglassError(Reason.BUS_KEY_SHARED)
