"""Finds the settings that a model accepts, by its annotations: sections, lists, maps and single values."""

from collections.abc import Iterator
from difflib import get_close_matches
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import BaseModel

SettingPath = tuple[str | int, ...]
"""The names and list indexes that lead to a setting."""


def spelled(path: SettingPath) -> str:
    """A setting's path as in the documentation: `operator_sets[0].avs`."""
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in path).removeprefix(".")


def name_of(path: SettingPath) -> str:
    """A setting's own name; for an entry of a list, the list's."""
    return next(part for part in reversed(path) if isinstance(part, str))


def is_optional(annotation: Any) -> bool:
    """Whether the setting may be `null`."""
    return get_origin(annotation) in (UnionType, Union) and type(None) in get_args(annotation)


def required(annotation: Any) -> Any:
    """The annotation without `None` and validation rules."""
    if is_optional(annotation):
        annotation = next(one for one in get_args(annotation) if one is not type(None))
    return get_args(annotation)[0] if get_origin(annotation) is Annotated else annotation


def is_list(annotation: Any) -> bool:
    """Whether the setting is a list of any length."""
    return get_origin(required(annotation)) is tuple


def is_map(annotation: Any) -> bool:
    """Whether the user chooses the names in it."""
    return get_origin(required(annotation)) is dict


def section(annotation: Any) -> type[BaseModel] | None:
    """The model of a block with fixed names."""
    kind = required(annotation)
    return kind if isinstance(kind, type) and issubclass(kind, BaseModel) else None


def part_of(annotation: Any, name: str | int) -> Any:
    """The annotation of the part with this name or index; None if it can't exist."""
    if (model := section(annotation)) is not None:
        field = model.model_fields.get(str(name))
        return None if field is None else field.annotation
    if is_list(annotation) and isinstance(name, int):
        return get_args(required(annotation))[0]
    return get_args(required(annotation))[1] if is_map(annotation) else None


def part_at(annotation: Any, path: SettingPath) -> Any:
    """The same for a whole path."""
    for part in path:
        annotation = part_of(annotation, part)
    return annotation


def names_in(annotation: Any) -> tuple[str, ...]:
    """The names in a block; none if it is not a block."""
    block = section(annotation)
    return () if block is None else tuple(block.model_fields)


def settings_of(annotation: Any, path: SettingPath = ()) -> Iterator[SettingPath]:
    """All settings outside lists, with blocks."""
    for name in names_in(annotation):
        yield (*path, name)
        yield from settings_of(part_of(annotation, name), (*path, name))


def values_in(value: object, path: SettingPath = ()) -> Iterator[tuple[SettingPath, object]]:
    """Each block, list and single value in these settings with its path, before its own parts."""
    yield path, value
    parts = value if isinstance(value, BaseModel) else enumerate(value) if isinstance(value, tuple) else ()
    for name, part in parts:
        yield from values_in(part, (*path, name))


def meant_by(model: type[BaseModel], path: SettingPath) -> SettingPath | None:
    """The existing setting that a misspelled one most likely means: similar, or with the same name elsewhere."""
    block, name = path[:-1], str(path[-1])
    for close in get_close_matches(name, names_in(part_at(model, block)), n=1):
        return (*block, close)
    return next((one for one in settings_of(model) if one[-1] == name), None)
