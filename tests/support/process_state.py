"""Restores what belongs to the whole process, so that no test depends on the tests that ran before it.

`tests/conftest.py` applies `isolated` to each file and to each test. What a module's fixture sets up therefore lasts
until the end of the file.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType

import hourglass
from hourglass.project.contract_addresses import _returned_addresses, requested_contracts
from hourglass.project.contract_objects import loaded_abis, loaded_declarations, requested_abi_files
from hourglass.project.executed_files import executed_files

REPOSITORY = Path(hourglass.__file__).parents[1]
REGISTRIES = (_returned_addresses, requested_contracts, loaded_abis, loaded_declarations, requested_abi_files)
STATEFUL_CACHES = (
    ("hourglass.chain.reverts.other_errors", "_project_contracts"),
    ("hourglass.chain.tables.copies", "_warn_once"),
    ("hourglass.project.stated_rules", "find_rules_of"),
    ("hourglass.secrets.files", "read_secret_variable"),
    ("hourglass.settings.loading", "_print_once"),
)
"""The cached functions that read files or the environment, or that act only on their first call."""


@contextmanager
def isolated() -> Iterator[None]:
    """Undo the block's changes to the environment and the working directory, and unload its projects."""
    with _restored_environment(), _restored_imports(), _restored_registries():
        yield


@contextmanager
def _restored_environment() -> Iterator[None]:
    # Decoding every variable for every test would take longer than many tests.
    folder, variables = Path.cwd(), os.environ._data.copy()
    try:
        yield
    finally:
        os.chdir(folder)
        for name in os.environ._data.keys() - variables.keys():
            del os.environb[name]
        os.environb.update(variables.items() - os.environ._data.items())


@contextmanager
def _restored_imports() -> Iterator[None]:
    path, finders, modules = sys.path.copy(), sys.meta_path.copy(), sys.modules.copy()
    try:
        yield
    finally:
        sys.path[:] = path
        # A library installs its import hook only once, so it must keep the hook.
        sys.meta_path[:] = [
            finder
            for finder in sys.meta_path
            if finder in finders or not finder.__module__.startswith("hourglass.")
        ]
        if sys.modules != modules:
            _unload_projects(modules)


def _unload_projects(earlier: dict[str, ModuleType]) -> None:
    changed = {name: module for name, module in sys.modules.copy().items() if earlier.get(name) is not module}
    projects = {name for name, module in changed.items() if "." not in name and _is_project(module)}
    for name in changed:
        if name.partition(".")[0] in projects:
            del sys.modules[name]
            if name in earlier:
                sys.modules[name] = earlier[name]


def _is_project(module: object) -> bool:
    """Return True for a top-level module that is neither installed nor in a folder of the import path."""
    members = getattr(module, "__dict__", {})
    # A namespace package's `__path__` would search the restored import path again.
    folders = getattr(members.get("__path__"), "_path", members.get("__path__"))
    if not (location := next(iter(folders or ()), None) or members.get("__file__")):
        return False
    parent = Path(location).parent
    is_installed = any(map(parent.is_relative_to, (sys.prefix, sys.base_prefix)))
    return not is_installed and parent != REPOSITORY and str(parent) not in sys.path


@contextmanager
def _restored_registries() -> Iterator[None]:
    contents = [registry.copy() for registry in REGISTRIES]
    files, expires = executed_files._files.copy(), executed_files.expires
    try:
        yield
    finally:
        for registry, content in zip(REGISTRIES, contents, strict=True):
            registry.clear()
            registry.update(content)
        executed_files._files, executed_files.expires = files, expires
        for module, function in STATEFUL_CACHES:
            if cached := getattr(sys.modules.get(module), function, None):
                cached.cache_clear()
        if supervisor := sys.modules.get("agent.host.supervisor"):
            supervisor.HOST_STARTS.failure = None
