"""Reducers for governance: operators vote, weighted by stake.

Observing is voting: an operator that answers "abstain" takes part without a preference. The phase's threshold decides
how much stake must take part at all; quorums here are shares of that stake.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from types import MappingProxyType

from hourglass.errors import DefinitionError
from hourglass.workflow.identifiers import BasisPoints, StakeWeight
from hourglass.workflow.reducers import (
    ALL_BPS,
    Reducer,
    Tolerance,
    Weighed,
    any_stake_can,
    built_in,
    with_stake,
)
from hourglass.workflow.value_codecs import in_int256

ABSTAIN = "abstain"
HALF_BPS = 5_000
MAX_CHOICES = 128
"""The stake counts of this many choices, and of abstentions, fit well into a stored result."""


@dataclass(frozen=True, slots=True)
class VoteTally:
    """The stake behind each choice, and of abstentions."""

    stake: Mapping[str, StakeWeight]
    """The stake by choice, sorted by the choices' text. Choices without stake are left out."""
    abstaining: StakeWeight

    @property
    def voting(self) -> StakeWeight:
        """The stake that did not abstain."""
        return StakeWeight(sum(self.stake.values()))

    def winner(self, quorum_bps: BasisPoints, majority_bps: BasisPoints) -> str:
        """The choice with strictly more than `majority_bps` of the stake that did not abstain.

        Raises ValueError if there is none, or if less than `quorum_bps` of the stake that took part voted.
        """
        voting = self.voting
        if voting == 0:
            raise ValueError("everybody abstained")
        taking_part = voting + self.abstaining
        if voting * ALL_BPS < quorum_bps * taking_part:
            raise ValueError(f"{voting} of {taking_part} stake voted, less than {quorum_bps} basis points")
        for choice, stake in self.stake.items():
            if stake * ALL_BPS > majority_bps * voting:
                return choice
        raise ValueError(f"no choice has more than {majority_bps} basis points of the vote")


def tally_votes(observations: Sequence[Weighed[str]]) -> VoteTally:
    """Count the votes. Raises ValueError if nobody with stake took part."""
    stake: dict[str, int] = {}
    for vote in sorted(with_stake(observations), key=lambda observation: observation.value):
        stake[vote.value] = stake.get(vote.value, 0) + vote.weight
    abstaining = stake.pop(ABSTAIN, 0)
    return VoteTally(
        MappingProxyType({choice: StakeWeight(one) for choice, one in stake.items()}), StakeWeight(abstaining)
    )


def _vote_tolerance(quorum_bps: int, majority_bps: int) -> Tolerance:
    """In the worst case honest operators abstain, and only the quorum votes."""
    if quorum_bps == 0:
        return any_stake_can("decide the vote if the honest operators in the proposal abstain")
    return Tolerance(Fraction(quorum_bps, ALL_BPS) * Fraction(majority_bps, ALL_BPS))


@built_in("weighted_vote", _vote_tolerance(0, HALF_BPS))
def weighted_vote(observations: Sequence[Weighed[str]]) -> str:
    """The choice with strictly more than half of the stake that did not "abstain"; ValueError if there is none.

    Choices are texts and must match exactly. Holders of less than half of that stake can prevent an outcome, but never
    cause one that nobody else voted for.
    """
    return tally_votes(observations).winner(BasisPoints(0), BasisPoints(HALF_BPS))


def weighted_vote_with(*, quorum_bps: int = 0, majority_bps: int = HALF_BPS) -> Reducer[str]:
    """The rule `weighted_vote` with another majority or a quorum, in basis points; both are part of the rule's name.

    The winner needs strictly more than `majority_bps` (5,000 to 9,999) of the stake that did not abstain, and that must
    be at least `quorum_bps` (0 to 10,000) of the observing stake. Raises DefinitionError outside these ranges: with a
    majority below half two choices could win.
    """
    _check_range("quorum_bps", quorum_bps, 0, ALL_BPS)
    _check_range("majority_bps", majority_bps, HALF_BPS, ALL_BPS - 1)

    def decide(observations: Sequence[Weighed[str]]) -> str:
        return tally_votes(observations).winner(BasisPoints(quorum_bps), BasisPoints(majority_bps))

    tolerance = _vote_tolerance(quorum_bps, majority_bps)
    return Reducer(f"weighted_vote({quorum_bps},{majority_bps})", decide, tolerance=tolerance)


def vote_counts(*, choices: int) -> Reducer[list[int]]:
    """The stake behind each choice, then the abstaining stake, for contracts that evaluate a vote themselves.

    A ballot is `[number of the choice]`, from 0, or `[]` to abstain. Any other ballot counts as abstaining, so that no
    liar can spoil the count. The result has `choices + 1` items that add up to the observing stake. `choices` is part
    of the rule's name. Raises DefinitionError unless it is 1 to 128; the rule raises ValueError for stake outside
    int256.
    """
    _check_range("choices", choices, 1, MAX_CHOICES)

    def count(observations: Sequence[Weighed[list[int]]]) -> list[int]:
        counts = [0] * (choices + 1)
        for ballot in with_stake(observations):
            match ballot.value:
                case [choice] if 0 <= choice < choices:
                    counts[choice] += ballot.weight
                case _:
                    counts[choices] += ballot.weight
        if not all(map(in_int256, counts)):
            raise ValueError("a count is outside int256")
        return counts

    tolerance = any_stake_can("add its own weight, and no more, to any count")
    return Reducer(f"vote_counts({choices})", count, tolerance=tolerance)


def _check_range(what: str, value: object, least: int, most: int) -> None:
    if type(value) is not int or not least <= value <= most:
        raise DefinitionError(f"{what} must be a whole number from {least} to {most}, not {value!r}.")
