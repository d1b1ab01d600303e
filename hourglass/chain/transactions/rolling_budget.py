"""A limit on an account's gas costs in any 24 hours."""

from collections import deque
from dataclasses import dataclass, field

DAY_S = 86_400.0
MINUTE_S = 60.0
MAX_NONCES = 1_024
"""Number of recent transactions whose costs are tracked individually, so that a reorg cannot count a cost twice."""


@dataclass(slots=True)
class RollingBudget:
    """A rolling 24-hour limit on gas costs, tracked in memory only. If `limit_wei` is None, there is no limit."""

    limit_wei: int | None = None
    _latest: dict[int, tuple[float, int]] = field(default_factory=dict)
    """The time and cost in wei of each recent nonce. Keyed by nonce, so that a nonce mined again after a reorg counts
    once.
    """
    _earlier: deque[tuple[float, int]] = field(default_factory=deque)
    """The costs of older nonces, aggregated by minute."""
    _total_wei: int = 0

    def spend(self, nonce: int, wei: int, now: float) -> None:
        """Record the cost of a mined nonce."""
        if self.limit_wei is None:
            return
        self._total_wei += wei - self._latest.pop(nonce, (now, 0))[1]
        self._latest[nonce] = now, wei
        if len(self._latest) > MAX_NONCES:
            at, cost = self._latest.pop(next(iter(self._latest)))
            if self._earlier and at < self._earlier[-1][0] + MINUTE_S:
                at = self._earlier[-1][0]
                cost = cost + self._earlier.pop()[1]
            self._earlier.append((at, cost))

    def can_afford(self, wei: int, reserved_wei: int, now: float, percent: int = 100) -> bool:
        """Return True if `wei` plus the spent and reserved amounts stays within `percent` of the limit."""
        if self.limit_wei is None:
            return True
        return self.used_wei(now) + reserved_wei + wei <= self.limit_wei * percent // 100

    def used_wei(self, now: float) -> int:
        """Return the wei spent in the last 24 hours. Always 0 if there is no limit."""
        while self._earlier and self._earlier[0][0] <= now - DAY_S - MINUTE_S:
            self._total_wei -= self._earlier.popleft()[1]
        while self._latest and (oldest := next(iter(self._latest.items())))[1][0] <= now - DAY_S:
            self._total_wei -= self._latest.pop(oldest[0])[1]
        return self._total_wei
