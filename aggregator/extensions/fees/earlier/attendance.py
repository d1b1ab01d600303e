"""Records which operators missed which certified ticks of one metered stream. Does no I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from aggregator.extensions.fees.late_signatures import RecentSignatures
from hourglass.extensions.fees.earlier.meter import Period
from hourglass.workflow.identifiers import Address

TOLERANCE_DIVISOR = 100
"""A period is corrected only if an operator is short by more than 1/100 of its ticks. Honest aggregators can differ
slightly, and a correction costs the payer gas.
"""


@dataclass(slots=True)
class Attendance(RecentSignatures):
    """The absences that this node has seen. They are kept only in memory, and only until they are settled."""

    _first: int = 0
    """The tick that the lowest bit of each bitmap stands for."""
    _recorded: int = 0
    """A bitmap of the recorded ticks. A period has thousands of ticks, and a node may serve hundreds of streams."""
    _absent: dict[int, int] = field(default_factory=dict)
    """For each table index, a bitmap of the recorded ticks that it did not sign."""

    def record(self, tick: int, signers: Iterable[Address]) -> None:
        """Record a certified tick and all operators with a valid signature."""
        if tick < self._first:
            return
        bit = 1 << (tick - self._first)
        if self._recorded & bit:
            self._absent = {index: ticks & ~bit for index, ticks in self._absent.items()}
        self._recorded |= bit
        for index in map(self.table.index_of, self.table.members.difference(signers)):
            if index is not None:
                self._absent[index] = self._absent.get(index, 0) | bit

    def missed(self, first: int, last: int, ticks: int) -> dict[int, int] | None:
        """Return how many of a period's `ticks` each table index missed, or None if this node saw none of them.

        A node that saw only some ticks, as after a restart, assumes that the others were alike.
        """
        low, high = max(first - self._first, 0), min(last + 1 - self._first, self._recorded.bit_length())
        period = (1 << high) - (1 << low) if low < high else 0
        seen = (self._recorded & period).bit_count()
        if not seen:
            return None
        scaled = {
            index: (absent & period).bit_count() * ticks // seen for index, absent in self._absent.items()
        }
        return {index: count for index, count in scaled.items() if count}

    def correction(self, period: Period) -> Mapping[int, int] | None:
        """Return this node's counts if a settled period overstates an absence, and otherwise None."""
        own = self.missed(period.first_tick, period.last_tick, period.ticks)
        if own is None:
            return None
        excess = max((ticks - own.get(index, 0) for index, ticks in period.absences), default=0)
        return own if excess > period.ticks // TOLERANCE_DIVISOR else None

    def forget_before(self, tick: int) -> None:
        """Drop the record of earlier ticks."""
        dropped = max(tick - self._first, 0)
        self._first, self._recorded = self._first + dropped, self._recorded >> dropped
        self._absent = {index: ticks >> dropped for index, ticks in self._absent.items() if ticks >> dropped}
