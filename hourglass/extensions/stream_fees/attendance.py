"""Records which operators missed which certified ticks of one stream. Does no I/O.

A certificate does not show who signed: it holds a bare quorum of ECDSA signatures, or the BN254 signatures that arrived
within a tenth of a second. The record therefore also counts late signatures, which the caller verifies.
"""

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from hourglass.certificate.certification import AnyTable
from hourglass.chain.fees.streams import Period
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
    _absent: dict[int, int] = field(default_factory=dict)
    """For each recorded tick, a bitmask of the table indices that did not sign it."""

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
        absent = map(self.table.index_of, self.table.members.difference(signers))
        self._absent[tick] = sum(1 << index for index in absent if index is not None)

    def missed(self, first: int, last: int, ticks: int) -> dict[int, int] | None:
        """Return how many of a period's `ticks` each table index missed, or None if this node saw none of them.

        A node that saw only some ticks, as after a restart, assumes that the others were alike.
        """
        seen = Counter(mask for tick, mask in self._absent.items() if first <= tick <= last)
        if not seen:
            return None
        counts = Counter[int]()
        for mask, times in seen.items():
            counts.update({index: times for index in range(mask.bit_length()) if mask >> index & 1})
        scaled = {index: count * ticks // seen.total() for index, count in counts.items()}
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
        self._absent = {known: mask for known, mask in self._absent.items() if known >= tick}
