"""Detects another process that consumes this agent's requests. Two agents with one key and separate journals would
eventually double-sign.

File locks do not work across hosts, but the bus reports how many subscribers use the agent's consumer. An agent that
finds another subscriber at startup waits until it is the only one. The subscriber may be the agent's own previous
process, which a cluster counts for a few more seconds. If the subscriber acknowledges a request or outlasts
`STALE_SUBSCRIBER_S`, it is a second agent. This agent then treats its journal as outdated, and signs nothing new for
attempts that have already started.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import structlog

from hourglass.bus.port import Listeners
from hourglass.common.backoff import Backoff
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason

POLL_S = 0.5
"""Seconds between counts at startup. A running agent is not counted for one round trip between two pull requests, so
only two counts this far apart show that no agent is running.
"""
RETRY_CEILING_S = 10.0
STALE_SUBSCRIBER_S = 32.0
"""Seconds for which an idle subscriber may be this agent's own previous process. A cluster counts a pull request until
it expires, which takes 30 s if that process ran release 0.6.0 or earlier.
"""
REQUIRED_SIGHTINGS = 2
"""Number of consecutive polls that must find a second subscriber before a duplicate agent is reported. Polls are a
minute apart. After a reconnect, the bus may count this agent twice for a few seconds, so one poll is not enough.
"""

CountSubscribers = Callable[[], Awaitable[Listeners]]
"""Returns the number of subscribers, including this agent if it is subscribed."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class _StartupCounts:
    """Interprets the successive subscriber counts of an agent that has not subscribed yet."""

    first_seen_at: float | None = None
    """The event loop time of the first count that showed a subscriber."""
    quiet_counts: int = 0
    """The number of consecutive counts that showed none."""
    _has_stayed: bool = False
    _has_acknowledged: bool = False
    _previous: Listeners | None = None

    def add(self, listeners: Listeners, now: float) -> None:
        # Positions start again from zero if the bus loses the consumer, so only an increase shows activity.
        previous = self._previous or listeners
        self._previous = listeners
        self._has_acknowledged |= listeners.acknowledged > previous.acknowledged
        # The requests of an agent with a backlog are served at once, so only its deliveries show.
        if listeners.count or listeners.delivered > previous.delivered:
            self.first_seen_at = now if self.first_seen_at is None else self.first_seen_at
            self._has_stayed |= now - self.first_seen_at >= STALE_SUBSCRIBER_S
            self.quiet_counts = 0
        else:
            self.quiet_counts += 1

    @property
    def shows_duplicate(self) -> bool:
        # Without a subscriber, an acknowledgement is only the expiry of a message that the previous process missed.
        return self._has_stayed or (self._has_acknowledged and self.first_seen_at is not None)


@dataclass(slots=True)
class DuplicateAgentDetector:
    """Watches for other processes that consume this agent's requests."""

    detected: bool = False
    _sightings: int = 0

    async def wait_until_sole_subscriber(self, count: CountSubscribers) -> bool:
        """Wait until no other process is subscribed, and return True if one was found. Call this before subscribing."""
        counts = _StartupCounts()
        backoff = Backoff(POLL_S, RETRY_CEILING_S)
        while True:
            try:
                listeners = await count()
            except BusError as error:
                if error.reason is Reason.BUS_DENIED:
                    # The subscription attempt will report the missing permission.
                    return counts.shows_duplicate
                log.info("waiting for the bus", reason=error.reason.code, detail=error.detail)
                counts.quiet_counts = 0
                await asyncio.sleep(backoff.next_delay_s())
                continue
            was_seen = counts.first_seen_at is not None
            counts.add(listeners, asyncio.get_running_loop().time())
            if counts.first_seen_at is not None and not was_seen:
                log.info("waiting for an earlier subscription with this bus key to end")
            self._set_duplicate_detected(counts.shows_duplicate)
            if counts.quiet_counts > (0 if listeners.is_exact else 1):
                self._set_duplicate_detected(False)
                return counts.shows_duplicate
            await asyncio.sleep(RETRY_CEILING_S if self.detected and listeners.count else POLL_S)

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
