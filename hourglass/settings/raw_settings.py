"""A node's raw settings from its file and the environment, before validation.

`HOURGLASS_BUS__URL` sets `bus.url`. A double underscore descends into a section, a list (`HOURGLASS_WORKFLOWS__0`) or a
map, whose keys keep their case (`HOURGLASS_ENVIRONMENT__PRICE_FEED_URL`). String values are used verbatim, and other
values are parsed as YAML. Misspelled names are reported. Names without a double underscore may belong to other
programs: for example, Kubernetes sets HOURGLASS_API_PORT for a service named hourglass-api.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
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
from hourglass.settings.yaml_text import TextPosition, YamlText, YamlTextError

PREFIX = "HOURGLASS_"
NESTING_SEPARATOR = "__"
NULL_VALUE = "null"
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


@dataclass(frozen=True, slots=True)
class FileLocation:
    """A location in a settings file."""

    file: Path
    place: TextPosition | None
    """The line and column, or None to refer to the whole file."""

    def __str__(self) -> str:
        where = "" if self.place is None else f", line {self.place.line}, column {self.place.column}"
        return f"{self.file}{where}"


@dataclass(frozen=True, slots=True)
class RawSettings:
    """Unvalidated settings values, with the source of each."""

    values: object
    file: Path | None
    text: YamlText | None = None
    variables: Mapping[SettingPath, str] = field(default_factory=dict)
    """The name of the environment variable that overrides each setting, by setting path."""
    ignored_variables: tuple[IgnoredVariable, ...] = ()
    """Environment variables that look like settings but have no effect."""
    allows_overrides: bool = False
    """True for a node's settings, which environment variables can override."""

    def with_overrides(self, environment: Mapping[str, str], model: type[BaseModel]) -> "RawSettings":
        """Return a copy of these settings with the environment variable overrides applied."""
        values = self.values
        variables = {}
        overrides, unfit = read_overrides(environment, model)
        for override in overrides:
            try:
                values = with_override(values, override.path, override.value)
            except LookupError:
                problem = f"`{format_setting_path(override.path)}` does not fit the other settings."
                unfit.append(IgnoredVariable(override.variable, problem))
            else:
                variables[override.path] = override.variable
        # A variable referenced by a setting, such as the value of `password_env`, is not itself a setting.
        named = set(iter_strings(values))
        unfit = [ignored for ignored in unfit if ignored.variable not in named]
        return RawSettings(values, self.file, self.text, variables, tuple(unfit), allows_overrides=True)

    def origin(self, path: SettingPath) -> FileLocation | str | None:
        """Return the file location or environment variable that sets `path`, or None if the default applies."""
        for length in range(len(path), 0, -1):
            if path[:length] in self.variables:
                return self.variables[path[:length]]
        place = None if self.text is None else self.text.position_of(path)
        return None if place is None or self.file is None else FileLocation(self.file, place)

    def nearest_origin(self, path: SettingPath) -> FileLocation | str:
        """Return the source of the setting, or else the source of its closest enclosing section."""
        for length in range(len(path), 0, -1):
            if (origin := self.origin(path[:length])) is not None:
                return origin
        return "the environment" if self.file is None else FileLocation(self.file, None)

    def overrides_in_section(self, path: SettingPath) -> list[str]:
        """Return the environment variables that override settings inside the section at `path`."""
        return [
            name
            for setting_path, name in self.variables.items()
            if setting_path[: len(path)] == path and setting_path != path
        ]


def iter_strings(values: object) -> Iterator[str]:
    """Yield every string in a nested structure. Nodes shared through YAML aliases are visited once."""
    return (value for _, value in iter_leaves(values) if isinstance(value, str))


def iter_leaves(values: object) -> Iterator[tuple[SettingPath, object]]:
    """Yield the path and value of every scalar. Blocks shared through YAML aliases are visited once."""
    pending: list[tuple[SettingPath, object]] = [((), values)]
    seen = set()
    while pending:
        path, value = pending.pop()
        if not isinstance(value, dict | list):
            yield path, value
        elif id(value) not in seen:
            seen.add(id(value))
            parts = list(value.items() if isinstance(value, dict) else enumerate(value))
            pending += [((*path, name), part) for name, part in reversed(parts)]
