"""Detects another process that consumes this agent's requests. Two agents with one key and separate journals would
eventually double-sign.

File locks do not work across hosts, but the bus reports how many subscribers use the same bus key. An agent that finds
another subscriber at startup waits until it is the only one. The subscriber may be the agent's own previous process,
which the bus still counts. If the subscriber acknowledges a request or outlasts `STALE_SUBSCRIBER_S`, it is a second
agent. This agent then treats its journal as outdated, and signs nothing new for attempts that have already started.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import structlog

from hourglass.bus.port import Listeners
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason

RETRY_S = 0.5
RETRY_CEILING_S = 10.0
STALE_SUBSCRIBER_S = 32.0
"""Seconds for which a subscriber may be this agent's own previous process. A NATS cluster can count the pull request
of a closed connection until the request expires, after 30 s.
"""
REQUIRED_SIGHTINGS = 2
"""Number of consecutive polls that must find a second subscriber before a duplicate agent is reported. Polls are a
minute apart. After a reconnect, the bus may count this agent twice for half a minute, so one poll is not enough.
"""

CountSubscribers = Callable[[], Awaitable[Listeners]]
"""Returns the number of subscribers, including this agent if it is subscribed."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class DuplicateAgentDetector:
    """Watches for other processes that consume this agent's requests."""

    detected: bool = False
    _sightings: int = 0

    async def wait_until_sole_subscriber(self, count: CountSubscribers) -> bool:
        """Wait until no other process is subscribed, and return True if one was found. Call this before subscribing."""
        found_duplicate, backoff_s = False, RETRY_S
        clock = asyncio.get_running_loop().time
        first: Listeners | None = None
        first_seen_at: float | None = None
        was_absent = False
        while True:
            try:
                listeners = await count()
            except BusError as error:
                if error.reason is Reason.BUS_DENIED:
                    return found_duplicate  # the subscription attempt will report the missing permission
                log.info("waiting for the bus", reason=error.reason.code, detail=error.detail)
                await asyncio.sleep(backoff_s)
                backoff_s = min(2 * backoff_s, RETRY_CEILING_S)
                continue
            first, is_seen = first or listeners, listeners.count > 0
            if is_seen and first_seen_at is None:
                first_seen_at = clock()
                log.info("waiting for an earlier subscription with this bus key to end")
            has_stayed = (
                is_seen and first_seen_at is not None and clock() - first_seen_at >= STALE_SUBSCRIBER_S
            )
            if has_stayed or listeners.acknowledged != first.acknowledged:
                found_duplicate = True
                self._set_duplicate_detected(True)
            # A running agent is not counted between two of its pull requests, so its absence must be seen twice.
            if not is_seen and was_absent:
                self._set_duplicate_detected(False)
                return found_duplicate
            was_absent = not is_seen
            # That gap is one round trip, so an ordinary start counts again at once.
            if first_seen_at is not None:
                await asyncio.sleep(RETRY_CEILING_S if found_duplicate and is_seen else RETRY_S)

    async def poll(self, count: CountSubscribers) -> None:
        """Count the subscribers while this agent is subscribed. Raises BusError."""
        self._sightings = self._sightings + 1 if (await count()).count > 1 else 0
        self._set_duplicate_detected(self._sightings >= REQUIRED_SIGHTINGS)

    def _set_duplicate_detected(self, detected: bool) -> None:
        if detected and not self.detected:
            reason = Reason.BUS_KEY_SHARED
            log.error(reason.summary, reason=reason.code, cause=reason.cause, advice=reason.advice)
        self.detected = detected

    async def check_ready(self) -> None:
        """Raise HourglassError if another agent is using the same bus key."""
        if self.detected:
            raise HourglassError(Reason.BUS_KEY_SHARED)
