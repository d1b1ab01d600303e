"""What time it is for ticks: a node's own clock, held by the chain's.

Blocks may be further apart than ticks, so ticks can't wait for block timestamps. A clock that is wrong must not open
ticks that are far from due, so the chain bounds it: a new block proves that its time has come.
"""

from dataclasses import dataclass

from hourglass.workflow.identifiers import ChainTime

LEAD_S = 60
"""How far ticks' time may be ahead of the newest block's. After a doubtful restart an operator signs no tick that could
have been due by then."""
TOLERANCE_S = 1
"""How much operators' clocks may differ from the aggregators'."""


def tick_time(clock: float, newest: ChainTime, known_s: float) -> float:
    """Ticks' time, in seconds since 1970: `clock`, unless the chain shows that this is wrong.

    `newest`: the newest block's time. `known_s`: how long the node has known that block. A clock that is behind the two
    together is wrong, as is one more than LEAD_S ahead of the block: then the two together count.
    """
    least = newest + min(max(known_s, 0.0), LEAD_S)
    return clock if least <= clock <= newest + LEAD_S else least


@dataclass(slots=True)
class TickClock:
    """One node's."""

    _newest: ChainTime = ChainTime(0)
    _known_since: float = 0.0

    def now(self, clock: float, newest: ChainTime) -> float:
        """Ticks' time, by the node's own clock and the newest block's time."""
        if newest != self._newest:
            self._newest, self._known_since = newest, clock
        return tick_time(clock, newest, clock - self._known_since)

    def now_without_news(self, clock: float) -> float:
        """The same, by the block that it was told of last."""
        return self.now(clock, self._newest)
