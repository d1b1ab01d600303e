"""Derives the layout of every message type from the wire format's schema tables. Performs no I/O."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from messages.fields import FieldCodec

Tables = Mapping[str, tuple[type[Any], Mapping[str, FieldCodec]]]
"""The type of `messages.wire.MESSAGE_CODECS`."""
Path = tuple[str, ...]
"""The field names that lead from a message to a nested field. The empty path denotes the whole message."""
ITEM = "[]"
"""The path element that stands for any item of a list."""


@dataclass(frozen=True, slots=True)
class Integer:
    """An integer from 0 to `maximum`."""

    maximum: int


@dataclass(frozen=True, slots=True)
class Binary:
    """A byte string."""

    min_length: int
    max_length: int


@dataclass(frozen=True, slots=True)
class Text:
    """A character string."""

    max_length: int


@dataclass(frozen=True, slots=True)
class AbsentValue:
    """The missing value of an optional field."""


@dataclass(frozen=True, slots=True)
class ListOf:
    """A list of variable length."""

    item: Layout


@dataclass(frozen=True, slots=True)
class Row:
    """Named fields in a fixed order."""

    names: tuple[str, ...]
    members: tuple[Layout, ...]


@dataclass(frozen=True, slots=True)
class Choice:
    """One of several layouts."""

    options: tuple[Layout, ...]


Layout = Integer | Binary | Text | AbsentValue | ListOf | Row | Choice


def message_layout(fields: Mapping[str, FieldCodec]) -> Row:
    """Return the layout of a message with these fields. Raises ValueError if a field's schema is unsupported."""
    return Row(tuple(fields), tuple(map(layout_from_schema, fields.values())))


def layout_from_schema(shape: FieldCodec | Mapping[str, Any]) -> Layout:
    """Convert a field's JSON schema to a layout. An unsupported schema raises ValueError, because skipping the field
    would leave it untested.
    """
    schema = shape.schema if isinstance(shape, FieldCodec) else shape
    match schema:
        case {"oneOf": options}:
            return Choice(tuple(map(layout_from_schema, options)))
        case {"allOf": [inner]}:
            return layout_from_schema(inner)
        case {"type": "null"}:
            return AbsentValue()
        case {"type": "integer", "maximum": maximum}:
            return Integer(maximum)
        case {"type": "string", "format": "binary", "minLength": shortest, "maxLength": longest}:
            return Binary(shortest, longest)
        case {"type": "string", "maxLength": longest}:
            return Text(longest)
        case {"type": "array", "items": list(members)}:
            return Row(tuple(member["title"] for member in members), tuple(map(layout_from_schema, members)))
        case {"type": "array", "items": item}:
            return ListOf(layout_from_schema(item))
        case _:
            raise ValueError(
                f"the adversary cannot mutate the schema {schema}: add it to `layout_from_schema`"
            )


def fields_of(layout: Layout, path: Path = ()) -> dict[Path, Layout]:
    """Return the layouts of all nested fields by path, including the given layout itself."""
    layouts = {path: layout}
    for name, child in child_fields(layout):
        layouts |= fields_of(child, (*path, name))
    return layouts


def child_fields(layout: Layout) -> Iterator[tuple[str, Layout]]:
    """Yield the layout's direct fields. For a `Choice`, yield the fields of all its options."""
    match layout:
        case Row(names, members):
            yield from zip(names, members, strict=True)
        case ListOf(item):
            yield ITEM, item
        case Choice(options):
            for option in options:
                yield from child_fields(option)
        case _:
            return


def matches_layout(layout: Layout, value: object) -> bool:
    """Return True if a msgpack value has this layout."""
    match layout, value:
        case Choice(options), _:
            return any(matches_layout(option, value) for option in options)
        case Integer(maximum), int(number):
            return 0 <= number <= maximum
        case Binary(shortest, longest), bytes(data):
            return shortest <= len(data) <= longest
        case Text(longest), str(text):
            return len(text) <= longest
        case ListOf(item), list(items):
            return all(matches_layout(item, entry) for entry in items)
        case Row(_, members), list(items):
            return len(items) == len(members) and all(map(matches_layout, members, items, strict=True))
        case _:
            return isinstance(layout, AbsentValue) and value is None


def values_at_path(layout: Layout, value: Any, path: Path) -> Iterator[Any]:
    """Yield the values found at a field path in a well-formed message.

    An absent field yields nothing, and a field inside a list yields one value per item.
    """
    if not path:
        yield value
        return
    match layout:
        case Row(names, members) if path[0] in names:
            index = names.index(path[0])
            yield from values_at_path(members[index], value[index], path[1:])
        case ListOf(item) if path[0] == ITEM:
            for entry in value:
                yield from values_at_path(item, entry, path[1:])
        case Choice(options):
            for option in options:
                if matches_layout(option, value):
                    yield from values_at_path(option, value, path)
        case _:
            return
