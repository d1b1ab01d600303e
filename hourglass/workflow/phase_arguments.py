"""Parses what authors may write for a threshold, a time or a handler's type."""

import inspect
import re
import typing
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from datetime import timedelta
from decimal import Decimal
from difflib import get_close_matches
from typing import Any

from hourglass.errors import DefinitionError
from hourglass.workflow.definition import MOST_CONFIRMATIONS, Consumer
from hourglass.workflow.durations import parse_duration
from hourglass.workflow.identifiers import Address, BasisPoints, address_in

PERCENT = re.compile(r"\s*(\d+(?:\.\d+)?)\s*%\s*")
BASIS_POINTS_PER_PERCENT = 100
ANY_STAKE = "none"
LEAST_BARE = 100
"""A lower number is probably a percentage without its sign: 67 for "67%" would let 0.67 % decide."""

Duration = str | int | timedelta
"""A time as authors write it: "1h30m", seconds, or a timedelta."""


def basis_points(threshold: str | int, where: str) -> BasisPoints:
    """Basis points from "66.67%", 6667 or "none". Raises DefinitionError for anything inexact."""
    if isinstance(threshold, bool) or not isinstance(threshold, int | str):
        raise DefinitionError(f'{where}: write its threshold as "66.67%" or in basis points, 6667.')
    if isinstance(threshold, int):
        if 0 < threshold <= LEAST_BARE:
            share = f"{threshold / BASIS_POINTS_PER_PERCENT:g}"
            raise DefinitionError(
                f"{where}: {threshold} basis points are {share} % of the stake. "
                f'Write "{threshold}%", or "{share}%" if you mean it.'
            )
        return BasisPoints(threshold)
    if threshold == ANY_STAKE:
        return BasisPoints(0)
    matched = PERCENT.fullmatch(threshold)
    points = Decimal(matched[1]) * BASIS_POINTS_PER_PERCENT if matched else None
    if points is None or points != points.to_integral_value():
        raise DefinitionError(f"{where}: {threshold!r} is not a percentage with at most two decimals.")
    return BasisPoints(int(points))


def seconds(time: Duration, where: str, what: str) -> int:
    """Whole seconds, also from a time such as "1h30m". Raises DefinitionError."""
    try:
        length = parse_duration(time)
    except ValueError:
        raise DefinitionError(
            f'{where}: write {what} as "5m", "1h30m", a timedelta or whole seconds, not {time!r}.'
        ) from None
    if length.denominator != 1:
        raise DefinitionError(f"{where}: {what} must be a whole number of seconds, not {float(length):g}.")
    return int(length)


def known_options(given: Iterable[str], known: Collection[str], where: str) -> None:
    """Check names of options, since Python accepts any for a TypedDict. Raises DefinitionError for an unknown one."""
    for name in given:
        if name not in known:
            close = get_close_matches(name, known, 1)
            hint = f"did you mean `{close[0]}`?" if close else f"it takes {', '.join(sorted(known))}."
            raise DefinitionError(f"{where} takes no `{name}`; {hint}")


def operator_set_number(number: int, where: str) -> int:
    """Check an operator set's number. Raises DefinitionError."""
    if isinstance(number, bool) or not isinstance(number, int):
        raise DefinitionError(f"{where}: write its operator set as its number, such as 1.")
    return number


def avs_address(avs: object, where: str) -> Address | None:
    """Parse an AVS's address; None means the state machine's own. Raises DefinitionError."""
    return None if avs is None else address(avs, where, "its AVS")


def address(written: object, where: str, what: str) -> Address:
    """Parse an address. Raises DefinitionError, also for a wrong checksum."""
    try:
        return address_in(written)
    except ValueError as error:
        raise DefinitionError(f"{where}: {what}: {error}.") from error


def whole(number: object, where: str, what: str) -> int:
    """Check a whole number. Raises DefinitionError, also for 1e18."""
    if isinstance(number, bool) or not isinstance(number, int):
        raise DefinitionError(f"{where}: write its {what} as a whole number, not {number!r}.")
    return number


def own_metadata(metadata: object, where: str) -> bytes:
    """Check a phase's metadata. Raises DefinitionError unless it is bytes."""
    if not isinstance(metadata, bytes):
        raise DefinitionError(f"{where}: write its metadata as bytes, not {metadata!r}.")
    return metadata


def hash_only(stored: object, where: str) -> bool:
    """Whether only the hash is stored. Raises DefinitionError unless it is "bytes" or "hash"."""
    if stored not in ("bytes", "hash"):
        raise DefinitionError(f'{where}: `stored` is "bytes" or "hash", not {stored!r}.')
    return stored == "hash"


def consumers(deliver_to: object, where: str) -> tuple[Consumer | None, tuple[Consumer, ...]]:
    """The contracts that act on the results: the one on the workflow's own chain, and those on others.

    Raises DefinitionError for an invalid address or chain, and for two contracts on one chain.
    """
    if deliver_to is None:
        return None, ()
    given = deliver_to if isinstance(deliver_to, list | tuple) else (deliver_to,)
    named = {one.chain_id: one for one in (_consumer(one, where) for one in given)}
    if len(named) < len(given):
        raise DefinitionError(f"{where}: `deliver_to` takes one contract on each chain.")
    return named.pop(None, None), tuple(named.values())


def _consumer(given: object, where: str) -> Consumer:
    if not isinstance(given, Consumer):
        return Consumer(address(given, where, "`deliver_to`"))
    if given.chain_id is not None and whole(given.chain_id, where, "consumer's chain id") < 1:
        raise DefinitionError(f"{where}: a chain id counts from 1, not {given.chain_id}.")
    if given.confirmations is not None:
        if given.chain_id is None:
            raise DefinitionError(f"{where}: only a consumer on another chain waits for `confirmations`.")
        if not 0 <= whole(given.confirmations, where, "consumer's confirmations") <= MOST_CONFIRMATIONS:
            raise DefinitionError(f"{where}: `confirmations` are from 0 to {MOST_CONFIRMATIONS:,}.")
    # Authors write the address as text there, too.
    return replace(given, account=address(given.account, where, "`deliver_to`"))


def listed(phases: object, where: str, what: str) -> tuple[Any, ...]:
    """The phases in an author's list. Raises DefinitionError unless it is a list."""
    if isinstance(phases, str) or not isinstance(phases, Iterable):
        raise DefinitionError(f"{where}: write `{what}` as a list, such as `{what}=[observe]`.")
    return tuple(phases)


def takes_context(function: Callable[..., Any], where: str) -> None:
    """Raise DefinitionError for a function that can't be called with only a context."""
    try:
        inspect.signature(function).bind(None)
    except TypeError as error:
        name = getattr(function, "__name__", "handler")
        raise DefinitionError(
            f"{where}: `{name}` is called with only its context: write `async def {name}(ctx: Context)`."
        ) from error


def returned(handler: Callable[..., Any], where: str) -> object:
    """A handler's declared return type. Raises DefinitionError for an annotation that can't be resolved."""
    try:
        return typing.get_type_hints(handler).get("return")
    except NameError as error:
        raise DefinitionError(f"the handler of {where} has an invalid annotation: {error}.") from error
