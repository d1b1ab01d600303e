"""A node's raw settings from its file and the environment, before validation."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pydantic import BaseModel

from hourglass.settings.model_fields import (
    SettingPath,
    format_setting_path,
)
from hourglass.settings.variables import IgnoredVariable, read_overrides, with_override
from hourglass.settings.yaml_text import TextPosition, YamlText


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

    def with_overrides(self, environment: Mapping[str, str], model: type[BaseModel]) -> RawSettings:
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
