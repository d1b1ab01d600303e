"""Reducers combine operators' observations into one agreed value. See also the `merkle` and `votes` modules.

All built-in reducers use exact integer arithmetic. They ignore observations from operators without stake, because an
attacker could create any number of such operators for free. They raise ValueError if no observation has stake.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from functools import reduce
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.encoding.value_codecs import encode_by_runtime_type, fits_int256, sort_key
from hourglass.workflow.identifiers import BasisPoints, StakeWeight

THIRDS = 3
ALL_BPS = 10_000


@dataclass(frozen=True)  # without slots, so that authors may write Weighed[int](…)
class Weighed[T]:
    """One operator's observation, weighted by the operator's stake.

    Attributes:
        value: The observed value.
        weight: The operator's stake weight.
    """

    value: T
    weight: StakeWeight


@dataclass(frozen=True, slots=True)
class Tolerance:
    """The Byzantine stake that a built-in reducer withstands, in the worst case."""

    share: Fraction
    """The share of stake that Byzantine operators need to falsify the result, relative to the stake in one proposal.

    A result is false if it lies outside the range of the honest observations. For unordered values, a result is false
    if no honest operator observed it.
    """
    weakness: str = ""
    """A description of what an arbitrarily small Byzantine stake can do to the result. Set only if `share` is 0."""

    def share_of_total_stake(self, threshold: BasisPoints) -> Fraction:
        """Return the tolerated Byzantine stake as a share of the operator set's total stake.

        The result is `share` multiplied by the threshold. This assumes the worst case, in which the aggregator is
        Byzantine too. Its proposal contains all Byzantine observations, and just enough honest ones to reach the
        threshold.
        """
        return self.share * threshold / ALL_BPS


def zero_tolerance(weakness: str) -> Tolerance:
    """Return the tolerance of a reducer that withstands no Byzantine stake."""
    return Tolerance(Fraction(0), weakness)


@dataclass(frozen=True)  # without slots, so that authors may write Reducer[int](…)
class Reducer[T]:
    """A named, deterministic function that combines observations into one value. Create one with `@reducer`.

    The function must depend only on the values and weights of the observations. It must not depend on their order, the
    time, randomness or external data.

    The function should withstand two attacks. A Byzantine aggregator can choose which observations form the quorum.
    Byzantine operators can report any value.

    Attributes:
        reduce: The function. Observations of the wrong type are removed first, and it is not called if they hold half
            of the stake or more. It may raise ValueError if the observations do not determine a value.

    Raises:
        DefinitionError: The name is empty.

    Example:
        ```python
        observations = [Weighed(100, 5), Weighed(101, 3), Weighed(900, 1)]
        assert stake_weighted_median.reduce(observations) == 100
        ```
    """

    name: str
    """The reducer's name. It is stored on-chain with the phase, so an agent can detect that its own code uses another
    reducer.
    """
    reduce: Callable[[Sequence[Weighed[T]]], T]
    tolerance: Tolerance | None = field(default=None, kw_only=True, repr=False, compare=False)
    """The Byzantine stake that a built-in reducer tolerates. None for a custom reducer."""

    def __post_init__(self) -> None:
        if not self.name:
            raise DefinitionError("a reducer's name must not be empty.")


def reducer[T](name: str) -> Callable[[Callable[[Sequence[Weighed[T]]], T]], Reducer[T]]:
    """Turn the decorated function into a custom `Reducer`.

    Args:
        name: The name to store on-chain. Include a version, and change it whenever the function's behavior changes.

    Returns:
        A decorator for a deterministic function that takes a sequence of `Weighed` observations.

    Raises:
        DefinitionError: The name is empty.

    Example:
        ```python
        @reducer("upper_median/1")
        def upper_median(observations: Sequence[Weighed[int]]) -> int:
            values = sorted(observation.value for observation in with_stake(observations))
            return values[len(values) // 2]
        ```
    """

    def wrap(function: Callable[[Sequence[Weighed[T]]], T]) -> Reducer[T]:
        return Reducer(name, function)

    return wrap


def builtin_reducer[T](
    name: str, tolerance: Tolerance
) -> Callable[[Callable[[Sequence[Weighed[T]]], T]], Reducer[T]]:
    """Turn the decorated function into a built-in reducer. `tolerance` states how much Byzantine stake the reducer
    withstands.
    """
    return lambda function: Reducer(name, function, tolerance=tolerance)


def with_stake[T](observations: Sequence[Weighed[T]]) -> list[Weighed[T]]:
    """Filter out observations from operators without stake.

    Args:
        observations: The observations passed to a reducer.

    Returns:
        The observations with a positive weight, in their original order.

    Raises:
        ValueError: No observation has stake.
    """
    backed = [observation for observation in observations if observation.weight > 0]
    if not backed:
        raise ValueError("no observations with stake")
    return backed


def require_stake_majority(kept: Sequence[Weighed[Any]], proposed_stake: int, description: str) -> None:
    """Raise ValueError if stake was dropped, and the kept observations hold at most half of the proposal's stake.

    Call this wherever observations are dropped, or an arbitrarily small stake could decide the result alone.
    """
    stake = sum(observation.weight for observation in kept)
    if stake < proposed_stake and 2 * stake <= proposed_stake:
        raise ValueError(
            f"the observations {description} hold {stake} of {proposed_stake} stake, which is not more than half"
        )


# ── Agreement on a value ────────────────────────────────────────────────────────────────────────────────


@builtin_reducer("identical", Tolerance(Fraction(1)))
def identical(observations: Sequence[Weighed[Any]]) -> Any:
    """Return the value that all operators observed, or raise ValueError if the observations differ.

    One Byzantine operator can prevent a result.
    """
    ranked = _stake_by_value(observations)
    if len(ranked) != 1:
        raise ValueError(
            f"the operators made {len(ranked)} different observations, but the reducer requires identical values"
        )
    return ranked[0][0]


@builtin_reducer(
    "mode", zero_tolerance("choose the result if the honest values all differ and each has less stake")
)
def mode(observations: Sequence[Weighed[Any]]) -> Any:
    """Return the value with the most stake, breaking ties in favor of the smallest value.

    A small Byzantine stake can decide the result if the honest values differ. Use `majority` to prevent that.
    """
    ranked = _stake_by_value(observations)
    max_stake = max(stake for _, stake in ranked)
    return min((value for value, stake in ranked if stake == max_stake), key=sort_key)


@builtin_reducer("majority", Tolerance(Fraction(1, 2)))
def majority(observations: Sequence[Weighed[Any]]) -> Any:
    """Return the value that has more than half of the observing stake, or raise ValueError if there is none.

    Byzantine operators with less than half of the observing stake may prevent a result. They cannot produce a value
    that no honest operator observed.
    """
    ranked = _stake_by_value(observations)
    total = sum(stake for _, stake in ranked)
    for value, stake in ranked:
        if 2 * stake > total:
            return value
    raise ValueError("no value has more than half of the observing stake")


def _stake_by_value[T](observations: Sequence[Weighed[T]]) -> list[tuple[T, int]]:
    totals: dict[Hashable, tuple[T, int]] = {}
    for observation in with_stake(observations):
        key = sort_key(observation.value)
        value, stake = totals.get(key, (observation.value, 0))
        totals[key] = (value, stake + observation.weight)
    return list(totals.values())


# ── Order statistics ────────────────────────────────────────────────────────────────────────────────────


@builtin_reducer("median", zero_tolerance("choose the result by splitting into many operators"))
def median(observations: Sequence[Weighed[int]]) -> int:
    """Return the median by operator count. For an even count, return the lower of the two middle values.

    The result stays within the range of the honest values if fewer than half of the operators are Byzantine. Stake is
    ignored, so many small operators outvote a large one. Use `stake_weighted_median` to weight by stake.
    """
    values = sorted(observation.value for observation in with_stake(observations))
    return values[(len(values) - 1) // 2]


@builtin_reducer("stake_weighted_median", Tolerance(Fraction(1, 2)))
def stake_weighted_median(observations: Sequence[Weighed[int]]) -> int:
    """Return the median of the values, weighted by stake.

    The values are sorted in ascending order and their stakes are added up. The result is the first value at which the
    sum reaches half of the observing stake.

    The result stays within the range of the honest values if Byzantine operators hold less than half of the observing
    stake.
    """
    ordered = sorted(with_stake(observations), key=lambda observation: observation.value)
    total = sum(observation.weight for observation in ordered)
    below = 0
    for observation in ordered:
        below += observation.weight
        if 2 * below >= total:
            break
    return observation.value


@builtin_reducer("minimum", zero_tolerance("lower the result without limit"))
def minimum(observations: Sequence[Weighed[Any]]) -> Any:
    """Return the smallest value. One Byzantine operator can lower it arbitrarily, but cannot raise it."""
    return min(observation.value for observation in with_stake(observations))


@builtin_reducer("maximum", zero_tolerance("raise the result without limit"))
def maximum(observations: Sequence[Weighed[Any]]) -> Any:
    """Return the largest value. One Byzantine operator can raise it arbitrarily, but cannot lower it."""
    return max(observation.value for observation in with_stake(observations))


# ── Sums and means ──────────────────────────────────────────────────────────────────────────────────────


@builtin_reducer("sum", zero_tolerance("move the result without limit"))
def total(observations: Sequence[Weighed[int]]) -> int:
    """Return the unweighted sum of all values, or raise ValueError if it does not fit in an int256.

    One Byzantine operator can move the result arbitrarily.
    """
    return _require_int256(sum(observation.value for observation in with_stake(observations)))


@builtin_reducer("mean", zero_tolerance("move the result without limit"))
def mean(observations: Sequence[Weighed[int]]) -> int:
    """Return the unweighted mean, rounded down. One Byzantine operator can move it arbitrarily."""
    values = [observation.value for observation in with_stake(observations)]
    return _require_int256(sum(values) // len(values))


@builtin_reducer("stake_weighted_mean", zero_tolerance("move the result with an extreme value"))
def stake_weighted_mean(observations: Sequence[Weighed[int]]) -> int:
    """Return the stake-weighted mean, rounded down. One Byzantine operator can move it arbitrarily."""
    return _require_int256(_weighted_mean(with_stake(observations)))


@builtin_reducer("trimmed_mean", Tolerance(Fraction(1, THIRDS)))
def trimmed_mean(observations: Sequence[Weighed[int]]) -> int:
    """Return the stake-weighted mean of the middle values, rounded down.

    The values are sorted. The lowest third and the highest third, measured by stake, are discarded. An observation on a
    boundary counts with the part of its stake that remains.

    The result stays within the range of the honest values if Byzantine operators hold at most a third of the observing
    stake.
    """
    ordered = sorted(with_stake(observations), key=lambda observation: observation.value)
    # Stake is multiplied by three, so that both cuts fall on integers.
    cut = sum(observation.weight for observation in ordered)
    middle: list[Weighed[int]] = []
    begins = 0
    for observation in ordered:
        ends = begins + THIRDS * observation.weight
        inside = min(ends, 2 * cut) - max(begins, cut)
        if inside > 0:
            middle.append(Weighed(observation.value, StakeWeight(inside)))
        begins = ends
    return _require_int256(_weighted_mean(middle))


def _weighted_mean(observations: Sequence[Weighed[int]]) -> int:
    stake = sum(observation.weight for observation in observations)
    return sum(observation.value * observation.weight for observation in observations) // stake


def _require_int256(result: int) -> int:
    if not fits_int256(result):
        raise ValueError("the reduced result is outside the int256 range")
    return result


# ── Lists ───────────────────────────────────────────────────────────────────────────────────────────────


@builtin_reducer("union", zero_tolerance("add items"))
def union(observations: Sequence[Weighed[list[Any]]]) -> list[Any]:
    """Return the sorted, distinct items that any operator observed.

    One Byzantine operator can add items, but cannot remove any.
    """
    items = {key: item for observed in _observed_items(observations) for key, item in observed.items()}
    return [items[key] for key in sorted(items)]


@builtin_reducer("intersection", zero_tolerance("remove items"))
def intersection(observations: Sequence[Weighed[list[Any]]]) -> list[Any]:
    """Return the sorted, distinct items that every operator observed, which may be none.

    One Byzantine operator can remove items, but cannot add any.
    """
    first, *others = _observed_items(observations)
    return [first[key] for key in sorted(set(first).intersection(*others))]


@builtin_reducer("concatenation", zero_tolerance("add anything"))
def concatenation(observations: Sequence[Weighed[Any]]) -> Any:
    """Concatenate all observed lists, byte strings or strings, keeping duplicates.

    The observations are sorted by their encoded bytes. The items within each observation keep their order. For lists,
    this sorting puts shorter lists first and negative integers last. One Byzantine operator can add arbitrary content.
    """
    values = sorted(
        (observation.value for observation in with_stake(observations)), key=encode_by_runtime_type
    )
    if not isinstance(values[0], list | bytes | str):
        raise ValueError(f"{type(values[0]).__name__} cannot be concatenated")
    return reduce(lambda joined, value: joined + value, values)


def _observed_items(observations: Sequence[Weighed[list[Any]]]) -> list[dict[Any, Any]]:
    return [{sort_key(item): item for item in observation.value} for observation in with_stake(observations)]
