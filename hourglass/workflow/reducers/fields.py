"""Reducers for dataclasses and lists. They apply other reducers to the individual fields or items.

The name of a combined reducer contains the names of the inner reducers. Replacing an inner reducer therefore changes
the workflow's definition.
"""

import hashlib
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from typing import Any

from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.struct_layout import Layout
from hourglass.workflow.encoding.value_codecs import MAX_ITEMS, sort_key
from hourglass.workflow.reducers.basic import (
    Reducer,
    Tolerance,
    Weighed,
    majority,
    require_stake_majority,
    with_stake,
    zero_tolerance,
)

HALF = Fraction(1, 2)
MAX_NAME_CHARACTERS = 512
"""The maximum length of a combined reducer's name. The name must fit in a phase's metadata, so a longer name is
replaced by its hash.
"""
SHARE = re.compile(r"(\d{1,4})/([1-9]\d{0,3})|(\d{1,2}(?:\.\d{1,2})?)%")


@dataclass(frozen=True)
class CompositeReducer(Reducer[Any]):
    """A reducer that applies only to a dataclass or a list."""

    parts: Mapping[str, Reducer[Any]] = field(kw_only=True, repr=False, compare=False)
    """Maps each dataclass field to its reducer. A list has at most one entry: the reducer for its items, with the empty
    string as key.
    """
    counts_stake: bool = field(default=False, kw_only=True, repr=False, compare=False)
    """True if an empty list counts as a vote against every item, as in `common_items`."""
    length: int | None = field(default=None, kw_only=True, repr=False, compare=False)
    """The length that `by_element` requires of a list, if it is fixed."""
    reduce_subset: Callable[[Sequence[Weighed[Any]], int], Any] | None = field(
        default=None, kw_only=True, repr=False, compare=False
    )
    """Like `reduce`, but also takes the stake of the whole proposal. Set if the reducer or a part may drop stake."""


def reduce_remaining(reducer: Reducer[Any], kept: Sequence[Weighed[Any]], proposed_stake: int) -> Any:
    """Reduce the observations that remain of a proposal. Raises ValueError unless they hold most of its stake.

    Every level of nesting compares with the whole proposal, because a majority of a majority can be a minority.
    """
    require_stake_majority(kept, proposed_stake, "that are valid")
    if isinstance(reducer, CompositeReducer) and reducer.reduce_subset is not None:
        return reducer.reduce_subset(kept, proposed_stake)
    return reducer.reduce(kept)


def require_lengths(reducer: Reducer[Any], value: Any, path: str = "The observation") -> None:
    """Raise HandlerError(HANDLER_WRONG_TYPE) if `by_element` would drop a list in this value for its length."""
    if not isinstance(reducer, CompositeReducer):
        return
    if reducer.length is not None and len(value) != reducer.length:
        raise HandlerError(
            Reason.HANDLER_WRONG_TYPE,
            f"{path} has {len(value)} items, but its reducer requires exactly {reducer.length}.",
        )
    for name, part in reducer.parts.items():
        if name:
            require_lengths(part, getattr(value, name), f"{path}'s `{name}`")
        else:
            for index, item in enumerate(value):
                require_lengths(part, item, f"{path}'s item {index}")


def by_field(**reducers: Reducer[Any]) -> Reducer[Any]:
    """Reduce each field of a dataclass independently.

    The result can be a combination that no operator observed. For example, it can pair the winning outcome with the
    confidence of an operator that voted for another outcome. Use `by_majority` if the fields belong together in this
    way.

    The combined reducer tolerates only as much Byzantine stake as the weakest of the given reducers.

    Args:
        **reducers: A reducer for every field, by field name.

    Returns:
        A reducer for the dataclass.

    Raises:
        DefinitionError: No reducer is given, or an argument is not a reducer.

    Example:
        ```python
        quote = by_field(bid=stake_weighted_median, ask=stake_weighted_median)
        ```
    """
    _require_reducers("by_field", reducers)

    def reduce(observations: Sequence[Weighed[Any]], proposed_stake: int = 0) -> Any:
        backed = with_stake(observations)
        stake = proposed_stake or _stake(backed)
        values = {
            name: reduce_remaining(part, _column(backed, name), stake)
            for name, part in sorted(reducers.items())
        }
        return replace(backed[0].value, **values)

    return CompositeReducer(
        _name("by_field", _named_parts(reducers)),
        reduce,
        tolerance=_weakest(part.tolerance for _, part in sorted(reducers.items())),
        parts={**reducers},
        reduce_subset=reduce,
    )


def by_majority(key: str, /, **reducers: Reducer[Any]) -> Reducer[Any]:
    """Decide one field of a dataclass by majority vote. Compute the other fields from the winning observations only.

    One value of `key` must have more than half of the observing stake, or there is no result.

    The winners may hold barely half of the stake, and all Byzantine operators may be among them. The reducers of the
    other fields therefore tolerate only half as much Byzantine stake as usual. `common_items` is the exception, because
    it still counts all observing stake.

    Args:
        key: The name of the field that operators vote on.
        **reducers: A reducer for every other field, by field name.

    Returns:
        A reducer for the dataclass.

    Raises:
        DefinitionError: No reducer is given, an argument is not a reducer, or `key` has a reducer.

    Example:
        ```python
        answer = by_majority("outcome", confidence=stake_weighted_median, sources=common_items("1/3"))
        ```
    """
    _require_reducers("by_majority", reducers)
    if not str(key).isidentifier() or key in reducers:
        raise DefinitionError(
            f"by_majority: pass the name of the deciding field first, and no reducer for that field, not {key!r}."
        )
    counting = {
        name for name, part in reducers.items() if isinstance(part, CompositeReducer) and part.counts_stake
    }

    def reduce(observations: Sequence[Weighed[Any]], proposed_stake: int = 0) -> Any:
        backed = with_stake(observations)
        stake = proposed_stake or _stake(backed)
        winner = sort_key(majority.reduce(_column(backed, key)))
        winners = [
            observation for observation in backed if sort_key(getattr(observation.value, key)) == winner
        ]
        require_stake_majority(winners, stake, f"that agree on `{key}`")
        losers = Weighed[Any]([], _stake(backed) - _stake(winners))  # type: ignore[arg-type]
        values = {
            name: reduce_remaining(
                part, _column(winners, name) + ([losers] if name in counting else []), stake
            )
            for name, part in sorted(reducers.items())
        }
        return replace(winners[0].value, **values)

    tolerances = (
        part.tolerance if name in counting else _halved(part.tolerance)
        for name, part in sorted(reducers.items())
    )
    return CompositeReducer(
        _name("by_majority", [key, *_named_parts(reducers)]),
        reduce,
        tolerance=_weakest([majority.tolerance, *tolerances]),
        parts={key: majority, **reducers},
        reduce_subset=reduce,
    )


def by_element(reduce: Reducer[Any], *, length: int | None = None) -> Reducer[Any]:
    """Reduce lists position by position. Lists of the wrong length are ignored.

    There is no result unless the remaining lists hold more than half of the observing stake.

    With `length`, it tolerates as much Byzantine stake as `reduce`. Without it, the length is decided by `majority`,
    which halves the tolerance if honest operators observe different lengths.

    Args:
        reduce: The reducer for each position.
        length: The number of items in every list. An operator whose handler returns another number signs nothing.

    Returns:
        A reducer for lists.

    Raises:
        DefinitionError: `reduce` is not a reducer, or `length` is not 1 to 1,024.

    Example:
        ```python
        basket = by_element(stake_weighted_median, length=3)
        ```
    """
    _require_reducers("by_element", {"reduce": reduce})
    if length is not None and (type(length) is not int or not 1 <= length <= MAX_ITEMS):
        raise DefinitionError(f"by_element: `length` must be 1 to {MAX_ITEMS:,}, not {length!r}.")

    def reduce_lists(observations: Sequence[Weighed[list[Any]]], proposed_stake: int = 0) -> list[Any]:
        stake = proposed_stake or _stake(observations)
        count = length or majority.reduce(
            [Weighed(len(observation.value), observation.weight) for observation in observations]
        )
        lists = [observation for observation in with_stake(observations) if len(observation.value) == count]
        require_stake_majority(lists, stake, f"with {count} items")
        return [
            reduce_remaining(
                reduce,
                [Weighed(observation.value[index], observation.weight) for observation in lists],
                stake,
            )
            for index in range(count)
        ]

    return CompositeReducer(
        _name("by_element", [_part_name(reduce), *([f"length={length}"] if length else [])]),
        reduce_lists,
        tolerance=reduce.tolerance if length else _halved(reduce.tolerance),
        parts={"": reduce},
        length=length,
        reduce_subset=reduce_lists,
    )


def common_items(share: str = "1/3") -> Reducer[Any]:
    """Create a reducer that keeps the list items that enough operators observed.

    An item is kept if the operators that listed it hold more than `share` of the observing stake. The result is sorted,
    has no duplicates, and may be empty. Repeating an item adds no weight. Byzantine operators with at most `share` of
    the stake cannot add an item on their own.

    With "1/3", the result can be three times as long as one observation. A result above 16,384 bytes cannot be
    certified. Keep each observation below `share` times this limit, for example below 5,400 bytes with "1/3".

    Args:
        share: A fraction such as "1/3" or a percentage such as "50%", above 0 and below 1.

    Returns:
        A reducer for lists.

    Raises:
        DefinitionError: The share is malformed or out of range.
    """
    match = SHARE.fullmatch(str(share))
    needed = Fraction(0) if match is None else Fraction(match[3]) / 100 if match[3] else Fraction(share)
    if not 0 < needed < 1:
        raise DefinitionError(
            f'common_items: write a share between 0 and 1, as "1/3" or "50%", not {share!r}.'
        )

    def reduce(observations: Sequence[Weighed[list[Any]]]) -> list[Any]:
        backed = with_stake(observations)
        items = dict[Any, Any]()
        stake = Counter[Any]()
        for observation in backed:
            listed = {sort_key(item): item for item in observation.value}
            items.update(listed)
            stake.update(dict.fromkeys(listed, observation.weight))
        bar = needed.numerator * sum(observation.weight for observation in backed)
        return [items[key] for key in sorted(key for key in items if stake[key] * needed.denominator > bar)]

    # With 1 - share, Byzantine operators can remove an item that every honest operator listed.
    tolerance = Tolerance(min(needed, 1 - needed))
    return CompositeReducer(
        f"common_items({needed})", reduce, tolerance=tolerance, parts={}, counts_stake=True
    )


def require_fit(reducer: Reducer[Any], layout: Layout | None, where: str) -> None:
    """Check that a composite reducer has the same structure as the type that it reduces. Raises DefinitionError for a
    mismatch, such as a missing field.
    """
    if not isinstance(reducer, CompositeReducer):
        return
    where = f"{where}: {reducer.name.partition('(')[0]}"
    named = {name for name in reducer.parts if name}
    actual = "this type" if layout is None else layout.solidity
    if not named:
        if layout is None or layout.item is None:
            raise DefinitionError(f"{where} reduces lists, not {actual}.")
        for part in reducer.parts.values():
            require_fit(part, layout.item, where)
        return
    if layout is None or not layout.fields:
        raise DefinitionError(f"{where} reduces dataclasses, not {actual}.")
    fields = dict(layout.fields)
    if unknown := sorted(named - fields.keys()):
        raise DefinitionError(f"{where} names `{unknown[0]}`, but {actual}'s fields are {', '.join(fields)}.")
    for name, part_layout in fields.items():
        if name not in named:
            raise DefinitionError(f"{where} has no reducer for {actual}.{name}: add `{name}=…`.")
        require_fit(reducer.parts[name], part_layout, f"{where}, field `{name}`")


def leaf_reducers(reducer: Reducer[Any]) -> list[Reducer[Any]]:
    """Return the reducers that a composite reducer is built from, or the reducer itself if it is not composite."""
    if not isinstance(reducer, CompositeReducer):
        return [reducer]
    return [leaf for part in reducer.parts.values() for leaf in leaf_reducers(part)]


def _stake(observations: Iterable[Weighed[Any]]) -> int:
    return sum(observation.weight for observation in observations)


def _column(observations: Iterable[Weighed[Any]], name: str) -> list[Weighed[Any]]:
    return [Weighed(getattr(observation.value, name), observation.weight) for observation in observations]


def _require_reducers(factory: str, reducers: Mapping[str, object]) -> None:
    if not reducers:
        raise DefinitionError(
            f"{factory} needs a reducer for each field, such as `price=stake_weighted_median`."
        )
    for name, part in reducers.items():
        if not isinstance(part, Reducer):
            hint = "call it with its arguments, or decorate your function with @reducer(name)"
            raise DefinitionError(f"{factory}: `{name}` is not a Reducer: {hint}.")


def _part_name(part: Reducer[Any]) -> str:
    # Quote custom names, which may contain commas and parentheses, so that two reducers never share a name.
    is_plain = isinstance(part, CompositeReducer) or part.tolerance is not None
    return part.name if is_plain else json.dumps(part.name)


def _named_parts(reducers: Mapping[str, Reducer[Any]]) -> list[str]:
    return [f"{name}={_part_name(part)}" for name, part in sorted(reducers.items())]


def _name(factory: str, arguments: Sequence[str]) -> str:
    listed = ",".join(arguments)
    if len(listed) > MAX_NAME_CHARACTERS:
        listed = f"sha256:{hashlib.sha256(listed.encode()).hexdigest()}"
    return f"{factory}({listed})"


def _halved(tolerance: Tolerance | None) -> Tolerance | None:
    return None if tolerance is None else replace(tolerance, share=tolerance.share * HALF)


def _weakest(tolerances: Iterable[Tolerance | None]) -> Tolerance | None:
    """Return the tolerance of the reducer that withstands the least Byzantine stake.

    A custom reducer has an unknown tolerance (None), which makes the result None as well. However, a tolerance of zero
    always takes precedence.
    """
    listed = list(tolerances)
    weakest = min(
        (tolerance for tolerance in listed if tolerance is not None),
        key=lambda tolerance: tolerance.share,
        default=None,
    )
    if weakest is not None and not weakest.share:
        return zero_tolerance(f"{weakest.weakness}, in one field")
    return None if None in listed else weakest
