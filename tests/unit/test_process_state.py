"""A test leaves no state in its process, whichever tests run before and after it."""

import importlib
import os
import re
import sys
from pathlib import Path

import pytest
from support.process_state import REGISTRIES, REPOSITORY, STATEFUL_CACHES, isolated

from hourglass.project.executed_files import executed_files
from hourglass.project.workflow_files import load_for_handlers, load_workflow
from hourglass.secrets.files import read_secret_variable

WORKFLOW = """
from desk.terms import NAME
from hourglass import Workflow, contract

workflow = Workflow(NAME)
vault = contract("Vault", ["function leaked() view returns (uint256)"])
"""
EMPTY_GLOBAL = re.compile(
    r"^(\w+)(?:: [^=\n]+)? = (?:\{\}|\[\]|(?:set|dict|deque|Counter)\(\))$", re.MULTILINE
)
RESTORED = {
    "_returned_addresses",
    "requested_contracts",
    "loaded_abis",
    "loaded_declarations",
    "requested_abi_files",
}
HARMLESS = {
    "_setup_callbacks",  # The fixture `_reset_logging` clears it.
    *("_active_steps", "_GROUPS"),  # Whatever adds an entry also removes it.
    *("_FORK_SERVERS", "_reservations"),  # Tests share servers and ports on purpose.
    *("LIBRARIES", "_last_denied", "_stacks"),  # Only a child process fills them.
}


def write_project(folder: Path, name: str) -> str:
    (folder / "desk").mkdir(parents=True)
    (folder / "desk/terms.py").write_text(f"NAME = {name!r}")
    (folder / "hourglass.yaml").write_text("workflows: [flow.py]")
    (folder / "flow.py").write_text(WORKFLOW)
    return str(folder / "flow.py")


def snapshot() -> object:
    registries = [registry.copy() for registry in REGISTRIES]
    return [*sys.path], [*sys.meta_path], registries, executed_files.paths, executed_files.expires


@pytest.mark.parametrize("load", [load_workflow, load_for_handlers])
def test_projects_with_the_same_module_names_do_not_meet(tmp_path: Path, load) -> None:
    before = snapshot()
    for name in ("first", "second"):
        with isolated():
            assert load(write_project(tmp_path / name, name)).name == name
            assert snapshot() != before
        assert snapshot() == before
        assert not {"flow", "desk", "desk.terms"} & sys.modules.keys()


def test_project_of_an_outer_scope_stays_loaded(tmp_path: Path) -> None:
    load_workflow(write_project(tmp_path, "outer"))
    before, terms = snapshot(), sys.modules["desk.terms"]
    with isolated():
        pass
    assert (snapshot(), sys.modules["desk.terms"]) == (before, terms)


def test_library_stays_imported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "colorsys", raising=False)
    with isolated():
        library = importlib.import_module("colorsys")
    assert sys.modules["colorsys"] is library


def test_environment_and_working_directory_are_restored(tmp_path: Path) -> None:
    os.environ["LEAK_TEST_SECRET"] = "first"
    before = dict(os.environ), Path.cwd()
    with isolated():
        os.chdir(tmp_path)
        os.environ["LEAK_TEST_ADDED"] = "1"
        assert read_secret_variable("LEAK_TEST_SECRET") == "first"
    assert (dict(os.environ), Path.cwd()) == before
    os.environ["LEAK_TEST_SECRET"] = "second"
    assert read_secret_variable("LEAK_TEST_SECRET") == "second"


@pytest.mark.parametrize("repetition", [1, 2])
def test_every_test_is_isolated(repetition: int) -> None:
    assert "LEAK_TEST_EARLIER" not in os.environ
    os.environ["LEAK_TEST_EARLIER"] = str(repetition)


@pytest.mark.parametrize(("module", "function"), STATEFUL_CACHES)
def test_listed_cache_exists(module: str, function: str) -> None:
    assert hasattr(getattr(importlib.import_module(module), function), "cache_clear")


def test_every_global_container_is_restored_or_harmless() -> None:
    found = {
        name
        for package in ("hourglass", "agent", "aggregator", "messages")
        for path in (REPOSITORY / package).rglob("*.py")
        for name in EMPTY_GLOBAL.findall(path.read_text("utf-8"))
    }
    assert found - HARMLESS == RESTORED, "Add the new container to REGISTRIES in support/process_state.py."
