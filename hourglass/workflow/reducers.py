"""Reducers turn operators' observations into one agreed value. `merkle` and `votes` have more.

All are exact, with integers. Observations without stake never count, not even in counts of operators: without
stake, one person could pose as any number of operators. If no observation has stake, each raises ValueError.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from functools import reduce
from typing import Any, Generic, TypeVar

from hourglass.errors import DefinitionError
from hourglass.workflow.identifiers import BasisPoints, StakeWeight
from hourglass.workflow.value_codecs import encoded, in_int256

T = TypeVar("T")
THIRDS = 3
ALL_BPS = 10_000


@dataclass(frozen=True)  # without slots, so that authors may write Weighed[int](…)
class Weighed(Generic[T]):
    """One operator's observation and its stake."""

    value: T
    weight: StakeWeight


@dataclass(frozen=True, slots=True)
class Tolerance:
    """The Byzantine stake that a built-in reducer withstands, in the worst case."""

    share: Fraction
    """A share of the stake in a proposal. Less cannot move the result outside the range of the honest observations;
    more can. For values without an order, that range is the values that honest operators observed."""
    weakness: str = ""
    """For a share of 0: the effect that an arbitrarily small stake can have."""

    def of_all_stake(self, threshold: BasisPoints) -> Fraction:
        """Return the tolerated share of the operator set's whole stake.

        A proposal needs only the threshold. A Byzantine aggregator includes every Byzantine observation and just
        enough honest ones.
        """
        return self.share * threshold / ALL_BPS


def any_stake_can(weakness: str) -> Tolerance:
    """Return the tolerance of a reducer that withstands no Byzantine stake."""
    return Tolerance(Fraction(0), weakness)


@dataclass(frozen=True)  # without slots, so that authors may write Reducer[int](…)
class Reducer(Generic[T]):
    """A named rule that gives every operator the same value for the same observations.

    `reduce` gets the observations in any order, and must depend on nothing but their values and stakes: no order, time,
    randomness or external data. A malicious aggregator can choose *which* quorum of observations to propose, and a
    malicious operator can observe anything: the rule must tolerate both. Observations of another type have been
    removed, so there may be none. It may raise ValueError if no value can be agreed on.
    """

    name: str
    """Stored in the phase's metadata on-chain, so that agents notice a different rule."""
    reduce: Callable[[Sequence[Weighed[T]]], T]
    tolerance: Tolerance | None = field(default=None, kw_only=True, repr=False, compare=False)
    """The Byzantine stake that a built-in reducer withstands; None for your own."""

    def __post_init__(self) -> None:
        if not self.name:
            raise DefinitionError("a reducer needs a unique name.")


def reducer(name: str) -> Callable[[Callable[[Sequence[Weighed[T]]], T]], Reducer[T]]:
    """Make a function a reducer. The name states the rule and its version."""

    def wrap(function: Callable[[Sequence[Weighed[T]]], T]) -> Reducer[T]:
        return Reducer(name, function)

    return wrap


def built_in(name: str, tolerance: Tolerance) -> Callable[[Callable[[Sequence[Weighed[T]]], T]], Reducer[T]]:
    """Make a function a reducer with a stated tolerance, which the test suite checks from both sides."""
    return lambda function: Reducer(name, function, tolerance=tolerance)


def with_stake(observations: Sequence[Weighed[T]]) -> list[Weighed[T]]:
    """The observations with stake. Raises ValueError if there are none."""
    backed = [observation for observation in observations if observation.weight > 0]
    if not backed:
        raise ValueError("no observations with stake")
    return backed


# ── What most of them say ─────────────────────────────────────────────────────────────────────────────


@built_in("identical", Tolerance(Fraction(1)))
def identical(observations: Sequence[Weighed[Any]]) -> Any:
    """The value, if all observed the same; otherwise ValueError. One liar can prevent a result."""
    ranked = _stake_by_value(observations)
    if len(ranked) != 1:
        raise ValueError(f"{len(ranked)} different observations")
    return ranked[0][0]


@built_in("mode", any_stake_can("choose the result if the honest values all differ and each has less stake"))
def mode(observations: Sequence[Weighed[Any]]) -> Any:
    """The value with the most stake; if several have the same, the smallest.

    A few liars can decide it if the others' values differ. To prevent that, use `majority`.
    """
    ranked = _stake_by_value(observations)
    most = max(stake for _, stake in ranked)
    return min(value for value, stake in ranked if stake == most)


@built_in("majority", Tolerance(Fraction(1, 2)))
def majority(observations: Sequence[Weighed[Any]]) -> Any:
    """The value with more than half of the observing stake; ValueError if there is none.

    Holders of less than half of that stake can prevent a result, but never cause one that nobody else observed.
    """
    ranked = _stake_by_value(observations)
    total = sum(stake for _, stake in ranked)
    for value, stake in ranked:
        if 2 * stake > total:
            return value
    raise ValueError("no value has more than half of the observing stake")


def _stake_by_value(observations: Sequence[Weighed[T]]) -> list[tuple[T, int]]:
    found: dict[Hashable, tuple[T, int]] = {}
    for observation in with_stake(observations):
        key = _key(observation.value)
        value, stake = found.get(key, (observation.value, 0))
        found[key] = (value, stake + observation.weight)
    return list(found.values())


def _key(value: object) -> Hashable:
    return tuple(value) if isinstance(value, list) else value


# ── By order ──────────────────────────────────────────────────────────────────────────────────────────


@built_in("median", any_stake_can("choose the result by splitting into many operators"))
def median(observations: Sequence[Weighed[int]]) -> int:
    """The middle value by count; of two middle ones the lower, so that somebody observed it.

    Fewer than half of the observers cannot move it outside the range of the others' values. It counts operators, not
    stake: many small ones outvote a large one. To count stake, use `stake_weighted_median`.
    """
    values = sorted(observation.value for observation in with_stake(observations))
    return values[(len(values) - 1) // 2]


@built_in("stake_weighted_median", Tolerance(Fraction(1, 2)))
def stake_weighted_median(observations: Sequence[Weighed[int]]) -> int:
    """The lowest value at which at least half of the observing stake is reached.

    Holders of less than half of that stake cannot move it outside the range of the others' values.
    """
    ordered = sorted(with_stake(observations), key=lambda observation: observation.value)
    total = sum(observation.weight for observation in ordered)
    below = 0
    for observation in ordered:
        below += observation.weight
        if 2 * below >= total:
            break
    return observation.value


@built_in("minimum", any_stake_can("lower the result without limit"))
def minimum(observations: Sequence[Weighed[Any]]) -> Any:
    """The smallest value. One liar can lower it at will, but not raise it above the others' smallest."""
    return min(observation.value for observation in with_stake(observations))


@built_in("maximum", any_stake_can("raise the result without limit"))
def maximum(observations: Sequence[Weighed[Any]]) -> Any:
    """The largest value. One liar can raise it at will, but not lower it below the others' largest."""
    return max(observation.value for observation in with_stake(observations))


# ── By calculation ────────────────────────────────────────────────────────────────────────────────────


@built_in("sum", any_stake_can("move the result without limit"))
def total(observations: Sequence[Weighed[int]]) -> int:
    """The sum of all values, regardless of stake. Raises ValueError outside int256. One liar can move it at will."""
    return _checked(sum(observation.value for observation in with_stake(observations)))


@built_in("mean", any_stake_can("move the result without limit"))
def mean(observations: Sequence[Weighed[int]]) -> int:
    """The mean, where each observation counts once, rounded down. One liar can move it at will."""
    values = [observation.value for observation in with_stake(observations)]
    return _checked(sum(values) // len(values))


@built_in("stake_weighted_mean", any_stake_can("move the result with an extreme value"))
def stake_weighted_mean(observations: Sequence[Weighed[int]]) -> int:
    """The mean weighted by stake, rounded down. One liar can move it at will."""
    return _checked(_weighted_mean(with_stake(observations)))


@built_in("trimmed_mean", Tolerance(Fraction(1, THIRDS)))
def trimmed_mean(observations: Sequence[Weighed[int]]) -> int:
    """The stake-weighted mean of the middle third, rounded down: a third of the observing stake is cut from each end.

    If a cut divides an observation, the stake inside counts. Holders of at most a third of that stake cannot move the
    mean outside the range of the others' values.
    """
    ordered = sorted(with_stake(observations), key=lambda observation: observation.value)
    # Stake is counted in thirds, so that both cuts are whole numbers.
    cut = sum(observation.weight for observation in ordered)
    middle: list[Weighed[int]] = []
    begins = 0
    for observation in ordered:
        ends = begins + THIRDS * observation.weight
        inside = min(ends, 2 * cut) - max(begins, cut)
        if inside > 0:
            middle.append(Weighed(observation.value, StakeWeight(inside)))
        begins = ends
    return _checked(_weighted_mean(middle))


def _weighted_mean(observations: Sequence[Weighed[int]]) -> int:
    stake = sum(observation.weight for observation in observations)
    return sum(observation.value * observation.weight for observation in observations) // stake


def _checked(result: int) -> int:
    if not in_int256(result):
        raise ValueError("the result is outside int256")
    return result


# ── Of lists ──────────────────────────────────────────────────────────────────────────────────────────


@built_in("union", any_stake_can("add items"))
def union(observations: Sequence[Weighed[list[Any]]]) -> list[Any]:
    """Everything that any operator observed, sorted, each item once. One liar can add items, but not remove any."""
    return sorted(set().union(*_sets(observations)))


@built_in("intersection", any_stake_can("remove items"))
def intersection(observations: Sequence[Weighed[list[Any]]]) -> list[Any]:
    """Everything that all operators observed, sorted, each item once; perhaps empty. One liar can remove items, but not
    add any."""
    first, *others = _sets(observations)
    return sorted(first.intersection(*others))


@built_in("concatenation", any_stake_can("add anything"))
def concatenation(observations: Sequence[Weighed[Any]]) -> Any:
    """All lists, all bytes or all texts, joined in the order of their encoding, with duplicates.

    Each value keeps its own order inside. The values are sorted by the bytes that operators signed: lists are
    ABI-encoded, so shorter ones come first, and negative integers after all others. One liar can add anything.
    """
    values = sorted((observation.value for observation in with_stake(observations)), key=encoded)
    if not isinstance(values[0], list | bytes | str):
        raise ValueError(f"{type(values[0]).__name__} cannot be concatenated")
    return reduce(lambda joined, value: joined + value, values)


def _sets(observations: Sequence[Weighed[list[Any]]]) -> list[set[Any]]:
    return [set(observation.value) for observation in with_stake(observations)]
