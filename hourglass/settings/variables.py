"""Reads settings from environment variables.

`HOURGLASS_BUS__URL` sets `bus.url`. A double underscore descends into a section, a list (`HOURGLASS_WORKFLOWS__0`) or a
map, whose keys keep their case (`HOURGLASS_ENVIRONMENT__PRICE_FEED_URL`). String values are used verbatim, and other
values are parsed as YAML. Misspelled names are reported. Names without a double underscore may belong to other
programs: for example, Kubernetes sets HOURGLASS_API_PORT for a service named hourglass-api.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from enum import Enum
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from hourglass.settings.model_fields import (
    SettingPath,
    annotation_at,
    child_annotation,
    field_names,
    format_setting_path,
    is_list,
    is_map,
    is_optional,
    iter_setting_paths,
    suggest_setting,
    unwrap_annotation,
)
from hourglass.settings.yaml_text import YamlText, YamlTextError

PREFIX = "HOURGLASS_"
NESTING_SEPARATOR = "__"
NULL_VALUE = "null"
"""The value that unsets an optional setting."""
TYPO_SIMILARITY_CUTOFF = 0.85
"""The similarity, from 0 to 1, at which an unknown environment variable counts as a misspelled setting.

The cutoff applies only to variable names without a double underscore.
"""


@dataclass(frozen=True, slots=True)
class Override:
    """An environment variable that overrides a setting."""

    variable: str
    path: SettingPath
    value: object


@dataclass(frozen=True, slots=True)
class IgnoredVariable:
    """An environment variable that looks like a setting but has no effect, with the reason."""

    variable: str
    problem: str
    may_be_foreign: bool = False
    """True if the variable may belong to another program."""

    def __str__(self) -> str:
        return f"{self.variable}: {self.problem}"


def read_overrides(
    environment: Mapping[str, str], model: type[BaseModel]
) -> tuple[list[Override], list[IgnoredVariable]]:
    """Return the environment variables that override settings, and those that look like settings but have no effect.

    An override of a whole section is listed before the overrides of settings inside that section.
    """
    valid = []
    ignored = []
    for variable, text in environment.items():
        if not variable.startswith(PREFIX):
            continue
        match _parse_variable(variable, text, model):
            case Override() as parsed:
                valid.append(parsed)
            case IgnoredVariable() as parsed:
                ignored.append(parsed)
    # Sort list entries by index, because each entry may append to the list.
    return sorted(
        valid, key=lambda override: [part if isinstance(part, int) else 0 for part in override.path]
    ), ignored


def variable_name(model: type[BaseModel], path: SettingPath) -> str:
    """Return the name of the environment variable that sets `path`."""
    annotation: Any = model
    parts = []
    for part in path:
        parts.append(str(part) if is_map(annotation) else str(part).upper())
        annotation = child_annotation(annotation, part)
    return PREFIX + NESTING_SEPARATOR.join(parts)


def with_override(values: Any, path: SettingPath, value: object) -> Any:
    """Return a copy of `values` with the value at `path` replaced. Raises LookupError if the path cannot exist.

    The input is not mutated, because two settings may share a section through a YAML alias.
    """
    if not path:
        return value
    part = path[0]
    below = path[1:]
    if isinstance(part, int):
        entries = [] if values is None else values
        if not isinstance(entries, list) or part > len(entries):
            raise LookupError(part)
        entry = entries[part] if part < len(entries) else None
        return [*entries[:part], with_override(entry, below, value), *entries[part + 1 :]]
    block = {} if values is None else values
    if not isinstance(block, dict):
        raise LookupError(part)
    return {**block, part: with_override(block.get(part), below, value)}


def _parse_variable(variable: str, text: str, model: type[BaseModel]) -> Override | IgnoredVariable | None:
    words = variable.removeprefix(PREFIX).split(NESTING_SEPARATOR)
    path, annotation = _resolve_path(model, words)
    if annotation is None:
        return _describe_unknown_variable(variable, path, words, model)
    if text == "" and not is_map(annotation_at(model, path[:-1])):
        return IgnoredVariable(
            variable, f"it is empty: give `{format_setting_path(path)}` a value, or unset the variable."
        )
    try:
        return Override(variable, path, _parse_value(text, annotation))
    except YamlTextError as error:
        return IgnoredVariable(
            variable, f"the value of `{format_setting_path(path)}` is not valid YAML: {error.problem}."
        )


def _resolve_path(model: type[BaseModel], words: list[str]) -> tuple[SettingPath, Any]:
    """Return the path and the type annotation of the setting that an environment variable refers to.

    `words` are the parts of the variable's name. The annotation is None if the setting is unknown.
    """
    annotation: Any = model
    path: SettingPath = ()
    for number, word in enumerate(words):
        if is_map(annotation):
            return (*path, NESTING_SEPARATOR.join(words[number:])), child_annotation(annotation, word)
        # Require upper case. If several spellings were accepted, their order in the environment would decide the value.
        named: str | int | None = next(
            (name for name in field_names(annotation) if name.upper() == word), None
        )
        if is_list(annotation) and word.isascii() and word.isdigit():
            named = int(word)
        if named is None:
            return (*path, word.lower()), None
        path = (*path, named)
        annotation = child_annotation(annotation, named)
    return path, annotation


def _parse_value(text: str, annotation: Any) -> object:
    if is_optional(annotation) and text == NULL_VALUE:
        return None
    kind = unwrap_annotation(annotation)
    if isinstance(kind, type) and issubclass(kind, str | Path | Enum):
        return text
    return YamlText.read(text).values


def _describe_unknown_variable(
    variable: str, path: SettingPath, words: list[str], model: type[BaseModel]
) -> IgnoredVariable | None:
    if len(words) == 1:
        flat = {
            "_".join(map(str, setting_path)).upper(): setting_path
            for setting_path in iter_setting_paths(model)
        }
        close = get_close_matches(words[0], flat, n=1, cutoff=TYPO_SIMILARITY_CUTOFF)
        suggestion = variable_name(model, flat[close[0]]) if close else None
        return (
            None
            if suggestion is None
            else IgnoredVariable(variable, f"unknown setting; did you mean {suggestion}?", True)
        )
    suggested_path = suggest_setting(model, path)
    advice = "`hourglass config schema` lists all settings."
    if suggested_path is not None:
        advice = f"did you mean {NESTING_SEPARATOR.join((variable_name(model, suggested_path), *words[len(path) :]))}?"
    return IgnoredVariable(variable, f"unknown setting `{format_setting_path(path)}`; {advice}")
