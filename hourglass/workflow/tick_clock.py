"""The clock that schedules ticks: the node's wall clock, bounded by block timestamps.

Blocks can be further apart than ticks, so ticks cannot wait for block timestamps. A wrong local clock must not open
ticks far too early, so the head block's timestamp bounds the local clock.
"""

from dataclasses import dataclass

from hourglass.workflow.identifiers import ChainTime

LEAD_S = 60
"""How many seconds the tick clock may run ahead of the head block's timestamp. An operator that restarts with a
possibly stale journal skips the ticks in this window, because it may already have signed them.
"""
TOLERANCE_S = 1
"""The tolerated clock skew between operators and aggregators, in seconds."""


def tick_time(clock: float, newest: ChainTime, known_s: float) -> float:
    """Return the time for scheduling ticks, in Unix seconds.

    `newest` is the head block's timestamp, and `known_s` is the time since the node first saw that block (capped at
    `LEAD_S`). Their sum estimates the chain's current time. The function returns the local `clock`, unless that clock
    is behind the estimate or more than `LEAD_S` ahead of `newest`. In those cases it returns the estimate.
    """
    lower_bound = newest + min(max(known_s, 0.0), LEAD_S)
    return clock if lower_bound <= clock <= newest + LEAD_S else lower_bound


@dataclass(slots=True)
class TickClock:
    """A node's tick clock, which tracks when the node first saw the head block."""

    _head_timestamp: ChainTime = ChainTime(0)
    _head_seen_at: float = 0.0

    def now(self, clock: float, newest: ChainTime) -> float:
        """Return the tick time, given the local clock and the head block's timestamp."""
        if newest != self._head_timestamp:
            self._head_timestamp, self._head_seen_at = newest, clock
        return tick_time(clock, newest, clock - self._head_seen_at)

    def now_from_last_head(self, clock: float) -> float:
        """Return the tick time, using the head block timestamp from the last call to `now`."""
        return self.now(clock, self._head_timestamp)
