"""Records the faults during which no service could act, and gives a service time to recover. This does no I/O."""

from dataclasses import dataclass, field
from math import inf

from aggregator.extensions.delivery.jobs.retry_policy import BASE_POLICY
from aggregator.work.retry_policies import LONGEST_BACKOFF_S
from hourglass.testing.life.units import MINUTE

RECOVERY_S = 15 * MINUTE
"""The time that a service gets after any obstacle, for an attempt that must first time out."""
MAX_BACKOFF_S = max(LONGEST_BACKOFF_S, BASE_POLICY.max_backoff_s)
"""The longest backoff of the aggregator's retry policies.

Nodes double their waits, so a service also gets as long as the obstacle has lasted, up to this limit.
"""


@dataclass(slots=True)
class Obstacle:
    """A time in which the service could not act."""

    start: float
    end: float = inf

    @property
    def recovered_at(self) -> float:
        """The time by which the service must work again."""
        return self.end + RECOVERY_S + min(self.end - self.start, MAX_BACKOFF_S)


@dataclass(slots=True)
class Obstacles:
    """The obstacles of the current story."""

    past_and_present: list[Obstacle] = field(default_factory=list)

    @property
    def is_blocked(self) -> bool:
        """True during an obstacle."""
        return any(obstacle.end == inf for obstacle in self.past_and_present)

    @property
    def longest_s(self) -> float:
        """The length of the longest obstacle, or 0 if there was none."""
        return max((obstacle.end - obstacle.start for obstacle in self.past_and_present), default=0)

    def find_deadline(self, start: float, within_s: float) -> float:
        """Return the end of a time limit. It restarts once the service has had time to recover from an obstacle."""
        return max([start, *(obstacle.recovered_at for obstacle in self.past_and_present)]) + within_s
