"""Computes a slot's current round, and the rounds in which this aggregator proposes. Pure."""

from collections.abc import Callable
from dataclasses import dataclass

from aggregator.attempt.terms import AttemptTerms
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.aggregator_order import proposer, round_at
from hourglass.workflow.identifiers import ChainTime, Round


@dataclass(frozen=True, slots=True)
class Rounds:
    """When the rounds of a slot began, and how long what they belong to lasts."""

    began: ChainTime
    length_s: int

    def at(self, waited_s: float, clock: float) -> Round:
        """The round that it is now; `waited_s`: since this node opened the slot; `clock`: what `began` was told by."""
        return round_at(max(waited_s, clock - self.began), self.length_s)


@dataclass(slots=True)
class OwnRounds:
    """Each round is ours once at the most."""

    terms: AttemptTerms
    slot: ObservationSlot
    _next: Round | None = None
    """The first round that has not been looked at; None before the first look."""

    def claim(self, current: Round, is_used: Callable[[Round], bool]) -> Round | None:
        """The latest round that is ours, unused, and new since the last look.

        The chain's clock moves by whole blocks: where each is several rounds long, the current round alone might
        never be ours.
        """
        terms, first = self.terms, self._next
        if first is None:
            # An aggregator that began late has missed its rounds: before a restart it may have proposed in them.
            first = Round(0) if terms.delay_s else current
        if not terms.aggregators or first > current:
            return None
        self._next = Round(current + 1)
        for number in range(current, max(first, current - len(terms.aggregators) + 1) - 1, -1):
            slot = self.slot.in_round(Round(number))
            turn = proposer(terms.aggregators, slot.execution_id, slot.phase_index, slot.round, slot.tick)
            if turn == terms.me and is_used(Round(number)):
                # Until those who signed in it turn out to be liars.
                self._next = Round(number)
                return None
            if turn == terms.me:
                return Round(number)
        return None
