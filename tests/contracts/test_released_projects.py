"""Contracts that were written against a released Solidity library work after `hourglass solidity`."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.folders import ROOT
from support.released_code import RELEASES, generate_projects, releases_since, unpack_release
from typer.testing import CliRunner

from hourglass.chain.contracts.builds import Build
from hourglass.cli.app import app
from hourglass.operations.project.outdated_contracts import NO_HALT, NO_TABLE_CHECK, find_outdated_contracts
from hourglass.operations.project.solidity import LIBRARY, SOURCES, library_files

pytestmark = pytest.mark.processes


WITHOUT_TEMPLATES, FIRST_LIBRARY = "570094b", "dbc3f360"
FEED = "contracts/consumers/GuardedPriceFeed.sol"
MACHINE_STORAGE = "WorkflowStateMachineStorage.sol"
"""The file of the state machine's storage layout."""
PRIVATE_STORAGE = "consumers/GuardedPriceFeed.sol GuardedPriceFeed Round"
"""A struct that 0.7.0 changed. Only private members have this type."""
Projects = dict[str, dict[str, Path]]


@pytest.fixture(scope="module")
def projects(tmp_path_factory: pytest.TempPathFactory) -> Projects:
    """The generated projects, by release and template."""
    found = {}
    for release in RELEASES:
        code = unpack_release(release, tmp_path_factory.mktemp(release))
        found[release] = {folder.name: folder for folder in generate_projects(code, code / "projects")}
    return found


def sources_in(folder: Path, prefix: str) -> dict[str, str]:
    return {f"{prefix}/{path.relative_to(folder)}": path.read_text("utf-8") for path in folder.rglob("*.sol")}


def compile_with_library(sources: dict[str, str], outputs: dict[str, Any]) -> Any:
    """Compile with a generated project's settings. solc generates code, which is slow, only if `outputs` has some."""
    library = {f"hourglass/{name}": (SOURCES / name).read_text("utf-8") for name in library_files()}
    request = {
        "language": "Solidity",
        "sources": {name: {"content": text} for name, text in sorted((library | sources).items())},
        "settings": {
            "optimizer": {"enabled": True, "runs": 200},
            "evmVersion": "cancun",
            "metadata": {"bytecodeHash": "none", "appendCBOR": False},
            "outputSelection": outputs,
        },
    }
    command = [ROOT / "contracts/solc", "--standard-json"]
    output = json.loads(subprocess.check_output(command, input=json.dumps(request).encode()))
    errors = [error["formattedMessage"] for error in output.get("errors", ()) if error["severity"] == "error"]
    assert not errors, "\n".join(errors)
    return output


def test_the_contracts_of_every_released_template_compile(projects: Projects) -> None:
    sources: dict[str, str] = {}
    for release, folders in projects.items():
        for folder in folders.values():
            for name, text in sources_in(folder / "contracts", release).items():
                assert sources.setdefault(name, text) == text, (
                    f"the templates have different copies of {name}"
                )
    compiled = compile_with_library(sources, {name: {"*": ["abi"]} for name in sorted(sources)})
    assert {name.partition("/")[0] for name in compiled["contracts"]} == {*RELEASES} - {WITHOUT_TEMPLATES}


def test_an_earlier_oracle_keeps_its_bytecode_and_new_feeds_keep_the_halt(projects: Projects) -> None:
    """With the same bytecode, the earlier feed keeps its bounds and its address, and `doctor` reports its flaw."""
    builds = {FEED: FIRST_LIBRARY, "hourglass/consumers/GuardedPriceFeed.sol": None}
    compiled = compile_with_library(
        {FEED: (projects[FIRST_LIBRARY]["price-oracle"] / FEED).read_text("utf-8")},
        {name: {"GuardedPriceFeed": ["evm.bytecode.object"]} for name in builds},
    )
    for name, release in builds.items():
        bytecode = compiled["contracts"][name]["GuardedPriceFeed"]["evm"]["bytecode"]["object"]
        assert bytes.fromhex(bytecode) == Build("GuardedPriceFeed", release).contract.bytecode, name


def promises(node: dict[str, Any], scope: str) -> Iterator[str]:
    """Yield the facts about a syntax tree's declarations on which an importer or an heir can rely."""

    def types(variables: list[dict[str, Any]]) -> list[str]:
        return [f"{each['typeDescriptions']['typeString']} {each['storageLocation']}" for each in variables]

    for member in node.get("nodes", ()):
        if "name" not in member or member.get("visibility") == "private":
            continue
        name = f"{scope} {member['name'] or member['kind']}"
        if "parameters" in member:
            name += str(types(member["parameters"]["parameters"]))
        visibility = member.get("visibility")
        for access in ("internal", "external") if visibility == "public" else (visibility,):
            yield f"{name}: {member['nodeType']} {access} {member.get('stateMutability')}"
        if member.get("virtual"):
            yield f"{name}: virtual"
        if returned := member.get("returnParameters", {}).get("parameters"):
            yield f"{name}: returns {types(returned)}"
        match member["nodeType"]:
            case "VariableDeclaration":
                yield f"{name}: {types([member])}"
            case "StructDefinition" if scope.startswith(MACHINE_STORAGE):
                # An upgrade adds fields. test_storage_layout.py checks that no released field moves.
                yield from (f"{name}: has {field['name']} {types([field])}" for field in member["members"])
            case "StructDefinition":
                yield f"{name}: {[field['name'] for field in member['members']]} {types(member['members'])}"
            case "EnumDefinition":
                yield from (f"{name}: {value['name']} = {n}" for n, value in enumerate(member["members"]))
            case "ContractDefinition":
                yield from (f"{name}: is {base['baseName']['name']}" for base in member["baseContracts"])
                if member["abstract"]:
                    required = sorted(
                        each["name"] for each in member["nodes"] if each.get("implemented") is False
                    )
                    yield f"{name}: heirs implement {required}"
                yield from promises(member, name)


def test_the_library_keeps_every_released_declaration(projects: Projects) -> None:
    """The snapshot of ABIs misses internal functions, modifiers, constants and structs."""
    sources: dict[str, str] = {}
    for release in releases_since(FIRST_LIBRARY):
        sources |= sources_in(projects[release]["price-oracle"] / LIBRARY / "src", release)
    found: dict[str, set[str]] = {}
    for name, source in compile_with_library(sources, {"*": {"": ["ast"]}})["sources"].items():
        release, _, path = name.partition("/")
        if not path.startswith("scripts/internal/"):  # documented as private
            found.setdefault(release, set()).update(promises(source["ast"], path))
    for release in releases_since(FIRST_LIBRARY):
        broken = {promise.partition(":")[0] for promise in found[release] - found["hourglass"]}
        assert broken == ({PRIVATE_STORAGE} if release == FIRST_LIBRARY else set()), release


def test_only_the_feeds_that_lack_a_fix_are_reported(projects: Projects) -> None:
    folders = [folder for templates in projects.values() for folder in templates.values()]
    oracle = projects[FIRST_LIBRARY]["price-oracle"]
    assert [found for folder in folders for found in find_outdated_contracts(folder)] == [
        (oracle / FEED, NO_HALT)
    ]
    assert [(file.stem, flaw) for file, flaw in find_outdated_contracts(oracle / LIBRARY)] == [
        ("GuardedPriceFeed", NO_HALT),
        ("GuardedStreamFeed", NO_HALT),
        ("GuardedStreamFeed", NO_TABLE_CHECK),
        ("KeyedFeed", NO_TABLE_CHECK),
    ]
    assert not list(find_outdated_contracts(SOURCES))


def test_the_command_warns_about_an_earlier_feed_and_leaves_it_unchanged(
    projects: Projects, tmp_path: Path
) -> None:
    source = (projects[FIRST_LIBRARY]["price-oracle"] / FEED).read_bytes()
    (tmp_path / "Earlier.sol").write_bytes(source)
    (tmp_path / "Fixed.sol").write_bytes(b"contract Fixed is BoundedPrices {} // no _move(\xff)")
    (tmp_path / "Game.sol").write_text("contract Game is Board { function _move() internal {} }")
    (tmp_path / "Link.sol").symlink_to("missing")
    result = CliRunner().invoke(app, ["solidity", str(tmp_path)])
    assert result.exit_code == 0
    (warning,) = (line for line in result.stderr.splitlines() if "Warning:" in line)
    assert "Earlier.sol" in warning
    assert (tmp_path / "Earlier.sol").read_bytes() == source


def test_a_base_after_named_arguments_is_found(tmp_path):
    source = "contract Feed is Other(Limits({age: 1})), BoundedPrices { function f() { _move(a, b, c); } }"
    (tmp_path / "Feed.sol").write_text(source)
    assert list(find_outdated_contracts(tmp_path)) == [(tmp_path / "Feed.sol", NO_HALT)]
