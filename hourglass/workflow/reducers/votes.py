"""Reducers for stake-weighted governance votes.

Each observation is a vote, and an operator that returns "abstain" participates without a preference. The phase's
threshold sets how much stake must participate. The quorums in this module are shares of that participating stake.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from types import MappingProxyType

from hourglass.errors import DefinitionError
from hourglass.workflow.encoding.value_codecs import fits_int256
from hourglass.workflow.identifiers import BasisPoints, StakeWeight
from hourglass.workflow.reducers.basic import (
    ALL_BPS,
    Reducer,
    Tolerance,
    Weighed,
    builtin_reducer,
    with_stake,
    zero_tolerance,
)

ABSTAIN = "abstain"
HALF_BPS = 5_000
MAX_CHOICES = 128
"""The maximum number of choices in a vote. With more choices, the counts could become too large for the contract to
store in full.
"""


@dataclass(frozen=True, slots=True)
class VoteTally:
    """The stake that voted for each choice, as returned by `tally_votes`.

    Attributes:
        abstaining: The stake that voted "abstain".
    """

    stake: Mapping[str, StakeWeight]
    """The stake per choice, sorted by choice. Choices without stake are omitted."""
    abstaining: StakeWeight

    @property
    def voting(self) -> StakeWeight:
        """The stake that did not abstain."""
        return StakeWeight(sum(self.stake.values()))

    def winner(self, quorum_bps: BasisPoints, majority_bps: BasisPoints) -> str:
        """Determine the winning choice.

        Args:
            quorum_bps: The minimum share of the participating stake that must not abstain, in basis points.
            majority_bps: The share of the non-abstaining stake that the winner must exceed, in basis points.

        Returns:
            The winning choice.

        Raises:
            ValueError: Everyone abstained, the quorum was not met, or no choice has the required majority.
        """
        voting = self.voting
        if voting == 0:
            raise ValueError("everybody abstained")
        taking_part = voting + self.abstaining
        if voting * ALL_BPS < quorum_bps * taking_part:
            raise ValueError(
                f"the vote missed its quorum: {voting} of {taking_part} stake voted, less than {quorum_bps} "
                "basis points"
            )
        for choice, stake in self.stake.items():
            if stake * ALL_BPS > majority_bps * voting:
                return choice
        raise ValueError(f"no choice has more than {majority_bps} basis points of the vote")


def tally_votes(observations: Sequence[Weighed[str]]) -> VoteTally:
    """Sum the stake per choice, for use in a custom voting reducer.

    Args:
        observations: The votes. The value "abstain" counts as an abstention.

    Returns:
        The tally.

    Raises:
        ValueError: No vote has stake.
    """
    stake: dict[str, int] = {}
    for vote in sorted(with_stake(observations), key=lambda observation: observation.value):
        stake[vote.value] = stake.get(vote.value, 0) + vote.weight
    abstaining = stake.pop(ABSTAIN, 0)
    return VoteTally(
        MappingProxyType({choice: StakeWeight(weight) for choice, weight in stake.items()}),
        StakeWeight(abstaining),
    )


def _vote_tolerance(quorum_bps: int, majority_bps: int) -> Tolerance:
    """Return the share of Byzantine stake that a vote withstands.

    This assumes the worst case: so many honest operators abstain that the vote only just reaches its quorum.
    """
    if quorum_bps == 0:
        return zero_tolerance("decide the vote if the honest operators in the proposal abstain")
    return Tolerance(Fraction(quorum_bps, ALL_BPS) * Fraction(majority_bps, ALL_BPS))


@builtin_reducer("weighted_vote", _vote_tolerance(0, HALF_BPS))
def weighted_vote(observations: Sequence[Weighed[str]]) -> str:
    """Return the choice with more than half of the non-abstaining stake, or raise ValueError if there is none.

    Choices are strings and must match exactly. Return "abstain" from the handler to abstain. Byzantine operators with
    less than half of the non-abstaining stake may prevent an outcome. They cannot elect a choice that no honest
    operator voted for.
    """
    return tally_votes(observations).winner(BasisPoints(0), BasisPoints(HALF_BPS))


def weighted_vote_with(*, quorum_bps: int = 0, majority_bps: int = HALF_BPS) -> Reducer[str]:
    """Create a `weighted_vote` reducer with a custom quorum and majority. Both become part of its on-chain name.

    Args:
        quorum_bps: The minimum share of the observing stake that must not abstain, from 0 to 10,000 basis points.
        majority_bps: The share of the non-abstaining stake that the winner must exceed, from 5,000 to 9,999 basis
            points. A lower value would allow two winners.

    Returns:
        A reducer that returns the winning choice, or raises ValueError if there is none.

    Raises:
        DefinitionError: An argument is out of range.

    Example:
        ```python
        two_thirds = weighted_vote_with(quorum_bps=2_000, majority_bps=6_667)
        ```
    """
    _check_range("quorum_bps", quorum_bps, 0, ALL_BPS)
    _check_range("majority_bps", majority_bps, HALF_BPS, ALL_BPS - 1)

    def decide(observations: Sequence[Weighed[str]]) -> str:
        return tally_votes(observations).winner(BasisPoints(quorum_bps), BasisPoints(majority_bps))

    tolerance = _vote_tolerance(quorum_bps, majority_bps)
    return Reducer(f"weighted_vote({quorum_bps},{majority_bps})", decide, tolerance=tolerance)


def vote_counts(*, choices: int) -> Reducer[list[int]]:
    """Create a reducer that returns the stake per choice, for contracts that evaluate a vote themselves.

    A ballot is `[index]` with a zero-based choice, or `[]` to abstain. Any other ballot counts as an abstention, so a
    Byzantine operator cannot invalidate the count.

    Args:
        choices: The number of choices, from 1 to 128. It becomes part of the reducer's on-chain name.

    Returns:
        A reducer that returns `choices + 1` integers: the stake for each choice, then the abstaining stake. It raises
            ValueError if a count does not fit in an int256.

    Raises:
        DefinitionError: `choices` is out of range.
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
        if not all(map(fits_int256, counts)):
            raise ValueError("a choice's total stake is outside the int256 range")
        return counts

    tolerance = zero_tolerance("add its own weight, and no more, to any count")
    return Reducer(f"vote_counts({choices})", count, tolerance=tolerance)


def _check_range(name: str, value: object, minimum: int, maximum: int) -> None:
    if type(value) is not int or not minimum <= value <= maximum:
        raise DefinitionError(f"{name} must be a whole number from {minimum} to {maximum}, not {value!r}.")
