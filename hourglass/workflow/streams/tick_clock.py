"""The clock that decides when ticks are due. It is the node's wall clock, checked against block timestamps.

Ticks can be more frequent than blocks, so block timestamps alone are too coarse. However, a wrong wall clock could
start ticks far too early. The clock may therefore run only a limited time ahead of the latest block.
"""

from dataclasses import dataclass

from hourglass.workflow.identifiers import ChainTime

LEAD_S = 60
"""The number of seconds by which the tick clock may run ahead of the latest block's timestamp.

Before a restart, an operator may therefore have signed ticks this far ahead. If its journal may be outdated, the
operator skips those ticks.
"""
TOLERANCE_S = 1
"""The tolerated clock skew between operators and aggregators, in seconds."""


def tick_time(clock: float, newest: ChainTime, known_s: float) -> float:
    """Return the time for scheduling ticks, in Unix seconds.

    The result is normally the local time, `clock`. An estimate of the chain's time is returned instead in two cases:
    `clock` is behind the estimate, or `clock` is more than `LEAD_S` ahead of `newest`.

    `newest` is the latest block's timestamp. `known_s` is the time since the node first saw that block, capped at
    `LEAD_S`. The estimate is the sum of the two.
    """
    lower_bound = newest + min(max(known_s, 0.0), LEAD_S)
    return clock if lower_bound <= clock <= newest + LEAD_S else lower_bound


@dataclass(slots=True)
class TickClock:
    """A node's tick clock, which tracks when the node first saw the head block."""

    _head_timestamp: ChainTime = ChainTime(0)
    _head_seen_at: float = 0.0

    @property
    def head_timestamp(self) -> ChainTime:
        """The head block's timestamp from the last call to `now`."""
        return self._head_timestamp

    def now(self, clock: float, newest: ChainTime) -> float:
        """Return the tick time, given the local clock and the head block's timestamp."""
        if newest != self._head_timestamp:
            self._head_timestamp = newest
            self._head_seen_at = clock
        return tick_time(clock, newest, clock - self._head_seen_at)

    def now_from_last_head(self, clock: float) -> float:
        """Return the tick time, using the head block timestamp from the last call to `now`."""
        return self.now(clock, self._head_timestamp)
