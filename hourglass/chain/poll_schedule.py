"""Decides when to poll a chain that makes blocks in fixed slots, as Ethereum does. Pure; times are the event loop's.

No block can appear between two slots, so the first poll of a slot waits until its block is likely. The delay from a
block's timestamp to its appearance is learned, which also absorbs any difference between the clocks: it shrinks, ever
faster, while first polls find their block, and grows when one does not. Further polls follow at the usual interval.
"""

from collections import deque
from dataclasses import dataclass, field

from hourglass.chain.port import Block

MIN_INTERVAL_S = 1.0
"""A shorter poll interval is a choice of latency over requests, and usual on chains that mine on demand."""
MIN_POLLS_PER_SLOT = 4
MAX_SLOT_S = 15
"""Longer gaps are not slots, but a chain that mines on demand and is used at regular times."""
MIN_STREAK, MAX_STREAK = 2, 64
"""Equal gaps between blocks before polls are skipped. Doubles whenever a block comes before its slot."""
EARLIER_S, LATER_S = 0.03, 0.3
"""Corrections after a hit, doubled for each further one in a row, and after a miss."""
SIGHTINGS = 256
MAX_ADDED_S = 0.2
"""A first poll is at most this much later in its slot than the earliest of the last SIGHTINGS blocks was found."""


@dataclass(slots=True)
class PollSchedule:
    """The polls of one follower."""

    interval_s: float
    _head: Block | None = None
    _slot_s: int = 0
    _streak: int = 0
    _required: int = MIN_STREAK
    _sightings: deque[float] = field(default_factory=lambda: deque(maxlen=SIGHTINGS))
    """For recent blocks, the time of the poll that found each, minus its timestamp."""
    _delay_s: float | None = None
    """From a slot's timestamp to its first poll; None while no polls are skipped."""
    _earlier_s: float = EARLIER_S
    _has_missed: bool = False

    def observe(self, head: Block, polled_at: float) -> None:
        """Record the result of a poll that was sent at `polled_at`."""
        previous = self._head
        if previous is not None and head.hash == previous.hash:
            self._has_missed = True
            return
        self._head = head
        if previous is not None and head.number == previous.number + 1:
            self._count_gap(head.timestamp - previous.timestamp)
            self._sightings.append(polled_at - head.timestamp)
        else:
            # A reorg, an outage or another endpoint: the learned delay may no longer hold.
            self._streak = 0
            self._sightings.clear()
        self._delay_s = self._next_delay_s() if self._is_steady else None
        self._has_missed = False

    def next_poll(self, now: float) -> float | None:
        """Return the time of the next poll, or None to poll at the usual interval."""
        if self._head is None or self._delay_s is None:
            return None
        first = self._head.timestamp + self._slot_s + self._delay_s
        return min(first, now + self._slot_s) if first > now + EARLIER_S else self._retry_after(first, now)

    def _retry_after(self, first: float, now: float) -> float:
        return first + (max(0.0, now - first + EARLIER_S) // self.interval_s + 1) * self.interval_s

    def _count_gap(self, gap_s: int) -> None:
        is_steady = self._is_steady
        if gap_s == self._slot_s:
            self._streak += 1
        elif not (is_steady and gap_s > 0 and gap_s % self._slot_s == 0):  # not just empty slots
            if is_steady and gap_s < self._slot_s:
                self._required = min(2 * self._required, MAX_STREAK)
            self._slot_s, self._streak = gap_s, 1
            self._sightings.clear()

    @property
    def _is_steady(self) -> bool:
        return (
            self._streak >= self._required
            and self.interval_s >= MIN_INTERVAL_S
            and MIN_POLLS_PER_SLOT * self.interval_s <= self._slot_s <= MAX_SLOT_S
        )

    def _next_delay_s(self) -> float:
        earliest = min(self._sightings)
        if self._delay_s is None:
            self._earlier_s = EARLIER_S
            return earliest
        if self._has_missed:
            self._earlier_s = EARLIER_S
            delay_s = max(self._delay_s + LATER_S, earliest - self.interval_s)
        else:
            delay_s = self._sightings[-1] - self._earlier_s
            self._earlier_s = min(2 * self._earlier_s, self._slot_s / 2)
        # The cap keeps a spell of late blocks from delaying the punctual ones after it.
        return min(delay_s, earliest + MAX_ADDED_S)
