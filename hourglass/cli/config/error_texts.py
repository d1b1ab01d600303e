"""Formats settings validation errors. Each message gives the location and the fix, but never the value."""

import re
from datetime import date
from typing import Any

from pydantic import BaseModel, ValidationError

from hourglass.cli.config.given_settings import GivenSettings, texts_in
from hourglass.cli.config.model_fields import SettingPath, meant_by, names_in, part_at, section, spelled
from hourglass.cli.config.variables import INTO, variable_of

MAX_NAMED = 10
"""Maximum number of invalid settings reported at once."""
NAME = re.compile(r"[\w-]{1,42}")
"""Matches text that is safe to show as a setting name: an address fits, but a private key is too long."""
SUBJECT = re.compile(r"^\w+ (?=should )")
"""Matches the subject that starts a pydantic message, such as "Input", "String" or "Tuple"."""
WANTED: dict[str, str] = {
    "string_type": "should be text",
    "model_type": "should be a block of settings",
    "dict_type": "should be a block of names and values",
    "tuple_type": "should be a list",
    "path_type": "should be a path",
    **dict.fromkeys(("int_type", "int_parsing", "int_from_float"), "should be a whole number"),
    **dict.fromkeys(("float_type", "float_parsing"), "should be a number"),
    **dict.fromkeys(("bool_type", "bool_parsing"), "should be true or false"),
}


def error_texts(error: ValidationError, given: GivenSettings, model: type[BaseModel]) -> list[str]:
    """Return one message per invalid setting, up to `MAX_REPORTED_ERRORS`."""
    errors = error.errors(include_url=False)
    messages = [_sentence(detail, given, model) for detail in errors[:MAX_NAMED]]
    return (
        messages
        if len(errors) <= MAX_NAMED
        else [*messages, f"{len(errors) - MAX_NAMED} more settings are wrong."]
    )


def _sentence(error: Any, given: GivenSettings, model: type[BaseModel]) -> str:
    path: SettingPath = tuple(part for part in error["loc"] if part != "[key]")
    name = f"`{_spelled(path)}`" if path else "this"
    match error["type"]:
        case "extra_forbidden":
            return f"{given.nearest(path)}: {_unknown(path, model)}"
        case "missing":
            remedy = f"set {_variables(model, path)}" if given.file is None else "add it there"
            return f"{given.nearest(path)}: {name} is missing: {remedy}."
        case "value_error":
            # A rule that spans several settings may fail because of an environment variable, so name those variables.
            changed = ", ".join(given.variables_in(path)) if given.file else ""
            where = f"{given.nearest(path)}{f' with {changed}' if changed else ''}"
            subject = f"{name}: " if path else ""
            return f"{where}: {subject}{_without(error['input'], str(error['ctx']['error']))}."
        case "string_type" if isinstance(error["input"], int | float | date):
            return f"{given.nearest(path)}: {name} should be text: put it into quotes."
        case kind:
            expectation = WANTED.get(kind) or SUBJECT.sub("", _without(error["input"], error["msg"]))
            return f"{given.nearest(path)}: {name} {expectation}."


def _variables(model: type[BaseModel], path: SettingPath) -> str:
    """Return the environment variable for this setting. For a section, return the prefix of its variables."""
    inside = f"{INTO}…" if section(part_at(model, path)) else ""
    return f"{variable_of(model, path)}{inside}"


def _unknown(path: SettingPath, model: type[BaseModel]) -> str:
    suggestion = meant_by(model, path)
    if suggestion is not None:
        return f"unknown setting `{_spelled(path)}`; did you mean `{spelled(suggestion)}`?"
    return f"unknown setting `{_spelled(path)}`; there are {', '.join(names_in(part_at(model, path[:-1])))}."


def _spelled(path: SettingPath) -> str:
    return spelled(tuple(part if NAME.fullmatch(str(part)) else "…" for part in path))


def _without(value: object, message: str) -> str:
    """Remove quoted input values from a validation message, because they may be secret."""
    for text in texts_in(value):
        message = message.replace(repr(text), "…")
    return message
