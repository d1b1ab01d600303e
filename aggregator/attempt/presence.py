"""Tracks which operators take part in a stream, so that its ticks do not wait for absent ones. Performs no I/O."""

from collections.abc import Set
from dataclasses import dataclass, field

from hourglass.workflow.identifiers import Address, Tick


@dataclass(slots=True)
class Presence:
    """The latest tick for which each member sent one kind of response, even a late one.

    It decides only whom the aggregator waits for after a quorum. Every valid response still counts.
    """

    members: Set[Address]
    _latest: dict[Address, Tick] = field(default_factory=dict)
    _ticks: tuple[int, int] = (0, 0)
    """The latest two ticks with any response. The ticks between them may have been shed."""

    def record(self, operator: Address, tick: Tick) -> None:
        """Record a response. Until they have missed a tick, all members are presumed present."""
        if operator in self.members:
            self._latest = self._latest or dict.fromkeys(self.members, tick)
            self._latest[operator] = max(self._latest[operator], tick)
            if tick > self._ticks[1]:
                self._ticks = self._ticks[1], tick

    def absent_at(self, tick: Tick) -> set[Address]:
        """Return the members that have responded neither to this tick nor to the previous one with a response."""
        previous = max(
            (earlier_tick for earlier_tick in self._ticks if earlier_tick < tick), default=tick - 1
        )
        return {operator for operator, latest in self._latest.items() if latest < previous}


@dataclass(frozen=True, slots=True)
class StreamPresence:
    """Observers and signers are tracked separately, because an operator whose source is down can still sign."""

    observers: Presence
    signers: Presence
    needing_full: set[Address] = field(default_factory=set)
    """The operators whose latest observations came from agents that cannot read a short proposal."""
