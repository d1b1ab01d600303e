"""Released builds never change, and no contract moves to another address without a recorded decision."""

import json
import re
import subprocess
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from typer.testing import CliRunner

from hourglass.chain.contracts import builds
from hourglass.chain.contracts.builds import Build, builds_of, identify_code
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import EARLIER_GAS_DEPOSITS
from hourglass.checks.released_contracts import REPLACED_BUILDS, known_flaws
from hourglass.cli.app import app

DERIVED_ADDRESSES = {
    "ERC1967Proxy": "0x8cCcE24E8e8bD364F6Ca50D1D19fD77645c4Ea36",
    "ExecutionCover": "0x66721eBe082dcC02fE29A6422E565B0205AC9B0E",
    "GasDeposits": "0x490A5Ab6d7b28D0cd6494B3289686691F4b2Cb25",
    "Releases": "0x5FDEf45666dfc213b4c8Ae9E255e3Cbdfd46D161",
    "Renewals": "0xa0A44E1538057DE6C9A36d25D64792c0471B2Dd7",
    "TimelockController": "0xe6f4003B126AE494d4A885269D440E4495C40921",
}
"""The contracts that nodes and commands find by computing the address, if no setting or record has it. These are the
addresses of the bytecode without constructor arguments. Funds or authority would stay behind if one of them moved, so
first make the code that computes the address find the earlier build too, as `EvmCover.find_earlier` does.
"""
FUNCTION = {"type": "function", "name": "read", "inputs": []}
ERROR = {"type": "error", "name": "Rejected", "inputs": []}


@pytest.mark.parametrize("name", DERIVED_ADDRESSES)
def test_a_contract_whose_address_is_derived_stays_at_its_released_address(name: str) -> None:
    assert str(compute_create2_address(load_contract(name).bytecode)) == DERIVED_ADDRESSES[name]


def test_the_earlier_gas_deposits_are_found_at_their_released_address() -> None:
    assert [build.create2_address() for build in builds_of("GasDeposits")[:-1]] == [
        *reversed(EARLIER_GAS_DEPOSITS)
    ]


def test_the_earlier_renewals_are_found_at_their_released_address() -> None:
    earlier = [compute_create2_address(build.contract.bytecode) for build in builds_of("Renewals")[:-1]]
    assert list(map(str, earlier)) == ["0x88c7f1347dd3d1C1d457E251E1F074DC315ae0af"]


def test_the_released_files_are_those_that_were_frozen(released_builds: ModuleType) -> None:
    found: dict[str, dict[str, str]] = {release: {} for release in released_builds.read_index()}
    for path in released_builds.RELEASED.glob("*/*"):
        bytecode = json.loads(path.read_text("utf-8"))["bytecode"]
        found[path.parent.name][path.stem] = released_builds.build_hash(bytecode)
    assert found == released_builds.read_index()
    releases = ["570094b", "babd88a9", "f1ac5e8d", "dbc3f360", "2766dd98", "4362441f", "e86bcb3c"]
    assert list(found)[:7] == releases


def test_projects_get_the_builds_that_the_package_deploys(export_abi: ModuleType) -> None:
    """A project compiles its own copy of these contracts, and `doctor` must recognize it. So they cannot be kept."""
    shared = [path for path in export_abi.FOR_PROJECTS.rglob("*.json") if path.parent.name != "local"]
    # No command deploys the keeper's forwarder, so only projects have it.
    shared = [path for path in shared if path.stem != "GuardedUpkeep"]
    assert shared
    for path in shared:
        bytecode = json.loads(path.read_text("utf-8"))["bytecode"]["object"]
        assert bytecode == "0x" + load_contract(path.stem).bytecode.hex(), path.stem


def test_doctor_has_a_verdict_on_every_replaced_build() -> None:
    assert REPLACED_BUILDS.keys() == {build for build in builds.released_builds() if not build.is_current}
    assert known_flaws(builds_of("ERC1967Proxy")[-1], is_destination=False) is None


def test_every_remedy_names_a_command_that_exists_or_a_section_of_the_manual() -> None:
    docs = Path(__file__).parents[2] / "docs"
    for remedy in {flaw.remedy for flaws in REPLACED_BUILDS.values() for flaw in flaws}:
        commands = re.findall(r"`hourglass ([^`]+)`", remedy)
        sections = re.findall(r"the manual's page ([\w/-]+)#([\w-]+)", remedy)
        assert commands or sections, remedy
        for command in commands:
            assert CliRunner().invoke(app, [*command.split()[:2], "--help"]).exit_code == 0, command
        for page, anchor in sections:
            headings = re.findall(r"^#+ (.+)", (docs / f"{page}.md").read_text("utf-8"), re.MULTILINE)
            assert anchor in {heading.lower().replace(" ", "-") for heading in headings}, remedy


def test_a_contract_is_not_mistaken_for_its_factory_or_for_changed_code() -> None:
    account = Build("CoverAccount", "f1ac5e8d")
    creation = account.contract.bytecode
    runtime = creation[creation.index(b"\xf3\xfe\x60\x80") + 2 :]
    assert runtime in Build("ExecutionCover", "f1ac5e8d").contract.bytecode
    assert identify_code(runtime) == account
    assert identify_code(runtime[:-1] + bytes([runtime[-1] ^ 1])) is None


# ── Freezing, and the choice of a build ───────────────────────────────────────────────────────────────


class Repository:
    """A repository that has released the contract `Feed` with the bytecode 0x01."""

    def __init__(self, module: ModuleType, root: Path) -> None:
        self.module, self.root = module, root
        for folder in (module.CONTRACTS, module.RELEASED, root / module.BUNDLED):
            folder.mkdir(parents=True)
        (module.RELEASED / "index.json").write_text("{}")
        self._git("init")
        self.release("0x01")

    def release(self, bytecode: str) -> list[str]:
        artifact = json.dumps({"abi": [FUNCTION], "bytecode": bytecode})
        (self.root / self.module.BUNDLED / "Feed.json").write_text(artifact)
        self._git("add", ".")
        self._git("-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "-m", "Release")
        frozen: list[str] = self.module.freeze(self._git("rev-parse", "--short", "HEAD").strip())
        return frozen

    def choose(self, compiled: str, abi: Any = (FUNCTION,), **decided: str) -> str:
        """Return the bytecode to deploy, given the bytecode that each table of builds.toml names."""
        tables = (f'[{table}]\nFeed = "{self.module.build_hash(code)}"\n' for table, code in decided.items())
        self.module.DECISIONS.write_text("".join(tables))
        chosen: str = self.module.bytecode_to_deploy("Feed", abi, compiled)
        return chosen

    def _git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self.root, text=True)


@pytest.fixture
def repository(released_builds: ModuleType, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Repository:
    monkeypatch.setattr(released_builds, "CONTRACTS", tmp_path / "contracts")
    monkeypatch.setattr(released_builds, "DECISIONS", tmp_path / "contracts" / "builds.toml")
    monkeypatch.setattr(released_builds, "RELEASED", tmp_path / "released")
    return Repository(released_builds, tmp_path)


@pytest.mark.processes
def test_the_decision_selects_the_build(repository: Repository) -> None:
    assert repository.choose("0x01") == "0x01"
    assert repository.choose("0x02", keep="0x02") == "0x01"
    assert repository.choose("0x02", [FUNCTION, ERROR], keep="0x02") == "0x01"
    assert repository.choose("0x02", [], replace="0x02") == "0x02"


@pytest.mark.processes
@pytest.mark.parametrize(
    ("compiled", "decision"),
    [
        pytest.param("0x02", {}, id="no decision"),
        pytest.param("0x03", {"keep": "0x02"}, id="changed again since it was kept"),
        pytest.param("0x03", {"replace": "0x02"}, id="changed again since it was replaced"),
        pytest.param("0x02", {"keep": "0x02", "replace": "0x02"}, id="both decisions"),
        pytest.param("0x02", {"kept": "0x02"}, id="misspelled table"),
        pytest.param("0x02", {"keep": "0x02", "abi": []}, id="kept with other functions"),
        pytest.param("0x01", {"keep": "0x01"}, id="stale entry"),
    ],
)
def test_a_missing_or_outdated_decision_is_rejected(
    repository: Repository, compiled: str, decision: dict[str, Any]
) -> None:
    with pytest.raises(repository.module.UndecidedBuildError):
        repository.choose(compiled, **decision)


@pytest.mark.processes
def test_a_release_freezes_only_new_builds_and_the_latest_is_kept(repository: Repository) -> None:
    assert repository.release("0x01") == []
    assert repository.release("0x02") == ["Feed"]
    assert repository.choose("0x03", keep="0x03") == "0x02"
