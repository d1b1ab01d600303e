"""Documented Python names, with their members and signatures."""

import dataclasses
import importlib
import inspect
import re
from collections.abc import Iterator
from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import Any

from surface.entries import REQUIRES, read_snapshot
from surface.sources import is_project_code, stable_repr

EXPORTING = ("hourglass", "hourglass.client")
"""All of these modules' `__all__` is public."""
DOCUMENTS = (
    "README.md",
    "docs/**/*.md",
    "examples/**/*.md",
    "examples/**/*.py",
    "hourglass/templates/**/*.md",
    "hourglass/templates/**/*.py",
    "deploy/devkit/**/*.py",
)
IMPORT = re.compile(r"from (hourglass[\w.]*) import (?:\(([^)]*)\)|([\w, ]+))")
REFERENCE = re.compile(r"`from (hourglass[\w.]*) import …`|^### `(\w+)`", re.MULTILINE)


def entries() -> Iterator[tuple[str, str]]:
    """Describe all names that are documented now or were recorded before: a name outlives its example."""
    text = "\n".join(
        path.read_text("utf-8") for pattern in DOCUMENTS for path in sorted(Path().glob(pattern))
    )
    recorded = read_snapshot().get("python", {})
    names = {*_documented(text), *map(_root, recorded)}
    for qualified in sorted(names):
        module, _, name = qualified.partition(":")
        try:
            value = getattr(importlib.import_module(module), name)
        except ImportError, AttributeError:
            continue
        yield from _described(qualified, value)
        # Most classes are only returned to programs, and their constructors are internal.
        if inspect.isclass(value) and (
            f"{qualified}(){REQUIRES}" in recorded or re.search(rf"\b{name}\(", text)
        ):
            with suppress(ValueError):  # inherited from a builtin
                yield from _signature(qualified, value)
        if inspect.isclass(value):
            yield from _members(qualified, value)


def _root(key: str) -> str:
    module, _, rest = key.partition(":")
    return f"{module}:{re.split(r'[.( ]', rest)[0]}"


def _documented(text: str) -> Iterator[str]:
    for module in EXPORTING:
        yield from (f"{module}:{name}" for name in importlib.import_module(module).__all__)
    for module, enclosed, plain in IMPORT.findall(text):
        yield from (f"{module}:{item.split()[0]}" for item in (enclosed or plain).split(",") if item.strip())
    section = ""
    for module, name in REFERENCE.findall(Path("docs/reference/python.md").read_text("utf-8")):
        section = module or section
        if name:
            yield f"{section}:{name}"


def _described(name: str, value: Any) -> Iterator[tuple[str, str]]:
    if inspect.isclass(value):
        yield name, "class"
        if issubclass(value, BaseException):
            yield from ((f"{name} extends {base.__name__}", "") for base in value.__mro__[1:-2])
    elif inspect.isroutine(value):
        is_async = inspect.iscoroutinefunction(value)
        yield name, "async function" if is_async else "function"
        yield from _signature(name, value)
    else:
        yield name, "value"


def _members(name: str, owner: Any) -> Iterator[tuple[str, str]]:
    if issubclass(owner, Enum):
        for member, value in owner.__members__.items():
            yield f"{name}.{member}", stable_repr(value.value) if isinstance(value.value, int) else "member"
        return
    fields = dataclasses.fields(owner) if dataclasses.is_dataclass(owner) else ()
    yield from ((f"{name}.{field.name}", "value") for field in fields if field.repr and field.name[0] != "_")
    members = {member for base in owner.__mro__ if is_project_code(base) for member in vars(base)}
    for member in members - {field.name for field in fields}:
        if not member.startswith("_"):
            yield from _described(f"{name}.{member}", getattr(owner, member))


def _signature(name: str, function: Any) -> Iterator[tuple[str, str]]:
    parameters = [item for item in inspect.signature(function).parameters.values() if item.name != "self"]
    required = []
    for position, parameter in enumerate(parameters):
        if parameter.name.startswith("_"):
            continue
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{name}({'*' if parameter.kind is parameter.VAR_POSITIONAL else '**'})", ""
            yield from ((f"{name}({keyword})", "") for keyword in _unpacked(parameter.annotation))
            continue
        key = f"{name}({parameter.name})"
        yield key, ""
        if parameter.kind is not parameter.KEYWORD_ONLY:
            yield f"{key} position", str(position)
        if parameter.default is parameter.empty:
            required.append(parameter.name)
        else:
            yield f"{key} default", stable_repr(parameter.default)
    yield f"{name}(){REQUIRES}", " ".join(required)


def _unpacked(annotation: Any) -> list[str]:
    """Return the keywords of `**options: Unpack[SomeTypedDict]`."""
    return [
        key for kind in getattr(annotation, "__args__", ()) for key in getattr(kind, "__annotations__", ())
    ]
