"""Loads a project's files in a long-running program as a new process would load them."""

import importlib
import importlib.util
import linecache
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType

from hourglass.project.contract_addresses import (
    CHAIN,
)
from hourglass.project.executed_files import executed_files
from hourglass.project.name_clashes import INTERNAL_PACKAGES
from hourglass.project.workflow_files import pop_modules

KEPT_MODULES = frozenset({"__main__", "hourglass", *INTERNAL_PACKAGES, *sys.stdlib_module_names})


@contextmanager
def fresh_imports(folder: Path, chain_id: int) -> Iterator[None]:
    """Execute the project's files again when the block imports them, and look up contracts on this chain.

    A program may have imported a file before it was edited, or another project's file of the same name. A definition
    from such a module would not match the bundle. The program's own modules are restored afterwards, so the block must
    not await.
    """
    root = folder.resolve()
    path = sys.path.copy()
    chain = os.environ.get(CHAIN)
    importlib.invalidate_caches()
    linecache.checkcache()
    hidden = _pop_project_modules(root)
    sys.path.insert(0, str(root))
    os.environ[CHAIN] = str(chain_id)
    try:
        with executed_files.emptied():
            yield
    finally:
        _pop_project_modules(root)
        sys.modules.update(hidden)
        sys.path[:] = path
        if chain is None:
            del os.environ[CHAIN]
        else:
            os.environ[CHAIN] = chain


def _pop_project_modules(root: Path) -> dict[str, ModuleType]:
    """Remove the modules that come from the project, or that have the name of one of its top-level modules."""
    packages = {name.partition(".")[0] for name in sys.modules} - KEPT_MODULES
    return pop_modules({package for package in packages if _belongs_to_project(package, root)})


def _belongs_to_project(package: str, root: Path) -> bool:
    members = getattr(sys.modules.get(package), "__dict__", {})
    location = members.get("__file__") or next(iter(members.get("__path__") or ()), None)
    if not isinstance(location, str) or {"site-packages", "dist-packages"} & {*Path(location).parts}:
        return False
    return (
        Path(location).resolve().is_relative_to(root)
        or PathFinder.find_spec(package, [str(root)]) is not None
    )
