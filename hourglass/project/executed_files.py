"""Tracks the project files that this process has executed, so that each runs only once under any module name."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType

from hourglass.project.contract_addresses import (
    ADDRESSES,
    CHAIN,
    LOCAL_CHAIN,
    project_folder,
    requested_contracts,
)
from hourglass.project.contract_objects import requested_abi_files
from hourglass.project.stated_rules import read_rules
from hourglass.workflow.authoring.workflow import Workflow


@dataclass(frozen=True, slots=True)
class _ExecutedModule:
    module: ModuleType
    contracts: frozenset[tuple[Path, str]]
    """The (project folder, contract name) pairs that were looked up while the module ran."""
    abi_files: frozenset[Path]
    inputs: object
    """A snapshot of the module's source, the environment, its addresses, ABIs and rules, taken after the module ran. A
    change makes the cached module outdated.
    """

    def use(self) -> ModuleType:
        """Return the module, and record its lookups as if it had run again."""
        requested_contracts.update(self.contracts)
        requested_abi_files.update(self.abi_files)
        return self.module


class UncachedLoader(SourceFileLoader):
    """Compiles a file without its `.pyc`, which misses an edit that keeps the size and the second of modification.

    A command would otherwise register the earlier code's definition for the edited code's bundle.
    """

    def get_code(self, fullname: str) -> CodeType:
        """Compile the source."""
        return self.source_to_code(self.get_data(self.path), self.path)


class ExecutedFiles:
    """A cache of modules by file path, and an import hook that serves imports from the cache.

    In a CLI command, a cached module expires when its source, its rules, the environment or `addresses.json` changes.
    For example, `hourglass dev` reloads a workflow after deploying contracts, and it must then see the new addresses.
    """

    def __init__(self) -> None:
        self.expires = True
        self._files: dict[Path, _ExecutedModule] = {}
        self._project: tuple[Path, ...] = ()
        """The folders of the project that a command is loading."""

    @property
    def paths(self) -> list[Path]:
        """The files that were executed."""
        return list(self._files)

    def get_cached_module(self, path: Path) -> ModuleType | None:
        """Return the module of this resolved path, or None if the file has to be executed."""
        executed = self._find_current(path)
        return None if executed is None else executed.use()

    def _find_current(self, path: Path) -> _ExecutedModule | None:
        executed = self._files.get(path)
        if executed is None or (
            self.expires
            and executed.inputs != _snapshot_module_inputs(path, executed.contracts, executed.abi_files)
        ):
            return None
        return executed

    @contextmanager
    def emptied(self) -> Iterator[None]:
        """Use an empty cache inside the `with` block, and the present one again afterwards."""
        files = self._files
        self._files = {}
        try:
            yield
        finally:
            self._files = files

    @contextmanager
    def record_modules(self, path: Path | None = None, import_roots: Sequence[str] = ()) -> Iterator[None]:
        """Cache the modules that are imported inside the `with` block. Only modules that contain a workflow, and the
        module at `path`, are cached. The files under `import_roots` count as the project's.
        """
        if self not in sys.meta_path:
            sys.meta_path.insert(sys.meta_path.index(PathFinder), self)
        before = dict(sys.modules)
        outer = self._project
        if self.expires:
            folder = project_folder(Path.cwd() if path is None else path.parent)
            self._project = (folder, *map(Path, import_roots))
        try:
            yield
        finally:
            self._project = outer
        for name, module in list(sys.modules.items()):
            if before.get(name) is module or not isinstance(module, ModuleType):
                continue
            members = vars(module)
            if not isinstance(file := members.get("__file__"), str):
                continue
            has_workflow = any(issubclass(type(value), Workflow) for value in members.values())
            if has_workflow or Path(file) == path:
                source = Path(file).resolve()
                contracts = frozenset(requested_contracts)
                if source not in self._files or self._files[source].module is not module:
                    abi_files = frozenset(requested_abi_files)
                    self._files[source] = _ExecutedModule(
                        module, contracts, abi_files, _snapshot_module_inputs(source, contracts, abi_files)
                    )

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        """Find the cached module for an import, so that its file is not executed again.

        While a command loads a project, the project's other files are compiled from source.

        Returns None if `target` is set, because `importlib.reload` must execute the file.
        """
        stem = name.rpartition(".")[2]
        may_be_cached = any(file.stem == stem for file in self._files)
        if target is not None or not (may_be_cached or self._project):
            return None
        if (spec := PathFinder.find_spec(name, path)) is None or spec.origin is None:
            return None
        # Only the loader uses the module, because a caller may merely ask whether the name is taken.
        if may_be_cached and (executed := self._find_current(Path(spec.origin).resolve())):
            return ModuleSpec(name, _AliasLoader(executed), origin=executed.module.__file__)
        return self.from_source(spec)

    def from_source(self, spec: ModuleSpec | None) -> ModuleSpec | None:
        """Make a module bypass its `.pyc`, if it belongs to the project that a command is loading."""
        if spec and type(spec.loader) is SourceFileLoader and self._is_in_project(Path(spec.loader.path)):
            spec.loader = UncachedLoader(spec.name, spec.loader.path)
        return spec

    def _is_in_project(self, file: Path) -> bool:
        """A project's folder may also contain a virtual environment, or Python itself."""
        is_installed = "site-packages" in file.parts or file.is_relative_to(Path(os.__file__).parent)
        return not is_installed and any(map(file.is_relative_to, self._project))


@dataclass(frozen=True)
class _AliasLoader(Loader):
    executed: _ExecutedModule

    def exec_module(self, module: ModuleType) -> None:
        # An import returns whatever `sys.modules` holds afterwards.
        sys.modules[module.__name__] = self.executed.use()


def _snapshot_module_inputs(
    path: Path, contracts: frozenset[tuple[Path, str]], abi_files: frozenset[Path]
) -> object:
    files = (path, *sorted({folder / ADDRESSES for folder, _ in contracts} | abi_files))
    # Connecting to a network sets the chain, which affects only the addresses of contracts.
    chain = os.environ.get(CHAIN, str(LOCAL_CHAIN)) if contracts else ""
    contents = [file.read_bytes() if file.is_file() else None for file in files]
    # Modules never expire in the handler process, where a release's rules do not come from a file.
    rules = read_rules(project_folder(path.parent)) if executed_files.expires else None
    return dict(os.environ) | {CHAIN: chain}, contents, rules


executed_files = ExecutedFiles()
