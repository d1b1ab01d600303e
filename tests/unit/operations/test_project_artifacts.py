"""A project's contracts as Foundry leaves them, and their arguments as people write them in YAML."""

import json
from pathlib import Path
from typing import Any

import pytest

from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.errors import ConfigError
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.settings import load_project
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address

HOLDER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"


def compiled(
    folder: Path, source: str, name: str, code: str, links: Any = None, takes: tuple[str, ...] = ()
) -> None:
    """What `forge build` writes for this contract of this file."""
    inputs = [{"name": "", "type": kind} for kind in takes]
    output = {
        "abi": [{"type": "constructor", "inputs": inputs}],
        "bytecode": {"object": f"0x{code}", "linkReferences": links or {}},
        "metadata": {"settings": {"compilationTarget": {source: name}}},
    }
    path = folder / Path(source).name / f"{name}.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(output))


@pytest.mark.parametrize(
    ("settings", "out"),
    [
        ("", "out"),
        ("[profile.default]\nsrc = 'src'\n", "out"),
        ("\ufeff[profile.default]\nout = 'artifacts/forge'\n", "artifacts/forge"),
        ("[profile.default]\nout = 'a'\n[profile.ci]\nout = 'b'\n", "b"),
        ("[profile.default]\nout = 'a'\n[profile.ci]\nsrc = 'x'\n", "a"),
    ],
)
def test_contracts_are_where_foundrys_settings_say(
    settings: str, out: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FOUNDRY_PROFILE", "ci")
    (tmp_path / "foundry.toml").write_text(settings, "utf-8")
    compiled(tmp_path / out, "src/Till.sol", "Till", "01")
    assert compiled_contract(tmp_path, "Till").contract.bytecode == b"\x01"


def test_foundrys_project_may_be_a_folder_of_this_one(tmp_path: Path) -> None:
    (tmp_path / "contracts").mkdir()
    (tmp_path / "contracts" / "foundry.toml").write_text("[profile.default]\n")
    compiled(tmp_path / "contracts" / "out", "src/Till.sol", "Till", "01")
    assert compiled_contract(tmp_path, "Till").contract.bytecode == b"\x01"


@pytest.mark.parametrize("settings", ["[profile.default]\n", "not TOML"])
def test_own_out_folder_wins_over_a_subfolder_with_foundry_toml(settings: str, tmp_path: Path) -> None:
    compiled(tmp_path / "out", "src/Till.sol", "Till", "01")
    compiled(tmp_path / "vendor" / "out", "src/Till.sol", "Till", "02")
    (tmp_path / "vendor" / "foundry.toml").write_text(settings)
    assert compiled_contract(tmp_path, "Till").contract.bytecode == b"\x01"


def test_out_folder_of_another_tool_does_not_hide_a_foundry_subfolder(tmp_path: Path) -> None:
    compiled(tmp_path / "contracts" / "out", "src/Till.sol", "Till", "02")
    (tmp_path / "contracts" / "foundry.toml").touch()
    (tmp_path / "out").mkdir()
    (tmp_path / "out" / "manifest.json").write_text("{}")
    assert compiled_contract(tmp_path, "Till").contract.bytecode == b"\x02"


def test_of_several_contracts_of_one_name_a_test_double_is_never_taken(tmp_path: Path) -> None:
    out = tmp_path / "out"
    compiled(out, "test/Doubles.sol", "Till", "01")
    compiled(out, "src/Till.sol", "Till", "02")
    compiled(out, "lib/other/ITill.sol", "Till", "")
    assert compiled_contract(tmp_path, "Till").contract.bytecode == b"\x02"
    assert compiled_contract(tmp_path, "test/Doubles.sol:Till").contract.bytecode == b"\x01"
    compiled(out, "src/Second.sol", "Till", "03")
    with pytest.raises(ConfigError, match=r"write src/Second\.sol:Till or src/Till\.sol:Till\."):
        compiled_contract(tmp_path, "Till")
    assert compiled_contract(tmp_path, "Second.sol:Till").contract.bytecode == b"\x03"
    with pytest.raises(ConfigError, match="an interface, an abstract contract"):
        compiled_contract(tmp_path, "ITill.sol:Till")


def test_the_output_of_another_profile_within_this_one_is_no_other_contract(tmp_path: Path) -> None:
    compiled(tmp_path / "out" / "Dense", "src/Till.sol", "Till", "01")
    compiled(tmp_path / "out", "src/Till.sol", "Till", "02")
    assert compiled_contract(tmp_path, "Till").contract.bytecode == b"\x02"


def test_libraries_come_first_and_their_addresses_into_the_code(tmp_path: Path) -> None:
    out, place = tmp_path / "out", "__$" + "0" * 34 + "$__"
    compiled(out, "src/Hours.sol", "Hours", "0a")
    hours = {"src/Hours.sol": {"Hours": [{"start": 1, "length": 20}]}}
    compiled(out, "src/Dates.sol", "Dates", f"73{place}", hours)
    both = {**hours, "src/Dates.sol": {"Dates": [{"start": 21, "length": 20}, {"start": 41, "length": 20}]}}
    compiled(out, "src/Till.sol", "Till", f"60{place}{place}{place}ff", both)

    first = b"\x0a"
    second = b"\x73" + compute_create2_address(first)
    found = compiled_contract(tmp_path, "Till")
    assert found.libraries == (first, second)
    dates = compute_create2_address(second)
    assert found.contract.bytecode == b"\x60" + compute_create2_address(first) + dates + dates + b"\xff"

    (out / "Dates.sol" / "Dates.json").unlink()
    with pytest.raises(ConfigError, match=r"calls the library src/Dates\.sol:Dates, which .* lacks"):
        compiled_contract(tmp_path, "Till")


@pytest.mark.parametrize(
    ("kind", "written", "value"),
    [
        ("bytes32", f"0x00{'ab' * 31}", b"\x00" + b"\xab" * 31),
        ("bytes", "0x0012", b"\x00\x12"),
        ("address", HOLDER, HOLDER),
        ("address", "0x0000000000000000000000000000000000000001", Address(bytes(19) + b"\x01")),
        ("address[]", f"[{HOLDER}, $feed]", [HOLDER, Address(b"\x07" * 20)]),
        ("uint256", '"1000000000000000000"', 10**18),
        ("uint256", "1e18", 10**18),
        ("uint256", "1.5 ether", 15 * 10**17),
        ("uint256", "1_000_000", 10**6),
        ("int64", "-5", -5),
        ("uint256[2]", "[0x10, 7]", [16, 7]),
        ("bool", "yes", True),
        ("bool", "False", False),
        ("string", "2026-12-22", "2026-12-22"),
        ("string", "1.10", "1.10"),
        ("string", '"no, (really)"', "no, (really)"),
    ],
)
def test_an_argument_is_what_its_author_wrote(kind: str, written: str, value: Any, tmp_path: Path) -> None:
    compiled(tmp_path / "out", "src/Till.sol", "Till", "01", takes=(kind,))
    (tmp_path / "hourglass.yaml").write_text(f"contracts:\n  Till: [Till, {written}]\n")
    (name, *arguments) = load_project(tmp_path).contracts["Till"]
    made = creation_code(tmp_path, name, arguments, {"feed": Address(b"\x07" * 20)})
    assert made == b"\x01" + encode([kind], [value])


@pytest.mark.parametrize(
    ("kind", "written", "said"),
    [
        ("uint256", "010", "an octal number in YAML"),
        ("uint256", "1.5", "not a whole number"),
        ("uint256", "12:30", "write 10, 0x10, 1e18"),
        ("uint8", "[1]", "not a value of type uint8"),
        ("address", HOLDER.replace("5aA", "5AA"), "checksum"),
        ("bytes32", "0x12", "has 1 bytes instead of 32"),
    ],
)
def test_an_argument_that_cannot_be_meant_is_explained(
    kind: str, written: str, said: str, tmp_path: Path
) -> None:
    compiled(tmp_path / "out", "src/Till.sol", "Till", "01", takes=(kind,))
    (tmp_path / "hourglass.yaml").write_text(f"contracts:\n  Till: [Till, {written}]\n")
    (name, *arguments) = load_project(tmp_path).contracts["Till"]
    with pytest.raises(
        ConfigError, match=rf"constructor of Till takes \({kind}\)?.*{said}".replace("[", r"\[")
    ):
        creation_code(tmp_path, name, arguments, {})
