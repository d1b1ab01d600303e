"""Inspects a settings model's type annotations to find its sections, lists, maps and scalar values."""

import re
from collections.abc import Iterable, Iterator
from difflib import get_close_matches
from types import UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from pydantic import BaseModel

SettingPath = tuple[str | int, ...]
"""The names and list indexes that lead to a setting."""
SAFE_NAME_PATTERN = re.compile(r"[\w-]{1,42}")
"""Matches text that is safe to print as a setting's name in an error.

The length limit allows an address and excludes a private key.
"""


def format_setting_path(path: SettingPath) -> str:
    """Format a setting's path as the documentation writes it, for example `operator_sets[0].avs`."""
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in path).removeprefix(".")


def format_safe_path(path: SettingPath) -> str:
    """Like `format_setting_path`, but hide each name that could be a secret."""
    return format_setting_path(
        tuple(part if SAFE_NAME_PATTERN.fullmatch(str(part)) else "…" for part in path)
    )


def setting_name(path: SettingPath) -> str:
    """Return the last name in a setting's path. For a list entry, this is the name of the list."""
    return next(part for part in reversed(path) if isinstance(part, str))


def is_optional(annotation: Any) -> bool:
    """Return True if the setting may be `null`."""
    return get_origin(annotation) in (UnionType, Union) and type(None) in get_args(annotation)


def unwrap_annotation(annotation: Any) -> Any:
    """Strip `None` and `Annotated` validators from a type annotation."""
    if is_optional(annotation):
        annotation = next(member for member in get_args(annotation) if member is not type(None))
    return get_args(annotation)[0] if get_origin(annotation) is Annotated else annotation


def is_list(annotation: Any) -> bool:
    """Return True if the setting is a variable-length list."""
    return get_origin(unwrap_annotation(annotation)) is tuple


def is_map(annotation: Any) -> bool:
    """Return True if the setting is a map with user-defined keys."""
    return get_origin(unwrap_annotation(annotation)) is dict


def section_model(annotation: Any) -> type[BaseModel] | None:
    """Return the model if the annotation is a settings section, otherwise None."""
    kind = unwrap_annotation(annotation)
    return kind if isinstance(kind, type) and issubclass(kind, BaseModel) else None


def child_annotation(annotation: Any, name: str | int) -> Any:
    """Return the type annotation of one field of a section, or of one entry of a list or map.

    Returns None if `name` is not a possible field, index or key.
    """
    if (model := section_model(annotation)) is not None:
        field = model.model_fields.get(str(name))
        return None if field is None else field.annotation
    if is_list(annotation) and isinstance(name, int):
        return get_args(unwrap_annotation(annotation))[0]
    return get_args(unwrap_annotation(annotation))[1] if is_map(annotation) else None


def annotation_at(annotation: Any, path: SettingPath) -> Any:
    """Return the annotation at the end of `path`, or None if the path cannot exist."""
    for part in path:
        annotation = child_annotation(annotation, part)
    return annotation


def field_names(annotation: Any) -> tuple[str, ...]:
    """Return a section's field names, or an empty tuple if the annotation is not a section."""
    block = section_model(annotation)
    return () if block is None else tuple(block.model_fields)


def iter_setting_paths(annotation: Any, path: SettingPath = ()) -> Iterator[SettingPath]:
    """Yield the path of every setting and section, without descending into lists."""
    for name in field_names(annotation):
        yield (*path, name)
        yield from iter_setting_paths(child_annotation(annotation, name), (*path, name))


def iter_setting_values(value: object, path: SettingPath = ()) -> Iterator[tuple[SettingPath, object]]:
    """Yield (path, value) for every section, list and scalar in the settings, parents first."""
    yield path, value
    parts: Iterable[tuple[str | int, object]] = (
        value if isinstance(value, BaseModel) else enumerate(value) if isinstance(value, tuple) else ()
    )
    if isinstance(value, dict):
        parts = ((name, part) for name, part in value.items() if isinstance(part, BaseModel))
    for name, part in parts:
        yield from iter_setting_values(part, (*path, name))


def suggest_setting(model: type[BaseModel], path: SettingPath) -> SettingPath | None:
    """Suggest the setting that a misspelled path refers to: a similar name, or the same name in another section."""
    block = path[:-1]
    name = str(path[-1])
    for close in get_close_matches(name, field_names(annotation_at(model, block)), n=1):
        return (*block, close)
    return next((candidate for candidate in iter_setting_paths(model) if candidate[-1] == name), None)
