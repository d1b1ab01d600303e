"""Builds a settings file's JSON schema from the models and their docstrings."""

import ast
import inspect
from itertools import pairwise
from types import ModuleType
from typing import Any

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import core_schema

from hourglass.cli.common.settings_models import SettingsKind, load_settings_model
from hourglass.settings.types import StrictModel


def build_schema(kind: SettingsKind) -> dict[str, Any]:
    """Build the JSON schema that editors use to complete and validate this type of settings file."""
    schema = load_settings_model(kind).model_json_schema(schema_generator=_SchemaGenerator)
    return {"$schema": _SchemaGenerator.schema_dialect, **schema}


def setting_descriptions(model: type[BaseModel]) -> dict[str, str]:
    """Return the docstring of each documented setting in a section, by setting name."""
    from aggregator.config import PaceConfig
    from aggregator.timing import TimingConfig

    if model is PaceConfig:
        # PaceConfig mirrors the fields of Pace, where they are documented.
        return attribute_docstrings(TimingConfig)
    descriptions: dict[str, str] = {}
    for base in reversed(model.__mro__):
        if issubclass(base, StrictModel):
            descriptions |= attribute_docstrings(base)
    return descriptions


class _SchemaGenerator(GenerateJsonSchema):
    """A schema generator that adds the settings' docstrings as descriptions and omits redundant titles."""

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def model_schema(self, schema: core_schema.ModelSchema) -> JsonSchemaValue:
        json_schema = super().model_schema(schema)
        model = schema["cls"]
        json_schema.pop("title", None)
        json_schema["description"] = collapse_to_one_line(model.__doc__)
        for name, description in setting_descriptions(model).items():
            if name in json_schema["properties"]:
                json_schema["properties"][name]["description"] = description
        return json_schema


def attribute_docstrings(owner: ModuleType | type) -> dict[str, str]:
    """Return the attribute docstrings of a class or module by name, each collapsed to one line."""
    body = ast.parse(inspect.getsource(owner)).body
    match body:
        case [ast.ClassDef(body=inside)]:
            body = inside
    docstrings = {}
    for statement, following in pairwise(body):
        match statement, following:
            case (
                ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)),
                ast.Expr(ast.Constant(str(text))),
            ):
                docstrings[name] = collapse_to_one_line(text)
    return docstrings


def collapse_to_one_line(text: str | None) -> str:
    """Collapse a docstring to a single line."""
    return " ".join((text or "").split())
