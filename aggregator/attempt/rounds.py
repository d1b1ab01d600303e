"""Computes a slot's current round, and the rounds in which this aggregator proposes. Performs no I/O."""

from collections.abc import Callable
from dataclasses import dataclass

from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.execution.aggregator_order import round_at, round_leader
from hourglass.workflow.identifiers import ChainTime, Round


@dataclass(frozen=True, slots=True)
class RoundSchedule:
    """The round schedule of a slot: its start time, and the duration of its phase attempt or tick."""

    began: ChainTime
    length_s: int

    def round_at(self, waited_s: float, clock: float) -> Round:
        """Return the current round, based on the time that has elapsed in the slot.

        The elapsed time is `waited_s` or `clock - began`, whichever is larger. `waited_s` is the time since this node
        opened the slot. `clock` is the current time, read from the same clock as `began`.
        """
        return round_at(max(waited_s, clock - self.began), self.length_s)


@dataclass(slots=True)
class LeaderRounds:
    """Tracks the rounds that this aggregator leads, so that it proposes at most once in each."""

    terms: AttemptContext
    slot: ObservationSlot
    _next: Round | None = None
    """The first round that `claim_leader_round` has not examined yet, or None before the first call."""

    @property
    def is_tick_backup(self) -> bool:
        """True if the slot is a tick whose first round another aggregator leads."""
        terms = self.terms
        slot = self.slot
        return bool(slot.tick and terms.aggregators) and terms.me != round_leader(
            terms.aggregators, slot.execution_id, slot.phase_index, Round(0), slot.tick
        )

    def begin_at(self, current: Round) -> None:
        """Record the round in which this node first saw the slot. Later calls have no effect."""
        if self._next is None:
            self._next = current

    def has_unexamined_round(self, current: Round) -> bool:
        """Return True if a round has begun since the last call of `claim_leader_round`."""
        return self._next is None or self._next <= current

    def claim_leader_round(self, current: Round, is_used: Callable[[Round], bool]) -> Round | None:
        """Return the round in which this node should propose, or None if there is none.

        The method examines the rounds that began since the last call, and picks the latest one that this node leads. If
        that round has already had a proposal, the result is None.

        The returned round may already have ended. When blocks are longer than rounds, one new block skips several
        rounds. If ended rounds were ignored, this node might never get to propose.
        """
        terms = self.terms
        first = self._next
        if first is None:
            # A node that first saw the slot late skips past rounds: it may have proposed in them before a restart.
            first = Round(0) if terms.delay_s else current
        if not terms.aggregators or first > current:
            return None
        self._next = Round(current + 1)
        for number in range(current, max(first, current - len(terms.aggregators) + 1) - 1, -1):
            slot = self.slot.in_round(Round(number))
            leader = round_leader(
                terms.aggregators, slot.execution_id, slot.phase_index, slot.round, slot.tick
            )
            if leader == terms.me and is_used(Round(number)):
                # Check this round again later, in case its signatures turn out to be invalid.
                self._next = Round(number)
                return None
            if leader == terms.me:
                return Round(number)
        return None
