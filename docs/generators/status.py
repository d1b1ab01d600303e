"""Generates the JSON schemas of the nodes' `GET /status` responses."""

import json
from collections.abc import Callable
from typing import Any

from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import core_schema

from agent.node import AgentStatus
from aggregator.status_types import AggregatorStatus
from hourglass.cli.config.json_schema import attribute_docstrings, collapse_to_one_line

RESPONSE_TYPES: dict[str, Any] = {"agent": AgentStatus, "aggregator": AggregatorStatus}


def schema(node: str) -> Callable[[], str]:
    """Return a function that generates docs/reference/schemas/NODE-status.json."""

    def write() -> str:
        json_schema = TypeAdapter(RESPONSE_TYPES[node]).json_schema(
            schema_generator=_DocstringSchemaGenerator
        )
        return (
            json.dumps({"$schema": _DocstringSchemaGenerator.schema_dialect, **json_schema}, indent=2) + "\n"
        )

    return write


class _DocstringSchemaGenerator(GenerateJsonSchema):
    """A schema generator that uses docstrings as descriptions and omits redundant titles."""

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def typed_dict_schema(self, schema: core_schema.TypedDictSchema) -> JsonSchemaValue:
        json_schema, response_type = super().typed_dict_schema(schema), schema["cls"]
        json_schema.pop("title", None)
        json_schema["description"] = collapse_to_one_line(response_type.__doc__)
        for name, words in attribute_docstrings(response_type).items():
            json_schema["properties"][name]["description"] = words
        return json_schema
