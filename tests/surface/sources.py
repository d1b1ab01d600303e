"""The modules of the checkout in the current folder."""

import ast
import importlib
import sys
from enum import Enum
from functools import cache
from pathlib import Path, PurePath
from types import ModuleType

NOT_LIBRARY = {"templates", "examples", "__main__", "sitecustomize"}
"""Importing these runs a program, or needs a project."""


@cache
def packages() -> frozenset[str]:
    """Return the names of the top-level packages."""
    return frozenset(path.parent.name for path in Path().glob("*/__init__.py"))


def is_project_code(value: object) -> bool:
    """True if the checkout defines this function or class."""
    return str(getattr(value, "__module__", "")).partition(".")[0] in packages()


@cache
def project_modules() -> list[ModuleType]:
    """Import and return all modules."""
    paths = sorted(path.with_suffix("") for package in packages() for path in Path(package).rglob("*.py"))
    names = (
        ".".join(path.parts).removesuffix(".__init__") for path in paths if not NOT_LIBRARY & {*path.parts}
    )
    modules = [importlib.import_module(name) for name in names]
    foreign = [module for module in modules if not Path(str(module.__file__)).is_relative_to(Path.cwd())]
    assert not foreign, f"imported from outside {Path.cwd()}: {foreign}"
    return modules


@cache
def module_tree(name: str) -> ast.Module:
    """Parse an imported module."""
    return ast.parse(Path(str(sys.modules[name].__file__)).read_bytes())


def stable_repr(value: object) -> str:
    """Spell a default value without memory addresses, module names or this machine's paths."""
    match value:
        case Enum():
            return stable_repr(value.value)
        case PurePath():
            return repr(str(value).replace(str(Path.home()), "~").replace(str(Path.cwd()), "."))
        case float() if value.is_integer():
            return repr(int(value))
        case bytes() if value and not any(value):
            return f"bytes({len(value)})"
        case None | int() | float() | str() | bytes():
            return repr(value)
        case list() | tuple():
            return f"[{', '.join(map(stable_repr, value))}]"
    name = getattr(value, "name", None) or getattr(value, "__name__", None)
    return name if isinstance(name, str) else type(value).__name__
