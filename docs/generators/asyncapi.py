"""Generates the AsyncAPI 3 description of the bus subjects and messages."""

from collections.abc import Mapping
from typing import Any

import yaml

from hourglass.bus.port import StreamSpec
from hourglass.cli.config.json_schema import attribute_docstrings, collapse_to_one_line
from messages import fields
from messages.fields import FieldCodec
from messages.subjects import PHASES, REQUEST_VERBS, RESPONSE_VERBS, RESPONSES, TASK_VERB, VERB_OF
from messages.types import PhaseRequest
from messages.wire import KINDS, MAX_MESSAGE_BYTES, MESSAGE_CODECS, VERSION

NOTE = "# Written by docs/generate.py from the code: change the code, then run `make docs`.\n"
HOUR_S = 3_600
DESCRIPTION = f"""\
The messages that operators' agents and aggregators exchange over NATS. Operations are described from the agent's
side; for an aggregator, swap send and receive. Each message is one msgpack map of at most {MAX_MESSAGE_BYTES:,} bytes.
A string with the format `binary` is a msgpack `bin`, and its length limits count bytes. See docs/protocol.md for the
signed digests and the message order.
"""
PARAMETERS = {
    "set": (
        "The operator set: the AVS address as 40 lower-case hexadecimal digits, a hyphen, and the operator set "
        "ID."
    ),
    "execution": "The execution ID or report ID, as 64 lower-case hexadecimal digits.",
    "task": "The task hash, as 64 lower-case hexadecimal digits.",
    "phase": "The phase index in decimal. It is 0 for report requests, and for responses about reports and tasks.",
    "operator": (
        "The responding operator's address, as 40 lower-case hexadecimal digits. Bus permissions prevent other "
        "nodes from publishing under this address."
    ),
}
TRACEPARENT = "The sender's W3C Trace Context within the execution's trace. Optional and unverified."
SHAPE_NAMES: Mapping[int, str] = {
    id(shape): name.lower() for name, shape in vars(fields).items() if isinstance(shape, FieldCodec)
}
"""Schema names of the shapes that `messages.fields` defines as constants, keyed by object ID."""


def description() -> str:
    """Return the contents of docs/reference/asyncapi.yaml."""
    verbs: dict[str, list[str]] = {TASK_VERB: [KINDS[PhaseRequest]]}
    for message, verb in VERB_OF.items():
        verbs.setdefault(verb, []).append(KINDS[message])
    streams = dict.fromkeys(REQUEST_VERBS, PHASES) | dict.fromkeys(RESPONSE_VERBS, RESPONSES)
    document = {
        "asyncapi": "3.0.0",
        "info": {
            "title": "Hourglass Workflow: the bus",
            "version": str(VERSION),
            "description": collapse_to_one_line(DESCRIPTION),
            "license": {"name": "MIT"},
        },
        "defaultContentType": "application/msgpack",
        "channels": {verb: _channel(verb, verbs[verb], stream) for verb, stream in streams.items()},
        "operations": {verb: _operation(verb, verbs[verb]) for verb in streams},
        "components": {
            "messages": {kind: _message(kind) for kind in MESSAGE_CODECS},
            "schemas": {
                SHAPE_NAMES[id(shape)]: _resolve_shapes(shape.schema)
                for shape in vars(fields).values()
                if id(shape) in SHAPE_NAMES
            },
            "parameters": {name: {"description": text} for name, text in PARAMETERS.items()},
        },
    }
    return NOTE + yaml.safe_dump(document, sort_keys=False, allow_unicode=True, width=110)


def _channel(verb: str, kinds: list[str], stream: StreamSpec) -> dict[str, Any]:
    names = ["set", "task"] if verb == TASK_VERB else ["set", "execution", "phase"]
    if verb in RESPONSE_VERBS:
        names.append("operator")
    return {
        "address": ".".join([verb, *(f"{{{name}}}" for name in names)]),
        "description": f"The stream {stream.name} retains these messages for {stream.max_age_s // HOUR_S} hours.",
        "messages": {kind: {"$ref": f"#/components/messages/{kind}"} for kind in kinds},
        "parameters": {name: {"$ref": f"#/components/parameters/{name}"} for name in names},
    }


def _operation(verb: str, kinds: list[str]) -> dict[str, Any]:
    return {
        "action": "send" if verb in RESPONSE_VERBS else "receive",
        "channel": {"$ref": f"#/channels/{verb}"},
        "messages": [{"$ref": f"#/channels/{verb}/messages/{kind}"} for kind in kinds],
    }


def _message(kind: str) -> dict[str, Any]:
    message_class, shapes = MESSAGE_CODECS[kind]
    descriptions = attribute_docstrings(message_class)
    body = {
        "type": "object",
        "required": [name for name, shape in shapes.items() if not shape.optional],
        "properties": {
            name: _field_schema(shape) | ({"description": descriptions[name]} if name in descriptions else {})
            for name, shape in shapes.items()
        },
    }
    return {
        "name": kind,
        "title": message_class.__name__,
        "summary": collapse_to_one_line(message_class.__doc__),
        "headers": {
            "type": "object",
            "properties": {"traceparent": {"type": "string", "description": TRACEPARENT}},
        },
        "payload": {
            "type": "object",
            "required": ["v", "t", "b"],
            "properties": {
                "v": {"const": VERSION, "description": "The protocol version."},
                "t": {"const": kind, "description": "The message type."},
                "b": body,
            },
        },
    }


def _field_schema(shape: FieldCodec) -> dict[str, Any]:
    """Return the schema of a field. A `$ref` allows no sibling keys, so it is wrapped in `allOf`."""
    name = SHAPE_NAMES.get(id(shape))
    plain: dict[str, Any] = _resolve_shapes(shape.schema)
    return plain if name is None else {"allOf": [{"$ref": f"#/components/schemas/{name}"}]}


def _resolve_shapes(schema: Any) -> Any:
    """Convert a schema to plain JSON data, replacing named shapes with `$ref` entries."""
    match schema:
        case FieldCodec():
            name = SHAPE_NAMES.get(id(schema))
            return (
                _resolve_shapes(schema.schema) if name is None else {"$ref": f"#/components/schemas/{name}"}
            )
        case Mapping():
            return {name: _resolve_shapes(value) for name, value in schema.items()}
        case list():
            return [_resolve_shapes(item) for item in schema]
        case plain:
            return plain
