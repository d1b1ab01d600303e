"""Exponential backoff: the delay after consecutive failures doubles until it reaches a limit.

This module only computes delays. A loop that does nothing but repeat one call uses `tenacity` instead.
"""

from dataclasses import dataclass

MAX_DOUBLINGS = 64
"""Keeps the power of two within a float's range, however long an outage lasts."""


def backoff_s(failures: int, first_s: float, longest_s: float) -> float:
    """Return the delay after this many consecutive failures. No failure counts like one.

    With a `first_s` of 2 and a `longest_s` of 30, the delays are 2, 4, 8, 16, 30, 30 and so on.
    """
    doublings = min(max(failures - 1, 0), MAX_DOUBLINGS)
    return float(min(first_s * 2**doublings, longest_s))


@dataclass(slots=True)
class Backoff:
    """Counts the consecutive failures of one operation, and returns the delay after each."""

    first_s: float
    longest_s: float
    failures: int = 0

    def next_delay_s(self) -> float:
        """Count a failure, and return the time to wait before the next attempt."""
        self.failures += 1
        return backoff_s(self.failures, self.first_s, self.longest_s)

    def reset(self) -> None:
        """Forget the failures, so that the next delay is `first_s`."""
        self.failures = 0
