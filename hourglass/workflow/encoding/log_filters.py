"""Log filters in which the emitter or a topic may be any of several values, as in `eth_getLogs`."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from hourglass.workflow.identifiers import Address

Emitters = Address | tuple[Address, ...]
TopicFilter = tuple[bytes | tuple[bytes, ...] | None, ...]
"""For each topic: the value, its alternatives, or None for any value."""
MAX_ALTERNATIVES = 100
"""The most contracts, or values of one topic, in a query. Endpoints have limits of their own, such as geth's 1,000."""


def alternatives[B: bytes](wanted: B | tuple[B, ...]) -> tuple[B, ...]:
    """Return the values that an emitter or a topic may have."""
    return wanted if isinstance(wanted, tuple) else (wanted,)


def matches_topics(topics: Sequence[bytes], wanted: TopicFilter) -> bool:
    """Return True if a log's topics match the filter. The log may have further topics."""
    return len(topics) >= len(wanted) and all(
        expected is None or topic in alternatives(expected)
        for expected, topic in zip(wanted, topics, strict=False)
    )


def is_choice(value: object) -> bool:
    """Return True if a handler's argument lists alternatives."""
    return isinstance(value, list | tuple | set | frozenset)


def encode_choice[B: bytes](values: Any, encode: Callable[[Any], B]) -> tuple[B, ...]:
    """Encode alternatives without duplicates. Raises ValueError if there are too many."""
    if len(values) > MAX_ALTERNATIVES:
        raise ValueError(
            f"a query may list {MAX_ALTERNATIVES} contracts or values, not {len(values)}: split it into several queries"
        )
    return tuple(sorted(set(map(encode, values))))


def build_any_of_filter(
    build_filter: Callable[[Sequence[Any]], tuple[bytes | None, ...]], filters: Sequence[Any]
) -> TopicFilter:
    """Build a filter from values of an event's indexed parameters, each of which may list alternatives.

    `build_filter` encodes single values, and its first topic is the event's. Raises ValueError.
    """

    def encode(position: int, value: Any) -> bytes:
        if value is None or (topic := build_filter([*[None] * position, value])[-1]) is None:
            raise ValueError(
                "a list of alternatives must not contain None: pass None alone to match any value"
            )
        return topic

    single = build_filter([None if is_choice(value) else value for value in filters])
    topics: dict[int, bytes | tuple[bytes, ...] | None] = dict(enumerate(single))
    for position, values in enumerate(filters):
        if is_choice(values):
            topics[position + 1] = encode_choice(values, partial(encode, position))
    return tuple(topics.get(position) for position in range(max(topics) + 1))
