"""Explains the import errors that a project's own `agent`, `aggregator` or `messages` module causes.

Hourglass installs top-level packages with these names, and Python imports one module per name. Many programs need
only one of the two, so a shared name is not an error. This module only describes imports that have already failed.
"""

import os
import sys
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from itertools import pairwise
from pathlib import Path
from traceback import walk_tb
from types import FrameType, ModuleType

INTERNAL_PACKAGES = ("agent", "aggregator", "messages")
"""Hourglass's top-level package names, which a project's own modules may also use."""
INSTALL_ROOT = Path(__file__).resolve().parents[2]


class NameClashError(ImportError):
    """Raised when Hourglass cannot import one of its packages, because another module has the same name."""


def describe_name_clash(error: BaseException) -> str:
    """Return the clash that caused an exception, with its remedy. Return "" if the exception has another cause."""
    if isinstance(error, NameClashError):
        return str(error)
    frames = [frame for frame, _ in walk_tb(error.__traceback__)]
    # Hourglass's import statement has executed the project's module, which can raise anything.
    for importer, imported in pairwise(frames):
        name = imported.f_globals.get("__name__")
        code = imported.f_code
        is_rival = name in INTERNAL_PACKAGES and code.co_name == "<module>" and not _is_our_frame(imported)
        if is_rival and _is_our_frame(importer):
            return _describe(str(name), code.co_filename)
    name = _module_of_error(error).partition(".")[0]
    if name not in INTERNAL_PACKAGES or not frames:
        return ""
    loaded = getattr(sys.modules.get(name), "__file__", None)
    if loaded is not None and not _is_our_file(loaded):
        return _describe(name, loaded) if _is_our_frame(frames[-1]) else ""
    # The reverse case: the project wanted its own module, and got Hourglass's package.
    rival = next(_find_rivals(name), None)
    return _describe(name, rival) if loaded and rival and not _is_our_frame(frames[-1]) else ""


def explain_name_clashes() -> None:
    """Make Hourglass's later imports raise NameClashError if a clash breaks them.

    The import hook is installed only in a process whose import path has a clashing module.
    """
    if _ExplainingFinder not in sys.meta_path and any(any(_find_rivals(name)) for name in INTERNAL_PACKAGES):
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _ExplainingFinder)


class _ExplainingFinder:
    """Hooks the importing modules, because Python consults no finder for a submodule of a plain `agent.py`."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name.startswith("hourglass.") else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _ExplainingLoader(name, spec.loader.path)
        return spec


class _ExplainingLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        try:
            super().exec_module(module)
        except NameClashError:
            raise
        except (Exception, SystemExit) as error:
            if clash := describe_name_clash(error):
                raise NameClashError(clash) from error
            raise


def _describe(name: str, file: str) -> str:
    return (
        f"The module `{name}` at {file.removesuffix(f'{os.sep}__init__.py')} clashes with Hourglass's own package "
        f"`{name}`, and Python can import only one of them. Rename the module, for example to `my_{name}`, or move "
        "it into a package."
    )


def _module_of_error(error: BaseException) -> str:
    if isinstance(error, AttributeError) and isinstance(error.obj, ModuleType):
        return error.obj.__name__
    return (error.name or "") if isinstance(error, ImportError) else ""


def _find_rivals(name: str) -> Iterator[str]:
    """Yield the files of other modules with this name on the import path, without executing them."""
    for entry in sys.path:
        for file in (os.path.join(entry, name, "__init__.py"), os.path.join(entry, f"{name}.py")):
            if os.path.isfile(file) and not _is_our_file(file):
                yield os.path.abspath(file)


def _is_our_frame(frame: FrameType) -> bool:
    file = frame.f_code.co_filename
    return os.path.isabs(file) and _is_our_file(file)


def _is_our_file(file: str) -> bool:
    path = Path(file).resolve()
    return any(path.is_relative_to(INSTALL_ROOT / name) for name in ("hourglass", *INTERNAL_PACKAGES))
