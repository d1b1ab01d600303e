"""An estimate of how busy the operators are, by which sessions slow their repeated requests. No I/O."""

from collections import Counter, deque
from dataclasses import dataclass, field

from aggregator.admission.control import Admission
from hourglass.workflow.identifiers import Address

QUORUM_LATENCY_WINDOW = 8
"""Number of recent phases that are used to estimate how busy the operators are.

The estimate is the shortest time to quorum among these phases. One slow phase may only mean a lost message. If even the
fastest phase is slow, the operators are overloaded.
"""
MAX_TICK_RETRIES_PER_S = 100
"""The rate to which resends of ticks are slowed when the ticks of many streams are due at once."""
MAX_REQUEST_RETRIES_PER_S = 10
"""Maximum number of unanswered requests that the node repeats per second, across all sessions."""


@dataclass(slots=True)
class OpenTicks:
    """The streams whose current tick has no certificate yet, counted by their workflows' creators."""

    _creators: dict[int, Address] = field(default_factory=dict)
    """The creator for each session ID."""
    _counts: Counter[Address] = field(default_factory=Counter)

    def __len__(self) -> int:
        return len(self._creators)

    def add(self, session: int, creator: Address) -> None:
        """Count the session, unless it is counted already."""
        if session not in self._creators:
            self._creators[session] = creator
            self._counts[creator] += 1

    def discard(self, session: int) -> None:
        """Stop counting the session."""
        if (creator := self._creators.pop(session, None)) is not None:
            self._counts[creator] -= 1
            if not self._counts[creator]:
                del self._counts[creator]

    def count_for(self, creator: Address) -> int:
        """Return the number of open ticks without those of the busiest other creator, whose streams may be stalled."""
        others = (count for other, count in self._counts.items() if other != creator)
        return len(self) - max(others, default=0)


@dataclass(slots=True)
class OperatorLoad:
    """An estimate of how busy the operators are. All sessions share it and adapt their retry intervals."""

    unanswered: set[int] = field(default_factory=set)
    """IDs of the sessions that have sent a request and received no response yet."""
    quorum_latencies_s: deque[float] = field(default_factory=lambda: deque(maxlen=QUORUM_LATENCY_WINDOW))
    """Time from request to quorum in the most recent phases, without any wait for confirmations."""
    open_ticks: OpenTicks = field(default_factory=OpenTicks)
    admission: Admission = field(default_factory=Admission)

    @property
    def min_retry_interval_s(self) -> float:
        """The minimum seconds before a request is repeated, given how busy the operators currently are."""
        quickest_s = min(self.quorum_latencies_s, default=0.0)
        return max(2 * quickest_s, self.min_probe_interval_s)

    @property
    def min_probe_interval_s(self) -> float:
        """The same for a request that the operators have answered without beginning their work."""
        return len(self.unanswered) / MAX_REQUEST_RETRIES_PER_S
