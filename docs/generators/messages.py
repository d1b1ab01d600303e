"""Generates the reference page of bus message fields. `asyncapi` generates the machine-readable equivalent."""

from collections.abc import Iterator, Mapping
from typing import Any

from generators.prose import NOTE, table
from hourglass.cli.config.json_schema import attribute_docstrings, collapse_to_one_line
from messages import fields
from messages.fields import MSGPACK_UINT, UINT32, FieldCodec
from messages.wire import MESSAGE_CODECS

COMPOSITE: Mapping[str, FieldCodec] = {
    "operator set": fields.OPERATOR_SET,
    "observation slot": fields.PHASE_SLOT,
    "observation slot of a task": fields.TASK_SLOT,
    "observation slot of a report": fields.REPORT_SLOT,
    "slot": fields.SLOT,
    "signed observation": fields.SIGNED_OBSERVATION,
    "certified tick": fields.CERTIFIED_TICK,
}
NAMES = {id(shape): name for name, shape in COMPOSITE.items()} | {
    id(fields.OBSERVATION_SLOT): "observation slot"
}
INTRODUCTION = """\
This page lists the body fields of each bus message. See [protocol.md](../protocol.md) for the encoding, the subjects
and the signed digests, and [asyncapi.yaml](asyncapi.yaml) for a machine-readable description.
"""


def page() -> str:
    """Return the contents of docs/reference/messages.md."""
    lines = [NOTE + "# Messages\n", INTRODUCTION]
    for kind, (message_class, shapes) in MESSAGE_CODECS.items():
        descriptions = attribute_docstrings(message_class)
        rows = [(f"`{name}`", _type(shape), descriptions.get(name, "")) for name, shape in shapes.items()]
        lines += [
            f"## `{kind}`\n",
            collapse_to_one_line(message_class.__doc__) + "\n",
            *table(("field", "type", "meaning"), rows),
        ]
    lines += [
        "## Composite values\n",
        "Each composite value is encoded as a list of exactly the following items.\n",
    ]
    lines += table(
        ("value", "items"), ((name, ", ".join(_items(composite))) for name, composite in COMPOSITE.items())
    )
    return "\n".join(lines)


def _type(shape: FieldCodec) -> str:
    name = NAMES.get(id(shape))
    return f"*{name}*" if name else _describe_schema(shape.schema)


def _describe_schema(schema: FieldCodec | Mapping[str, Any]) -> str:
    """Describe a schema in English. Raises ValueError for an unsupported schema."""
    match schema:
        case FieldCodec():
            return _type(schema)
        case {"oneOf": parts}:
            return " or ".join(map(_describe_schema, parts))
        case {"type": "null"}:
            return "nil"
        case {"type": "integer", "maximum": maximum}:
            return {UINT32: "uint32", MSGPACK_UINT: "uint64"}.get(maximum, f"integer up to {maximum:,}")
        case {"format": "binary", "minLength": minimum, "maxLength": maximum}:
            return f"{maximum} bytes" if minimum == maximum else f"up to {maximum:,} bytes"
        case {"type": "string", "maxLength": maximum}:
            return f"text of up to {maximum} characters"
        case {"items": FieldCodec() as item, "maxItems": maximum}:
            return f"list of up to {maximum:,}: {_type(item)}"
        case {"items": list() as parts}:
            return f"[{', '.join(_item(part) for part in parts)}]"
    raise ValueError(f"cannot describe the schema {schema}: add a case for it")


def _items(shape: FieldCodec) -> Iterator[str]:
    return map(_item, shape.schema["items"])


def _item(part: Mapping[str, Any]) -> str:
    return f"{part['title'].replace('_', ' ')} ({_describe_schema(part['allOf'][0])})"
