"""A congestion window: the number of ticks and phases that may be open at once. Performs no I/O.

The signal is queueing delay: the round trip to the operators, without the time in the author's code and without the
usual delay of the network. Only the smallest delay of a period counts. A burst or one slow workflow leaves some work
fast, whereas a standing queue delays everything.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field
from math import inf

TARGET_S = 0.3
"""The queueing delay that keeps the nodes busy. A tick passes each queue twice, and should fit in one second."""
SEVERE_S = 2 * TARGET_S
"""The queueing delay that begins an overload at once. A shorter one must last two periods: it may be a burst."""
MIN_LIMIT = 4
INITIAL_LIMIT = 16
"""The limit on new work before any queue is seen. Work cannot be withdrawn once operators have its request."""
MIN_FACTOR = 0.25
"""The least factor by which one period multiplies the limit."""
MAX_FACTOR = 2.0
"""The greatest factor by which one period multiplies the limit."""
CALM_S = 10.0
"""Seconds without a queue or waiting work after which an overload is over."""
USUAL_DELAY_STEP_S = TARGET_S / 4
"""The most that one sample adds to the usual delay, because the rest of an earlier queue may have delayed it."""


@dataclass(slots=True)
class Window:
    """The limit of one node or one creator. Times are event loop time."""

    usual_s: dict[Hashable, float] = field(default_factory=dict)
    limit: float = INITIAL_LIMIT
    is_congested: bool = False
    """True from the first standing queue until `CALM_S` after the last."""
    _queued_s: float = inf
    """The smallest queueing delay of the current period, or infinity without a sample."""
    _samples: int = 0
    _untimed: int = 0
    _used: int = 0
    """The most places that were open when the work of the period's samples began."""
    _was_slow: bool = False
    _congested_at: float = -inf

    def record_delay(self, path: Hashable, delay_s: float, max_usual_s: float, others: int) -> None:
        """Record one round trip. `others` is the number of places that were open when its work began.

        The usual delay of a path is its smallest. It rises only through work that has had no queue of ours before it.
        """
        usual_s = self.usual_s.get(path, max_usual_s)
        if others < MIN_LIMIT or self.limit <= MIN_LIMIT:
            usual_s += USUAL_DELAY_STEP_S
        self.usual_s[path] = min(usual_s, delay_s, max_usual_s)
        self._queued_s = min(self._queued_s, self.excess_s(path, delay_s))
        self._samples += 1
        self._used = max(self._used, others + 1)

    def record_untimed(self) -> None:
        """Record an answer whose delay says nothing about a queue. It lets the limit grow if nothing else is known."""
        self._untimed += 1

    def excess_s(self, path: Hashable, delay_s: float) -> float:
        """Return the part of a delay that exceeds the path's usual delay."""
        return max(0.0, delay_s - self.usual_s.get(path, 0.0))

    def queued_s(self, overdue_s: float) -> float | None:
        """Return the period's queueing delay, or None if it is unknown.

        `overdue_s` is the longest wait for an answer that has not arrived. In a long queue, it is the only evidence.
        """
        if self._samples:
            return self._queued_s
        if overdue_s > TARGET_S:
            return overdue_s
        return 0.0 if self._untimed else None

    def adapt(self, queued_s: float | None, running: int, waiting: int, now: float) -> None:
        """End a period, and move the limit toward the size that gives `TARGET_S`."""
        samples = self._samples or self._untimed
        used = max(running, self._used)
        self._clear_samples()
        if waiting and self.is_congested:
            self._congested_at = now
        if queued_s is None:
            return
        # The square root damps the change, because a delay reflects the limit of an earlier period.
        factor = min(max((TARGET_S / queued_s) ** 0.5, MIN_FACTOR), MAX_FACTOR) if queued_s else MAX_FACTOR
        is_slow = factor < 1
        if not is_slow:
            # In an overload, growth follows the answers, so that the limit at most doubles within one round trip.
            answered = min(self.limit, samples) if self.is_congested else self.limit
            grown = self.limit + (factor - 1) * answered
            # Fast answers say nothing about a size that is not in use.
            self.limit = max(self.limit, min(grown, MAX_FACTOR * used))
        elif running >= MIN_LIMIT and (self.is_congested or self._was_slow or queued_s > SEVERE_S):
            size = min(self.limit, running) if self.is_congested else running
            self.limit = max(MIN_LIMIT, size * factor)
            self.is_congested = True
            self._congested_at = now
        self._was_slow = is_slow

    def relax(self, now: float) -> None:
        """End an overload that has passed."""
        if self.is_congested and now > self._congested_at + CALM_S:
            self.is_congested = False
            self.reset()

    def reset(self) -> None:
        """Forget the size that earlier work has needed."""
        self.limit = INITIAL_LIMIT
        self._was_slow = False
        self._clear_samples()

    def _clear_samples(self) -> None:
        self._queued_s = inf
        self._samples = 0
        self._untimed = 0
        self._used = 0
