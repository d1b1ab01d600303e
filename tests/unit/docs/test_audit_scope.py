"""audit-scope.toml describes the code as it is."""

import re
import runpy
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path
from types import SimpleNamespace

import grimp
import pytest
from support.folders import ROOT

pytestmark = pytest.mark.gate

LIST_SIGNER_FILES = """
import sys
from hourglass.cli import app, commands

commands.LazyCommands()["signer"]
for name, module in sys.modules.items():
    if name.partition(".")[0] in sys.argv[1:]:
        print(module.__file__)
"""


@pytest.fixture(scope="module")
def scope():
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "docs")
        return SimpleNamespace(**runpy.run_path(str(ROOT / "docs" / "audit_scope.py")))


@pytest.fixture(scope="module")
def graph(scope):
    return grimp.build_graph(*scope.PACKAGES, exclude_type_checking_imports=True, cache_dir=None)


def test_every_contract_belongs_to_exactly_one_part(scope):
    parts = {file.name: scope.parts_of_contract(file) for file in scope.CONTRACTS.rglob("*.sol")}
    assert parts["AtCostVault.sol"] == ["money"]
    assert {name: owners for name, owners in parts.items() if len(owners) != 1} == {}


def test_a_new_contract_belongs_to_no_part_until_it_is_listed(scope):
    assert scope.parts_of_contract(scope.CONTRACTS / "consumers" / "Lottery.sol") == []


def test_every_module_belongs_to_a_part(scope):
    modules = map(scope.module_name, scope.python_files())
    assert [module for module in modules if scope.part_of_module(module) is None] == []


def test_every_entry_names_code_that_exists(scope):
    modules = set(map(scope.module_name, scope.python_files())) | {
        "hourglass.templates"
    }  # data, not a package
    entries = [entry for part in scope.SCOPE["python"].values() for entry in part["modules"]]
    assert [entry for entry in entries if entry not in modules or entries.count(entry) > 1] == []
    files = [file.relative_to(scope.CONTRACTS).as_posix() for file in scope.CONTRACTS.rglob("*.sol")]
    patterns = [pattern for part in scope.SCOPE["solidity"].values() for pattern in part["files"]]
    assert [pattern for pattern in patterns if not any(fnmatchcase(file, pattern) for file in files)] == []


def test_a_contract_in_the_scope_imports_only_the_scope_and_interfaces(scope):
    allowed = {"core", "tables", "money", "delivery", "slashing", "interfaces"}
    files = [file for file in scope.CONTRACTS.rglob("*.sol") if scope.parts_of_contract(file)[0] in allowed]
    outside = [
        f"{file.name} imports {path}"
        for file in files
        for path in re.findall(r'from "(\.[^"]+)"', file.read_text("utf-8"))
        if scope.parts_of_contract((file.parent / path).resolve())[0] not in allowed
    ]
    assert len(files) > 80
    assert outside == []


@pytest.mark.parametrize("name", ["signer", "pipeline"])
def test_the_signing_path_imports_exactly_its_list(scope, graph, name):
    listed = scope.SCOPE["imports"][name]
    assert graph.find_upstream_modules(listed["module"]) == set(listed["allowed"])


@pytest.mark.parametrize("name", ["signer", "pipeline"])
def test_the_signing_path_imports_nothing_outside_the_scope(scope, name):
    listed = scope.SCOPE["imports"][name]
    modules = listed["allowed"] + listed.get("launcher", [])
    assert [module for module in modules if scope.part_of_module(module) == "outside"] == []


def test_node_code_leaves_the_scope_only_at_its_boundary(scope, graph):
    boundary = tuple(f"{package}." for package in scope.SCOPE["python"]["outside"]["boundary"])
    crossings = [
        f"{module} imports {imported}"
        for module in sorted(graph.modules)
        if scope.part_of_module(module) in {"signature", "confinement", "spending"}
        for imported in graph.find_modules_directly_imported_by(module)
        if scope.part_of_module(imported) == "outside" and not imported.startswith(boundary)
    ]
    assert crossings == []


@pytest.fixture(scope="module")
def signer_files(scope):
    command = [sys.executable, "-c", LIST_SIGNER_FILES, *scope.PACKAGES]
    return list(
        map(Path, subprocess.run(command, capture_output=True, check=True, text=True).stdout.splitlines())
    )


@pytest.mark.processes
def test_the_signers_process_loads_only_listed_modules(scope, signer_files):
    listed = scope.SCOPE["imports"]["signer"]
    loaded = {scope.module_name(file) for file in signer_files if file.name != "__init__.py"}
    assert loaded - {listed["module"], *listed["allowed"]} == set(listed["launcher"])
