"""A phase's tolerance: how far a result may be from an operator's own observation, if the operator is to sign it.

The tolerance's text names the ABI type of the values, so that any node can compare two encoded values without the
workflow's code. See "Tolerances" in docs/protocol.md.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any

from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import sort_key
from hourglass.workflow.reducers.basic import ALL_BPS

TOLERANCE_PREFIX = "tolerance="
"""The start of the marker in a phase's metadata.

The marker directly precedes the reducer's name. Earlier releases therefore read an unknown reducer, and sign nothing.
"""
EACH_KEY = "keys"
"""Replaces the ABI type in the tolerance of a keyed stream. Release 0.7.0 cannot read it, and signs nothing."""
DISTANCE_PATTERN = re.compile(r"([0-9]{1,2}(?:\.[0-9]{1,2})?)%/([0-9]{1,77})")
UNBOUNDED_TYPE = re.compile(r"\[[^\]]|\(\s*\)")
MAX_CONTAINERS = 64
INTEGER_TYPE = re.compile(r"u?int[0-9]*")


class Match(Enum):
    """A rule for values that have no distance."""

    EXACT = "exact"
    SET = "set"
    """Two lists have the same items, in any order and with any repetitions."""
    ANY = "any"
    """The field is not compared."""

    def __str__(self) -> str:
        return self.value


@dataclass(frozen=True, slots=True)
class Distance:
    """The rule for an integer: the greater of a relative and an absolute distance."""

    bps: int
    absolute: int

    def allowed_from(self, observed: int) -> int:
        """Return the greatest distance that an operator with this observation accepts."""
        return max(abs(observed) * self.bps // ALL_BPS, self.absolute)

    def describe(self) -> str:
        """Return the distance as it reads in a sentence."""
        relative = f"{self.bps / 100:g}%"
        absolute = f"{self.absolute:,}"
        return (
            f"{relative} or {absolute}" if self.bps and self.absolute else relative if self.bps else absolute
        )

    def __str__(self) -> str:
        return f"{self.bps / 100:g}%/{self.absolute}"


@dataclass(frozen=True, slots=True)
class Items:
    """The rule for two lists of the same length, which are compared position by position."""

    rule: Rule

    def __str__(self) -> str:
        return str(self.rule)


@dataclass(frozen=True, slots=True)
class Fields:
    """The rules for a struct's fields, in order."""

    rules: tuple[Rule, ...]

    def __str__(self) -> str:
        return f"({','.join(map(str, self.rules))})"


Rule = Match | Distance | Items | Fields


@dataclass(frozen=True, slots=True)
class ValueTolerance:
    """The rule that compares two encoded values of one type. `str` returns its text in a phase's metadata."""

    rule: Rule = Match.EXACT
    abi_type: str = ""
    """The ABI type of the values, or `EACH_KEY`. Empty if they are compared byte by byte."""

    def __str__(self) -> str:
        return f"{self.abi_type}:{self.rule}" if self.abi_type else str(self.rule)

    @property
    def ignores_fields(self) -> bool:
        """True if some part of a value is not compared."""
        return _ignores_fields(self.rule)

    @property
    def per_key(self) -> Distance | None:
        """The distance for each key of a keyed stream, or None for the tolerance of any other phase."""
        return self.rule if self.abi_type == EACH_KEY and isinstance(self.rule, Distance) else None

    def describe(self) -> str:
        """Return the rule as it reads in a sentence."""
        rule = self.rule.rule if isinstance(self.rule, Items) else self.rule
        if isinstance(rule, Fields):
            return "set for each field"
        return rule.describe() if isinstance(rule, Distance) else str(Match.EXACT)

    def find_deviation(self, observed: bytes, result: bytes) -> str | None:
        """Describe the first part of the result that is outside the tolerance, or return None if there is none.

        The description quotes only numbers. Raises ValueError if a value does not have the tolerance's type.
        """
        return next(_deviations(self.rule, self._decode(observed), self._decode(result), "the value"), None)

    def numbers_in(self, value: bytes) -> Iterator[tuple[str, Distance, int]]:
        """Yield the place, the rule and the number for each part that has a distance. Raises ValueError."""
        return _numbers(self.rule, self._decode(value), "the value")

    def is_as_strict_as(self, other: ValueTolerance) -> bool:
        """Return True if this tolerance accepts no result that the other rejects."""
        is_comparable = self.rule is Match.EXACT or self.abi_type == other.abi_type
        return is_comparable and _is_as_strict(self.rule, other.rule)

    def _decode(self, value: bytes) -> Any:
        return abi.decode([self.abi_type], value)[0] if self.abi_type else value


def _deviations(rule: Rule, observed: Any, result: Any, place: str) -> Iterator[str]:
    match rule:
        case Distance() if abs(result - observed) > rule.allowed_from(observed):
            yield f"{place} is {result:,}, but it observed {observed:,}"
        case Items() if len(observed) != len(result):
            yield f"{place} has {len(result)} items, but it observed {len(observed)}"
        case Items() | Fields():
            for (part, own, inner), proposed in zip(_parts(rule, observed, place), result, strict=True):
                yield from _deviations(part, own, proposed, inner)
        case Match.EXACT if observed != result:
            yield f"{place} differs from its observation"
        case Match.SET if set(map(sort_key, observed)) != set(map(sort_key, result)):
            yield f"{place} has other items than its observation"


def _numbers(rule: Rule, value: Any, place: str) -> Iterator[tuple[str, Distance, int]]:
    if isinstance(rule, Distance):
        yield place, rule, value
    elif isinstance(rule, Items | Fields):
        for part in _parts(rule, value, place):
            yield from _numbers(*part)


def _parts(rule: Items | Fields, value: Any, place: str) -> Iterator[tuple[Rule, Any, str]]:
    for index, part in enumerate(value):
        if isinstance(rule, Items):
            yield rule.rule, part, f"item {index} of {place}"
        else:
            yield rule.rules[index], part, f"field {index} of {place}"


def _ignores_fields(rule: Rule) -> bool:
    if isinstance(rule, Items):
        return _ignores_fields(rule.rule)
    return any(map(_ignores_fields, rule.rules)) if isinstance(rule, Fields) else rule is Match.ANY


def _is_as_strict(rule: Rule, other: Rule) -> bool:
    match rule, other:
        case (Match.EXACT, _) | (_, Match.ANY):
            return True
        case Distance() as new, Distance() as old:
            return new.bps <= old.bps and new.absolute <= old.absolute
        case Items(new_rule), Items(old_rule):
            return _is_as_strict(new_rule, old_rule)
        case Fields(new_rules), Fields(old_rules):
            return all(map(_is_as_strict, new_rules, old_rules, strict=False))
        case _:
            return rule == other


# ── The text in a phase's metadata ──────────────────────────────────────────────────────────────────────


def with_tolerance(reducer: str, tolerance: ValueTolerance | None) -> str:
    """Return the reducer's name, preceded by the tolerance's marker if there is a tolerance."""
    return reducer if tolerance is None else f"{TOLERANCE_PREFIX}{tolerance} {reducer}"


def split_tolerance(name: str) -> tuple[str | None, str]:
    """Undo `with_tolerance`. Return the tolerance's text or None, and the reducer's name."""
    if not name.startswith(TOLERANCE_PREFIX):
        return None, name
    text, _, reducer = name.removeprefix(TOLERANCE_PREFIX).partition(" ")
    return text, reducer


def split_key_tolerance(name: str) -> tuple[str, str]:
    """Return the marker of a keyed stream's tolerance with which `name` starts, or "", and the rest of `name`.

    In the metadata, this marker precedes `values=keyed`. Deployed trust policies read it only there, and release 0.6.0,
    which ignores what follows a keyed stream's markers, would otherwise sign without the tolerance.
    """
    marker, space, rest = name.partition(" ")
    return (marker + space, rest) if marker.startswith(f"{TOLERANCE_PREFIX}{EACH_KEY}:") else ("", name)


@lru_cache(1_024)
def parse_tolerance(text: str) -> ValueTolerance:
    """Parse a tolerance's text. Raises ValueError if it is malformed, or if its rule does not fit its type."""
    if text == Match.EXACT.value:
        return ValueTolerance()
    abi_type, _, rule = text.partition(":")
    if abi_type == EACH_KEY and DISTANCE_PATTERN.fullmatch(rule):
        return ValueTolerance(_parse_rule(rule, "int64"), EACH_KEY)
    # Any author can register any text, so the recursion and the size of a decoded value must be bounded.
    if abi_type.count("(") + abi_type.count("[") > MAX_CONTAINERS or UNBOUNDED_TYPE.search(abi_type):
        raise ValueError(
            f"the type has a fixed-size array, an empty struct, or over {MAX_CONTAINERS} lists and structs"
        )
    abi.parse_type(abi_type)
    return ValueTolerance(_parse_rule(rule, abi_type), abi_type)


def _parse_rule(text: str, abi_type: str) -> Rule:
    is_list = abi_type.endswith("[]")
    if text in (Match.EXACT.value, Match.ANY.value) or (is_list and text == Match.SET.value):
        return Match(text)
    if is_list:
        return Items(_parse_rule(text, abi_type.removesuffix("[]")))
    if INTEGER_TYPE.fullmatch(abi_type) and (distance := DISTANCE_PATTERN.fullmatch(text)):
        return Distance(int(Decimal(distance[1]) * 100), int(distance[2]))
    pairs = zip(_split_tuple(text), _split_tuple(abi_type), strict=True)
    return Fields(tuple(_parse_rule(*pair) for pair in pairs))


def _split_tuple(text: str) -> list[str]:
    if not (text.startswith("(") and text.endswith(")")):
        raise ValueError(f"expected a list of fields in parentheses, not {text!r}")
    parts: list[str] = []
    for piece in text[1:-1].split(","):
        if parts and parts[-1].count("(") > parts[-1].count(")"):
            parts[-1] += "," + piece
        else:
            parts.append(piece)
    return parts
