"""Formats settings validation errors. Each message gives the location and the fix, but never the value."""

import re
from datetime import date
from typing import Any

from pydantic import BaseModel, ValidationError

from hourglass.settings.doubts import explain_variable_reference, has_variable_reference
from hourglass.settings.model_fields import (
    SettingPath,
    annotation_at,
    field_names,
    format_safe_path,
    format_setting_path,
    section_model,
    suggest_setting,
)
from hourglass.settings.raw_settings import FileLocation, RawSettings, iter_strings
from hourglass.settings.variables import NESTING_SEPARATOR, variable_name

MAX_REPORTED_ERRORS = 10
"""Maximum number of invalid settings reported at once."""
PYDANTIC_SUBJECT_PATTERN = re.compile(r"^\w+ (?=should )")
"""Matches the first word of a pydantic error message, such as "Input" in "Input should be a valid list"."""
TYPE_ERROR_MESSAGES: dict[str, str] = {
    "string_type": "should be text",
    "model_type": "should be a block of settings",
    "dict_type": "should be a block of names and values",
    "tuple_type": "should be a list",
    "path_type": "should be a path",
    **dict.fromkeys(("int_type", "int_parsing", "int_from_float"), "should be a whole number"),
    **dict.fromkeys(("float_type", "float_parsing"), "should be a number"),
    **dict.fromkeys(("bool_type", "bool_parsing"), "should be true or false"),
}


def error_texts(error: ValidationError, given: RawSettings, model: type[BaseModel]) -> list[str]:
    """Return one message per invalid setting, up to `MAX_REPORTED_ERRORS`."""
    errors = error.errors(include_url=False)
    messages = [_format_error(detail, given, model) for detail in errors[:MAX_REPORTED_ERRORS]]
    if given.file is not None and given.text is not None and (space := given.text.invisible_space):
        messages.insert(0, f"{FileLocation(given.file, space.place)}: {space.problem}.")
    return (
        messages
        if len(errors) <= MAX_REPORTED_ERRORS
        else [*messages, f"{len(errors) - MAX_REPORTED_ERRORS} more settings are wrong."]
    )


def _format_error(error: Any, given: RawSettings, model: type[BaseModel]) -> str:
    path: SettingPath = tuple(part for part in error["loc"] if part != "[key]")
    name = f"`{format_safe_path(path)}`" if path else "this"
    origin = given.nearest_origin(path)
    match error["type"]:
        case "extra_forbidden":
            return f"{origin}: {_format_unknown_setting(path, model)}"
        case "missing":
            remedy = f"set {_variable_hint(model, path)}" if given.file is None else "add it there"
            return f"{origin}: {name} is missing: {remedy}."
        case _ if path and has_variable_reference(error["input"]):
            return f"{origin}: {name} {explain_variable_reference(given, model, path)}."
        case _ if given.text is not None and (line := given.text.find_closing_quote(path)):
            return (
                f"{origin}: the quote that opens the value of {name} closes only in line {line}: "
                "add the missing quotes."
            )
        case "value_error":
            # A rule that spans several settings may fail because of an environment variable, so name those variables.
            changed = ", ".join(given.overrides_in_section(path)) if given.file else ""
            where = f"{origin}{f' with {changed}' if changed else ''}"
            subject = f"{name}: " if path else ""
            return f"{where}: {subject}{_redact_values(error['input'], str(error['ctx']['error']))}."
        case "string_type" if isinstance(error["input"], int | float | date):
            return f"{origin}: {name} should be text: put it into quotes."
        case kind:
            expectation = TYPE_ERROR_MESSAGES.get(kind) or PYDANTIC_SUBJECT_PATTERN.sub(
                "", _redact_values(error["input"], error["msg"])
            )
            return f"{origin}: {name} {expectation}."


def _variable_hint(model: type[BaseModel], path: SettingPath) -> str:
    """Return the environment variable for this setting. For a section, return the prefix of its variables."""
    inside = f"{NESTING_SEPARATOR}…" if section_model(annotation_at(model, path)) else ""
    return f"{variable_name(model, path)}{inside}"


def _format_unknown_setting(path: SettingPath, model: type[BaseModel]) -> str:
    problem = f"unknown setting `{format_safe_path(path)}`"
    if (suggestion := suggest_setting(model, path)) is not None:
        return f"{problem}; did you mean `{format_setting_path(suggestion)}`?"
    return f"{problem}; there are {', '.join(field_names(annotation_at(model, path[:-1])))}."


def _redact_values(value: object, message: str) -> str:
    """Remove quoted input values from a validation message, because they may be secret."""
    for text in iter_strings(value):
        message = message.replace(repr(text), "…")
    return message
