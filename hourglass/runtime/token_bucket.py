"""A token bucket for rate limits."""

import time
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(slots=True)
class TokenBucket:
    """A token bucket rate limiter whose balance may go negative, because a cost is often known only after the work."""

    rate: float
    capacity: float
    clock: Callable[[], float] = time.monotonic
    _full_at: float = 0.0

    def spend(self, tokens: float) -> None:
        """Take tokens, even if there are too few."""
        self._full_at = max(self._full_at, self.clock()) + tokens / self.rate

    def refund(self, tokens: float) -> None:
        """Return tokens that were spent in advance."""
        self._full_at -= tokens / self.rate

    @property
    def debt_s(self) -> float:
        """The time until the balance is no longer negative."""
        return self.time_until(0.0)

    def time_until(self, fraction: float) -> float:
        """Return the time until the bucket holds this fraction of its capacity."""
        return max(0.0, self._full_at - self.clock() - (1 - fraction) * self.capacity / self.rate)
