"""Compiles the `tolerance` option of a phase, and checks it against the handler's type and the reducer."""

from collections.abc import Mapping
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.distance_option import DistanceOption, scale_distance, split_distance
from hourglass.workflow.encoding.struct_layout import Layout
from hourglass.workflow.reducers.basic import (
    ALL_BPS,
    Reducer,
    concatenation,
    intersection,
    majority,
    total,
    union,
)
from hourglass.workflow.reducers.fields import CompositeReducer
from hourglass.workflow.reducers.merkle import merkle_root
from hourglass.workflow.reducers.tolerance import (
    EACH_KEY,
    TOLERANCE_PREFIX,
    Distance,
    Fields,
    Items,
    Match,
    Rule,
    ValueTolerance,
    parse_tolerance,
)
from hourglass.workflow.streams.keyed.observations import KEYED

type ToleranceOption = DistanceOption | Mapping[str, Any]
ACCUMULATING_REDUCERS = (total.name, concatenation.name, merkle_root.name, "vote_counts")
"""The built-in reducers whose result differs from the observations even if those are all equal."""


def compile_tolerance(
    option: ToleranceOption | None, phase: Phase[Any], reducer: Reducer[Any]
) -> ValueTolerance | None:
    """Return the phase's tolerance, or None if the option is not set. Raises DefinitionError."""
    where = f"phase {phase.name!r}"
    layout = phase.value_type.shape
    if reducer.name.startswith(TOLERANCE_PREFIX):
        raise DefinitionError(f"{where}: a reducer's name can't begin with {TOLERANCE_PREFIX!r}.")
    if option is None:
        return None
    if phase.decimals is not None and (parts := split_distance(option)):
        option = (
            f"{parts[0] / 100:g}%",
            scale_distance(parts[1], phase.decimals, f"{where}: `tolerance`"),
        )
    if not phase.settings.threshold:
        raise DefinitionError(
            f'{where}: with the threshold "none", one operator certifies any value despite the `tolerance`: set a '
            'threshold such as "66.67%".'
        )
    if phase.value_type is KEYED or layout is None:
        distance = "0%" if option == Match.EXACT.value else option
        return ValueTolerance(_parse_distance(distance, f"{where}: `tolerance`"), EACH_KEY)
    rule = _compile_rule(option, layout, reducer, f"{where}: `tolerance`")
    if rule is Match.ANY:
        raise DefinitionError(f'{where}: its `tolerance` compares nothing: use "any" only for some fields.')
    tolerance = ValueTolerance() if rule is Match.EXACT else ValueTolerance(rule, layout.abi)
    try:
        return parse_tolerance(str(tolerance))
    except ValueError as error:
        raise DefinitionError(f'{where}: its `tolerance` can only be "exact", because {error}.') from error


def _compile_rule(option: object, layout: Layout, reducer: Reducer[Any], where: str) -> Rule:
    if option == Match.ANY.value:
        return Match.ANY
    parts = reducer.parts if isinstance(reducer, CompositeReducer) else {}
    if (
        not parts
        and reducer.name.partition("(")[0] in ACCUMULATING_REDUCERS
        and reducer.tolerance is not None
    ):
        raise DefinitionError(
            f"{where} compares the result with one observation, but {reducer.name!r} accumulates them all: remove it."
        )
    if layout.fields:
        return _compile_fields(option, layout, parts, reducer, where)
    if layout.item is not None:
        return _compile_items(option, layout.item, parts.get("", reducer), _sorts_items(reducer), where)
    if option == Match.EXACT.value:
        return Match.EXACT
    if layout.kind is not int:
        raise DefinitionError(
            f'{where} is {option!r}, but a {layout.solidity} has no distance: write "exact".'
        )
    distance = _parse_distance(option, where)
    return distance if distance.bps or distance.absolute else Match.EXACT


def _compile_fields(
    option: object, layout: Layout, parts: Mapping[str, Reducer[Any]], reducer: Reducer[Any], where: str
) -> Rule:
    given = {} if option == Match.EXACT.value else option
    names = [name for name, _ in layout.fields]
    if not isinstance(given, Mapping) or any(name not in names for name in given):
        raise DefinitionError(
            f'{where} is {option!r}; for {layout.solidity}, write "exact", or a dict with some of the keys '
            f"{', '.join(names)}. The other fields must be equal."
        )
    rules = tuple(
        _compile_rule(
            given.get(name, Match.EXACT.value), part, parts.get(name, reducer), f"{where} of `{name}`"
        )
        for name, part in layout.fields
    )
    return rules[0] if set(rules) in ({Match.EXACT}, {Match.ANY}) else Fields(rules)


def _compile_items(option: object, item: Layout, reducer: Reducer[Any], is_set: bool, where: str) -> Rule:
    # Items of a set are compared whole, including the order of any list inside them.
    rule = _compile_rule(option, item, majority if is_set else reducer, where)
    if is_set and rule is not Match.EXACT:
        raise DefinitionError(
            f'{where} is {option!r}, but {reducer.name!r} compares whole items: write "exact".'
        )
    if rule is Match.SET:
        raise DefinitionError(
            f"{where} can't compare lists of unordered lists: wrap the inner list in a dataclass."
        )
    return Match.SET if is_set else rule if isinstance(rule, Match) else Items(rule)


def _sorts_items(reducer: Reducer[Any]) -> bool:
    """Return True if the reducer sorts a list and removes its duplicates."""
    return reducer in (union, intersection) or (
        isinstance(reducer, CompositeReducer) and reducer.counts_stake
    )


def _parse_distance(option: Any, where: str) -> Distance:
    parsed = split_distance(option)
    if parsed is None or parsed[0] >= ALL_BPS:
        raise DefinitionError(
            f'{where} is {option!r}; write a share from "0.01%" to "99.99%", a distance such as 5, both as '
            '("1%", 5), or "exact".'
        )
    bps, amount = parsed
    return Distance(bps, scale_distance(amount, None, where))
