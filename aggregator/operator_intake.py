"""Measures each operator's message volume, and throttles operators that flood the aggregator."""

import re
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from statistics import median_low

PERIOD_S = 10.0
BACKLOG_THRESHOLD = 500
"""The number of unprocessed responses above which the node starts to ignore operators that send too much."""
FREE_BYTES = 1024 * 1024
"""The number of bytes that every operator may send in one measurement period without being throttled."""
MEDIAN_MULTIPLIER = 10
"""Multiplier for the median operator's traffic. An operator may send the product in addition to `FREE_BYTES`.

The margin is needed because some operators serve more operator sets than others.
"""
MESSAGE_OVERHEAD_BYTES = 4_096
"""Bytes added to each message's size when traffic is counted, to reflect the fixed cost of processing a message."""
INITIAL_BAN_S = 60.0
"""Seconds for which a flooding operator is ignored the first time.

The time grows with each further flood, because every flood briefly delays the other operators' responses.
"""
BAN_BACKOFF_FACTOR = 4
MAX_BAN_S = 960.0
MAX_TRACKED_OPERATORS = 4_096
"""Maximum operators counted individually. On an unauthenticated bus, anyone can invent addresses."""
OTHERS = "others"
ADDRESS = re.compile(r"[0-9a-f]{40}")


@dataclass(slots=True)
class OperatorTraffic:
    """Cumulative traffic counters for one operator."""

    messages: int = 0
    bytes: int = 0
    ignored: int = 0
    """The number of times that the operator was temporarily ignored."""


@dataclass(slots=True)
class OperatorIntake:
    """Counts the traffic of each operator.

    The operator is identified by the address in a message's subject. A bus with access control authenticates that
    address.
    """

    traffic: dict[str, OperatorTraffic] = field(default_factory=dict)
    """The traffic counters, by hexadecimal operator address.

    Invalid addresses share the key `OTHERS`. So do new addresses once `MAX_TRACKED_OPERATORS` is reached.
    """
    _period_bytes: Counter[str] = field(default_factory=Counter)
    """The bytes charged to each operator in the current period."""
    _period_ends_at: float = 0.0
    _ignored_until: dict[str, float] = field(default_factory=dict)

    def count_message(self, subject: str, size: int, now: float) -> None:
        """Count a received message against the operator in its subject."""
        if now >= self._period_ends_at:
            self._period_ends_at = now + PERIOD_S
            self._period_bytes.clear()
        name = subject.rpartition(".")[2]
        if name not in self.traffic and (
            len(self.traffic) >= MAX_TRACKED_OPERATORS or not ADDRESS.fullmatch(name)
        ):
            name = OTHERS
        sent = self.traffic.get(name) or self.traffic.setdefault(name, OperatorTraffic())
        sent.messages += 1
        sent.bytes += size
        self._period_bytes[name] += size + MESSAGE_OVERHEAD_BYTES

    def is_uncongested(self, waiting: int, now: float) -> bool:
        """Return True if the backlog is small and no operator is being ignored."""
        return waiting <= BACKLOG_THRESHOLD and all(until <= now for until in self._ignored_until.values())

    def throttled_operators(self, members: Collection[str], waiting: int, now: float) -> frozenset[str]:
        """Return the operators to ignore now, given all known `members` and the backlog size `waiting`."""
        if waiting > BACKLOG_THRESHOLD and len(members) > 1:
            limit = FREE_BYTES + MEDIAN_MULTIPLIER * median_low(
                self._period_bytes[member] for member in members
            )
            for name, taken in self._period_bytes.items():
                if taken > limit and now >= self._ignored_until.get(name, 0.0):
                    sent = self.traffic[name]
                    length_s = min(INITIAL_BAN_S * BAN_BACKOFF_FACTOR**sent.ignored, MAX_BAN_S)
                    self._ignored_until[name] = now + length_s
                    sent.ignored += 1
        return frozenset(name for name, until in self._ignored_until.items() if now < until)
