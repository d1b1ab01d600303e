"""One forge at a time: two that compile into the same folder would tread on each other."""

import fcntl
import importlib.util
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType

import pytest

from hourglass.runtime.process_group import child_process_group

CONTRACTS = Path(__file__).parents[2] / "contracts"


@pytest.fixture(scope="session")
def forge() -> Path:
    """The forge that npm installed."""
    found = sorted(CONTRACTS.glob("node_modules/@foundry-rs/forge-*/bin/forge*"))
    if not found:
        pytest.fail("There is no forge: run `npm ci` in contracts/.")
    return found[0]


@pytest.fixture
def forge_alone(forge: Path) -> Iterator[Path]:
    """Forge, while no other test process uses it."""
    with _alone():
        yield forge


@pytest.fixture(scope="session")
def released_builds() -> ModuleType:
    """contracts/released_builds.py, which is in no package."""
    return _module("released_builds")


@pytest.fixture(scope="session")
def export_abi(released_builds: ModuleType) -> ModuleType:
    """contracts/export_abi.py, which is in no package and imports released_builds.py."""
    return _module("export_abi")


@pytest.fixture(scope="session")
def compiled(export_abi: ModuleType) -> ModuleType:
    """contracts/export_abi.py, having compiled what `make test` has not."""
    with _alone():
        export_abi.compile_contracts(child_process_group())
    return export_abi


@pytest.fixture(scope="session")
def export_catalogue() -> ModuleType:
    """contracts/export_catalogue.py, which is in no package."""
    return _module("export_catalogue")


@pytest.fixture(scope="session")
def storage_layout() -> ModuleType:
    """contracts/storage_layout.py, which is in no package."""
    return _module("storage_layout")


@contextmanager
def _alone() -> Iterator[None]:
    cache = CONTRACTS / "cache"
    cache.mkdir(exist_ok=True)
    with (cache / "tests.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _module(name: str) -> ModuleType:
    spec = importlib.util.spec_from_file_location(name, CONTRACTS / f"{name}.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module  # As an import would have it: dataclasses look themselves up there.
    spec.loader.exec_module(module)
    return module
