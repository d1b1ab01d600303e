"""Records which operators missed which certified ticks of one stream. Does no I/O.

A certificate does not show who signed: it holds a bare quorum of ECDSA signatures, or the BN254 signatures that arrived
within a tenth of a second. The record therefore also counts late signatures, which the caller verifies.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from hourglass.certificate.certification import AnyTable
from hourglass.extensions.fees.earlier.meter import Period
from hourglass.workflow.identifiers import Address, Round
from messages.types import Attestation

LATE_S = 2.0
"""Seconds after a tick's certificate in which a signature still counts."""
MAX_RECENT_ATTESTATIONS = 32
"""The number of attestations kept for each operator. A restarted node receives several ticks at once."""
TOLERANCE_DIVISOR = 100
"""A period is corrected only if an operator is short by more than 1/100 of its ticks. Honest aggregators can differ
slightly, and a correction costs the payer gas.
"""


@dataclass(slots=True)
class Attendance:
    """The absences that this node has seen. They are kept only in memory, and only until they are settled."""

    table: AnyTable
    _recent: dict[Address, deque[Attestation]] = field(default_factory=dict)
    _open: deque[tuple[float, Decision]] = field(default_factory=deque)
    """The certified ticks that still accept late signatures, each with the time of its certificate."""
    _first: int = 0
    """The tick that the lowest bit of each bitmap stands for."""
    _recorded: int = 0
    """A bitmap of the recorded ticks. A period has thousands of ticks, and a node may serve hundreds of streams."""
    _absent: dict[int, int] = field(default_factory=dict)
    """For each table index, a bitmap of the recorded ticks that it did not sign."""

    def add_attestation(self, message: Attestation) -> None:
        """Keep a table member's unverified attestation."""
        if message.operator in self.table.members:
            self._recent.setdefault(message.operator, deque(maxlen=MAX_RECENT_ATTESTATIONS)).append(message)

    def add_decision(self, decision: Decision, now: float) -> None:
        """Start waiting for the late signatures of a certified tick."""
        self._open.append((now, decision))

    def pop_finished(self, now: float) -> Decision | None:
        """Return the next tick that accepts no more signatures, or None. Pass it to `record`."""
        return self._open.popleft()[1] if self._open and now >= self._open[0][0] + LATE_S else None

    def late_signatures(self, decision: Decision) -> dict[Round, dict[Address, bytes]]:
        """Return, by round, the unverified signatures of the certified value that its certificate lacks."""
        found: dict[Round, dict[Address, bytes]] = {}
        for operator in self._recent.keys() - set(decision.signers):
            for message in self._recent[operator]:
                if message.slot.tick == decision.slot.tick and message.result == decision.result:
                    found.setdefault(message.slot.round, {})[operator] = message.signature
                    break
        return found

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
