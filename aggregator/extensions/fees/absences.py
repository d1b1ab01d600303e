"""Sums up which part of a pool's fees each operator has missed. Does no I/O.

A node sees the signers of every tick while it runs, but only of those phases that it leads. For all other work, the
chain shows who was in the result's certificate. That proves presence, but never absence, because a certificate's
sender chooses whom it leaves out.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from fractions import Fraction

from hourglass.chain.fees.pools import Absence

BPS = 10_000
TOLERANCE_BPS = 100
"""Absences and overstatements up to this size are ignored. Each report needs two more transactions or storage slots."""


@dataclass(slots=True)
class Evidence:
    """A node's record of one kind of work. Amounts are fees in wei, by table index."""

    missed: dict[int, int] = field(default_factory=dict)
    """The work from which the node saw that the operator was absent."""
    present: dict[int, int] = field(default_factory=dict)
    """The work at which the node saw the operator, without the chain showing that."""
    unseen: dict[int, int] = field(default_factory=dict)
    """The work that the node did not see, and whose certificate lacks the operator."""
    all_seen: int = 0
    """All work that the node saw."""
    all_unseen: int = 0

    def surely_missed(self, index: int, least_sample: Fraction) -> int:
        """Return what the node saw, plus the unseen work if a large enough sample never found the operator."""
        missed, present, unseen = self._of(index)
        is_gone = missed > 0 and not present and missed >= least_sample * (missed + unseen)
        return self.probably_missed(index, self) if is_gone else missed

    def probably_missed(self, index: int, fallback: Evidence) -> int:
        """Return what the node saw, assuming that unseen work was alike.

        `fallback` is the sample if the node saw none of this kind of work. Without any sample, all unseen work counts.
        """
        missed, present, unseen = self._of(index)
        if missed + present:
            unseen = unseen * missed // (missed + present)
        if (sample := self if self.all_seen else fallback).all_seen:
            unseen = min(unseen, self.all_unseen * sample.missed.get(index, 0) // sample.all_seen)
        return missed + unseen

    def add_work(self, seen: int, unseen: int) -> None:
        """Add to the totals. The amounts are negative after a recount has lowered a charge."""
        self.all_seen = max(self.all_seen + seen, 0)
        self.all_unseen = max(self.all_unseen + unseen, 0)

    def merge(self, other: Evidence) -> None:
        """Add the amounts of `other`."""
        self.add_work(other.all_seen, other.all_unseen)
        for own, added in (
            (self.missed, other.missed),
            (self.present, other.present),
            (self.unseen, other.unseen),
        ):
            for index, amount in added.items():
                _add(own, (index,), amount)

    def _of(self, index: int) -> tuple[int, int, int]:
        return self.missed.get(index, 0), self.present.get(index, 0), self.unseen.get(index, 0)


@dataclass(slots=True)
class PayoutTally:
    """The attendance behind one payout of one table."""

    fees: int = 0
    phases: Evidence = field(default_factory=Evidence)
    ticks: Evidence = field(default_factory=Evidence)

    def add_phase(self, fees: int, uncertified: Collection[int], absent: Collection[int] | None) -> None:
        """Count an ordinary phase. `absent` is None if this node did not collect its signatures."""
        self.fees += fees
        if absent is None:
            self.phases.add_work(0, fees)
            _add(self.phases.unseen, uncertified, fees)
            return
        self.phases.add_work(fees, 0)
        _add(self.phases.missed, set(uncertified).intersection(absent), fees)
        _add(self.phases.present, set(uncertified).difference(absent), fees)

    def add_ticks(
        self, fees: int, uncertified: Collection[int], ticks: int, seen: int, missed: Mapping[int, int]
    ) -> None:
        """Count a stream's fees, which are negative after a recount has lowered them.

        Args:
            fees: The wei that went into the pool.
            uncertified: The operators whom the certificate of the stream's result lacks.
            ticks: The stream's certified ticks.
            seen: The ticks whose signers this node has recorded.
            missed: How many of the recorded ticks each operator missed. Operators that missed none may be left out.
        """
        self.fees = max(self.fees + fees, 0)
        ticks = max(ticks, seen, 1)
        self.ticks.add_work(fees * seen // ticks, fees * (ticks - seen) // ticks)
        for index in {*missed, *uncertified}:
            _add(self.ticks.missed, (index,), fees * missed.get(index, 0) // ticks)
            _add(self.ticks.present, (index,), fees * (seen - missed.get(index, 0)) // ticks)
        _add(self.ticks.unseen, uncertified, fees * (ticks - seen) // ticks)

    def merge(self, other: PayoutTally) -> None:
        """Add the amounts of `other`."""
        self.fees += other.fees
        self.phases.merge(other.phases)
        self.ticks.merge(other.ticks)

    @property
    def has_sample(self) -> bool:
        """False if some operators are in doubt, and this node has seen none of the work."""
        kinds = self.phases, self.ticks
        return any(kind.missed or kind.present for kind in kinds) or not any(kind.unseen for kind in kinds)

    def report(self, least_fees: int, aggregators: int, is_ecdsa: bool) -> dict[int, int]:
        """Return the absences to report with a payout, in basis points by table index. Doubt favours the operator.

        `least_fees` is a lower bound on the pool's fees, in case this node has missed some of their events.
        """
        fees = max(self.fees, least_fees, 1)
        # A BN254 certificate has nearly everybody who signed. An ECDSA certificate has a bare quorum, so a node needs
        # half of its usual share of phases before it judges the others.
        phase_sample = Fraction(1, 2 * max(aggregators, 1)) if is_ecdsa else Fraction(0)
        absences = {}
        for index in {*self.phases.missed, *self.ticks.missed}:
            missed = self.phases.surely_missed(index, phase_sample) + self.ticks.surely_missed(
                index, Fraction(1, 2)
            )
            if (bps := _to_bps(missed, fees)) > TOLERANCE_BPS:
                absences[index] = bps
        return absences

    def correction(self, absences: Iterable[Absence]) -> dict[int, int] | None:
        """Return this node's estimates if another aggregator's `absences` overstate one, and otherwise None."""
        if not self.fees:
            return None
        own = {}
        is_overstated = False
        for absence in absences:
            index = absence.operator_index
            missed = self.phases.probably_missed(index, self.ticks)
            own[index] = _to_bps(missed + self.ticks.probably_missed(index, self.phases), self.fees)
            is_overstated |= absence.missed_bps > own[index] + TOLERANCE_BPS
        return own if is_overstated else None


def _to_bps(missed: int, fees: int) -> int:
    """Round to the nearest basis point, so that the rounding of many small amounts leaves an absentee nothing."""
    return min((2 * BPS * missed + fees) // (2 * fees), BPS)


def _add(amounts: dict[int, int], indices: Iterable[int], amount: int) -> None:
    for index in indices:
        if (total := amounts.get(index, 0) + amount) > 0:
            amounts[index] = total
        else:
            amounts.pop(index, None)
