"""Tracks the project files that this process has executed, so that each runs only once under any module name."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType

from hourglass.project.contract_addresses import ADDRESSES, CHAIN, LOCAL_CHAIN, requested_contracts
from hourglass.workflow.authoring import Workflow


@dataclass(frozen=True, slots=True)
class _ExecutedModule:
    module: ModuleType
    contracts: frozenset[tuple[Path, str]]
    """The (project folder, contract name) pairs that were looked up while the module ran."""
    inputs: object
    """A snapshot of the module's source, the environment and its contract addresses, taken after the module ran. A
    change makes the cached module outdated.
    """


class ExecutedFiles:
    """A cache of modules by file path, and an import hook that serves imports from the cache.

    In a CLI command, a cached module expires when its source, the environment or `addresses.json` changes. For example,
    `hourglass dev` reloads a workflow after deploying contracts, and the workflow must then see the new addresses.
    """

    def __init__(self) -> None:
        self.expires = True
        self._files: dict[Path, _ExecutedModule] = {}

    @property
    def paths(self) -> list[Path]:
        """The files that were executed."""
        return list(self._files)

    def get_cached_module(self, path: Path) -> ModuleType | None:
        """Return the module of this resolved path, or None if the file has to be executed."""
        executed = self._files.get(path)
        if executed is None or (
            self.expires and executed.inputs != _snapshot_module_inputs(path, executed.contracts)
        ):
            return None
        requested_contracts.update(executed.contracts)
        return executed.module

    @contextmanager
    def emptied(self) -> Iterator[None]:
        """Use an empty cache inside the `with` block, and the present one again afterwards."""
        files, self._files = self._files, {}
        try:
            yield
        finally:
            self._files = files

    @contextmanager
    def record_modules(self, path: Path | None = None) -> Iterator[None]:
        """Cache the modules that are imported inside the `with` block. Only modules that contain a workflow, and the
        module at `path`, are cached.
        """
        if self not in sys.meta_path:
            sys.meta_path.insert(sys.meta_path.index(PathFinder), self)
        before = dict(sys.modules)
        yield
        for name, module in list(sys.modules.items()):
            if before.get(name) is module or not isinstance(module, ModuleType):
                continue
            members = vars(module)
            if not isinstance(file := members.get("__file__"), str):
                continue
            has_workflow = any(issubclass(type(value), Workflow) for value in members.values())
            if has_workflow or Path(file) == path:
                source, contracts = Path(file).resolve(), frozenset(requested_contracts)
                if source not in self._files or self._files[source].module is not module:
                    self._files[source] = _ExecutedModule(
                        module, contracts, _snapshot_module_inputs(source, contracts)
                    )

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        """Find the cached module for an import, so that its file is not executed again.

        Returns None if `target` is set, because `importlib.reload` must execute the file.
        """
        stem = name.rpartition(".")[2]
        if target is not None or not any(file.stem == stem for file in self._files):
            return None
        spec = PathFinder.find_spec(name, path)
        module = self.get_cached_module(Path(spec.origin).resolve()) if spec and spec.origin else None
        return None if module is None else ModuleSpec(name, _AliasLoader(module), origin=module.__file__)


@dataclass(frozen=True)
class _AliasLoader(Loader):
    module: ModuleType

    def exec_module(self, module: ModuleType) -> None:
        # An import returns whatever `sys.modules` holds afterwards.
        sys.modules[module.__name__] = self.module


def _snapshot_module_inputs(path: Path, contracts: frozenset[tuple[Path, str]]) -> object:
    files = (path, *sorted({folder / ADDRESSES for folder, _ in contracts}))
    # Connecting to a network sets the chain, which affects only the addresses of contracts.
    chain = os.environ.get(CHAIN, str(LOCAL_CHAIN)) if contracts else ""
    return dict(os.environ) | {CHAIN: chain}, [
        file.read_bytes() if file.is_file() else None for file in files
    ]
