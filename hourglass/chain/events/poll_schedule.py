"""Schedules polls for a chain that produces blocks in fixed slots, such as Ethereum. Times are event loop times.

No block can appear between two slots. The first poll in a slot therefore waits until the block is likely to exist. The
length of this wait is learned from earlier blocks, which also corrects for clock skew. The wait gets shorter when the
first poll finds the block, and longer when it does not. Later polls in the same slot use the regular interval.
"""

from collections import deque
from dataclasses import dataclass, field

from hourglass.chain.port import Block

MIN_INTERVAL_S = 1.0
"""If the configured poll interval is below this many seconds, no polls are skipped.

Such a short interval suggests that the user wants low latency, or that the chain mines on demand.
"""
MIN_POLLS_PER_SLOT = 4
MAX_SLOT_S = 15
"""The longest interval between blocks that is treated as a fixed slot time.

Longer regular intervals suggest a chain that mines on demand and receives periodic transactions.
"""
MIN_STREAK = 2
"""The number of equally spaced blocks that must be seen before polls are skipped."""
MAX_STREAK = 64
"""The limit of that number, which doubles whenever a block arrives earlier than predicted."""
EARLIER_S = 0.03
"""Subtracted from the delay before a slot's first poll if that poll found the new block. The step doubles with each
consecutive success.
"""
LATER_S = 0.3
"""Added to that delay if the poll came too early."""
DELAY_SAMPLE_COUNT = 256
PUNCTUAL_S = 2.0
MAX_ADDED_S = 0.2
"""Limits the wait before the first poll for a new block. The wait may exceed the fastest recent block arrival by at
most this many seconds.
"""


@dataclass(slots=True)
class PollSchedule:
    """The poll timing of one watcher."""

    interval_s: float
    _head: Block | None = None
    _slot_s: int = 0
    _streak: int = 0
    _required: int = MIN_STREAK
    _observed_delays: deque[float] = field(default_factory=lambda: deque(maxlen=DELAY_SAMPLE_COUNT))
    """How many seconds after its timestamp each recent block was found by a poll."""
    _delay_s: float | None = None
    """Seconds to wait after a block's expected timestamp before polling for it. None while the regular interval is
    used.
    """
    _earlier_s: float = EARLIER_S
    _has_missed: bool = False

    def record_poll(self, head: Block, polled_at: float, took_s: float = 0.0) -> None:
        """Record the result of a poll that began at `polled_at`."""
        previous = self._head
        if previous is not None and head.hash == previous.hash:
            self._has_missed = True
            return
        self._head = head
        if previous is not None and head.number == previous.number + 1:
            self._record_block_interval(head.timestamp - previous.timestamp)
            delay_s = polled_at - head.timestamp
            if took_s > self.interval_s:
                # A poll that a rate limit held back does not show that the block existed when the poll began.
                delay_s = max(delay_s, min(self._observed_delays, default=delay_s + took_s - self.interval_s))
            self._observed_delays.append(delay_s)
        else:
            # After a reorg, an outage or an endpoint switch, the learned delay may no longer apply.
            self._streak = 0
            self._observed_delays.clear()
        self._delay_s = self._next_delay_s() if self._has_steady_block_time else None
        self._has_missed = False

    def next_poll_time(self, now: float) -> float | None:
        """Return the time of the next poll, or None to poll at the usual interval."""
        if self._head is None or self._delay_s is None:
            return None
        first = self._head.timestamp + self._slot_s + self._delay_s
        return (
            min(first, now + self._slot_s) if first > now + EARLIER_S else self._next_retry_time(first, now)
        )

    def next_block_time(self, now: float) -> float:
        """Return the time before which no new block is expected, which is `now` on an irregular chain."""
        if self._head is None or self._delay_s is None:
            return now
        return min(self._head.timestamp + min(self._observed_delays), now) + self._slot_s

    def _next_retry_time(self, first: float, now: float) -> float:
        return first + (max(0.0, now - first + EARLIER_S) // self.interval_s + 1) * self.interval_s

    def _record_block_interval(self, gap_s: int) -> None:
        is_steady = self._has_steady_block_time
        if gap_s == self._slot_s:
            self._streak += 1
        elif not (is_steady and gap_s > 0 and gap_s % self._slot_s == 0):  # not just empty slots
            if is_steady and gap_s < self._slot_s:
                self._required = min(2 * self._required, MAX_STREAK)
            self._slot_s = gap_s
            self._streak = 1
            self._observed_delays.clear()

    @property
    def _has_steady_block_time(self) -> bool:
        return (
            self._streak >= self._required
            and self.interval_s >= MIN_INTERVAL_S
            and MIN_POLLS_PER_SLOT * self.interval_s <= self._slot_s <= MAX_SLOT_S
        )

    def _next_delay_s(self) -> float:
        earliest = min(self._observed_delays)
        if self._delay_s is None:
            self._earlier_s = EARLIER_S
            return earliest
        if self._has_missed:
            self._earlier_s = EARLIER_S
            delay_s = max(self._delay_s + LATER_S, earliest - self.interval_s)
        else:
            delay_s = self._observed_delays[-1] - self._earlier_s
            # An early poll costs a request and an interval. Among punctual blocks, only a record speeds up the search.
            is_usual = self._observed_delays[-1] > earliest > max(self._observed_delays) - PUNCTUAL_S
            self._earlier_s = EARLIER_S / 2 if is_usual else min(2 * self._earlier_s, self._slot_s / 2)
        # The cap prevents a run of late blocks from delaying polls for the punctual blocks that follow.
        return min(delay_s, earliest + MAX_ADDED_S)
