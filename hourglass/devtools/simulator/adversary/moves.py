"""A fuzzer that can mutate any field of any message, guided by the layouts of `schema.py`.

It edits the raw encoded values, so a mutated message may be malformed.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from random import Random
from typing import Any, NamedTuple

import msgpack

from hourglass.devtools.simulator.adversary.schema import (
    AbsentValue,
    Binary,
    Choice,
    Integer,
    Layout,
    ListOf,
    Path,
    Row,
    Tables,
    Text,
    child_fields,
    fields_of,
    matches_layout,
    message_layout,
    values_at_path,
)

RECORDED_MESSAGES_PER_TYPE = 24
"""The number of recent messages to keep for each message type. Mutations copy field values from these messages."""
MAX_DONOR_ATTEMPTS = 12
"""The maximum number of tries to find a replacement for a field's value among the recorded messages."""
SECOND_MUTATION_PROBABILITY = 0.25
WORD = 32
OMITTED = object()
"""Marks a value that is left out of its message, row or list."""


class MutationKind(Enum):
    """The kinds of mutation. Each applies to any field and to a whole message."""

    DROP = "omit the field"
    EMPTY = "set the field to zero or empty"
    SWAP = "copy the value of a similar field from any recorded message"
    REPLAY = "copy this field's value from an earlier message"
    FORGE = "generate a new value"


class Mutation(NamedTuple):
    """One kind of mutation applied to one field of one message type."""

    kind: str
    path: Path
    move: MutationKind

    def __str__(self) -> str:
        return f"{self.move.name} {'.'.join((self.kind, *self.path))}"


@dataclass(slots=True)
class Mutator:
    """Mutates encoded messages. It tries every mutation of a message type, in random order, before repeating any."""

    tables: Tables
    random: Random
    applied: Counter[Mutation] = field(default_factory=Counter)
    _fields: dict[str, dict[Path, Layout]] = field(init=False)
    _seen: dict[str, deque[list[Any]]] = field(
        default_factory=lambda: defaultdict(lambda: deque(maxlen=RECORDED_MESSAGES_PER_TYPE))
    )
    _untried: dict[str, list[Mutation]] = field(default_factory=lambda: defaultdict(list))

    def __post_init__(self) -> None:
        self._fields = {kind: fields_of(message_layout(shapes)) for kind, (_, shapes) in self.tables.items()}

    def all_mutations(self, kind: str) -> list[Mutation]:
        """Return every combination of mutation kind and field for a message type."""
        return [Mutation(kind, path, move) for path in self._fields[kind] for move in MutationKind]

    def record_message(self, data: bytes) -> None:
        """Record a well-formed message, so that later mutations can copy its field values."""
        envelope = msgpack.unpackb(data)
        self._seen[envelope["t"]].append(self._envelope_to_row(envelope))

    def mutate(self, data: bytes) -> tuple[bytes | None, list[Mutation]]:
        """Mutate a well-formed message once or twice. Return the result (None if dropped) and the mutations."""
        envelope = msgpack.unpackb(data)
        kind = envelope["t"]
        row = self._envelope_to_row(envelope)
        layout = self._fields[kind][()]
        plays = []
        for _ in range(1 + (self.random.random() < SECOND_MUTATION_PROBABILITY)):
            play = self._next_mutation(kind)
            changed = self._apply_at_path(play, layout, row, 0)
            if changed != row:
                self.applied[play] += 1
                plays.append(play)
                row = changed
            if not matches_layout(layout, row):
                break
        if row is OMITTED:
            return None, plays
        pairs = zip(self.tables[kind][1], row, strict=True)
        body = {name: _drop_omitted_entries(value) for name, value in pairs if value not in (OMITTED, None)}
        return msgpack.packb(envelope | {"b": body}), plays

    def _envelope_to_row(self, envelope: dict[str, Any]) -> list[Any]:
        return [envelope["b"].get(name) for name in self.tables[envelope["t"]][1]]

    def _next_mutation(self, kind: str) -> Mutation:
        deck = self._untried[kind]
        if not deck:
            deck += self.all_mutations(kind)
            self.random.shuffle(deck)
        return deck.pop()

    def _apply_at_path(self, play: Mutation, layout: Layout, value: Any, depth: int) -> Any:
        """Follow the mutation's field path from step `depth` onwards, and mutate the field at the end. Missing parent
        values are created on the way.
        """
        if depth == len(play.path):
            return self._apply_mutation(play, layout, value)
        step = play.path[depth]
        above = play.path[:depth]
        match layout:
            case Choice(options):
                leading = [option for option in options if step in dict(child_fields(option))]
                option = next((option for option in leading if matches_layout(option, value)), None)
                if option is None:
                    option = self.random.choice(leading)
                    value = self._create_value(play.kind, above, option)
                return self._apply_at_path(play, option, value, depth)
            case Row(names, members):
                index = names.index(step)
                items = list(value)
                items[index] = self._apply_at_path(play, members[index], items[index], depth + 1)
                return items
            case ListOf(item):
                items = list(value) or [self._create_value(play.kind, (*above, step), item)]
                index = self.random.randrange(len(items))
                items[index] = self._apply_at_path(play, item, items[index], depth + 1)
                return [entry for entry in items if entry is not OMITTED]
            case _:
                raise ValueError(f"{play}: {layout} has no field {step!r}")

    def _create_value(self, kind: str, path: Path, layout: Layout) -> Any:
        known = self._copy_recorded_value([(kind, path)], layout, OMITTED)
        return self._forge_value(layout, _zero_value(layout, None)) if known is OMITTED else known

    def _apply_mutation(self, play: Mutation, layout: Layout, value: Any) -> Any:
        match play.move:
            case MutationKind.DROP:
                return None if matches_layout(layout, None) else OMITTED
            case MutationKind.EMPTY:
                return _zero_value(layout, value)
            case MutationKind.SWAP:
                return self._copy_recorded_value(self._similar_fields(play, layout), layout, value)
            case MutationKind.REPLAY:
                return self._copy_recorded_value([(play.kind, play.path)], layout, value)
            case MutationKind.FORGE:
                return self._forge_value(layout, value)

    def _similar_fields(self, play: Mutation, layout: Layout) -> list[tuple[str, Path]]:
        """List the fields from which a replacement value can be copied.

        Half of the time, these are the fields with the same name as the mutated field. Otherwise they are the fields
        with the same type.
        """
        by_name = self.random.random() < 0.5
        return [
            (kind, path)
            for kind, fields in self._fields.items()
            if self._seen[kind]
            for path, other in fields.items()
            if (path[-1:] == play.path[-1:] if by_name else type(other) is type(layout))
        ]

    def _copy_recorded_value(self, donors: Sequence[tuple[str, Path]], layout: Layout, present: Any) -> Any:
        """Pick a replacement for the value `present` from the `donors` fields of recorded messages. Return `present` if
        no different value is found.
        """
        for _ in range(MAX_DONOR_ATTEMPTS if donors else 0):
            kind, path = self.random.choice(donors)
            if not self._seen[kind]:
                continue
            values = values_at_path(self._fields[kind][()], self.random.choice(self._seen[kind]), path)
            others = [value for value in values if value != present and matches_layout(layout, value)]
            if others:
                return self.random.choice(others)
        return present

    def _forge_value(self, layout: Layout, value: Any) -> Any:
        """Generate a well-formed value that is close to the current value, at a boundary, or random."""
        random = self.random
        match layout:
            case Integer(maximum):
                near = (value + 1, value + 1, value - 1, value + 2)
                far = (1, maximum, (maximum + 1) // 2, (maximum + 1) // 2 + value, random.randint(0, maximum))
                return random.choice([number for number in near + far if 0 <= number <= maximum])
            case Binary(shortest, longest):
                length = len(value) or min(WORD, longest)
                flipped = int.from_bytes(value, "big") ^ 1 << random.choice((0, random.randrange(8 * length)))
                same = (flipped.to_bytes(length, "big"), random.randbytes(length), b"\xff" * length)
                resized = [data for data in (value[:-1], value + b"\0") if shortest <= len(data) <= longest]
                return random.choice((*same, *resized))
            case Text(longest):
                return random.choice((f"{value}?", "\N{SNOWMAN}" * longest))[-longest:]
            case ListOf(item):
                invented = self._forge_value(item, random.choice(value) if value else _zero_value(item, None))
                return random.choice(([*value, invented], [invented], [*value, *value[:1]], value[::-1]))
            case Row(_, members):
                forged = random.randrange(len(members))
                return [
                    self._forge_value(member, entry) if index == forged else entry
                    for index, (member, entry) in enumerate(zip(members, value, strict=True))
                ]
            case Choice(options):
                option = random.choice([option for option in options if not isinstance(option, AbsentValue)])
                return self._forge_value(
                    option, value if matches_layout(option, value) else _zero_value(option, None)
                )
            case AbsentValue():
                return None


def _zero_value(layout: Layout, value: Any) -> Any:
    """Return the empty or zero value of a layout. If the layout is a `Choice`, use the option that matches `value`."""
    match layout:
        case Integer():
            return 0
        case Binary(shortest, _):
            return bytes(shortest)
        case Text():
            return ""
        case ListOf():
            return []
        case Row(_, members):
            return [_zero_value(member, None) for member in members]
        case Choice(options):
            present = [option for option in options if not isinstance(option, AbsentValue)]
            return _zero_value(
                next((option for option in present if matches_layout(option, value)), present[0]), value
            )
        case AbsentValue():
            return None


def _drop_omitted_entries(value: Any) -> Any:
    if isinstance(value, list):
        return [_drop_omitted_entries(entry) for entry in value if entry is not OMITTED]
    return value
