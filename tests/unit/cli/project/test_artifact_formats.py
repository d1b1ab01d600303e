"""The output of each toolchain is deployed, or rejected with its cause."""

import json
from pathlib import Path

import pytest

from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.errors import ConfigError
from hourglass.operations.project.artifacts import compiled_contract

ABI = [{"type": "constructor", "inputs": [{"name": "fee", "type": "uint24"}]}]
CODE = "60016002"
STANDARD = {"contracts": {"src/Till.sol": {"Till": {"abi": ABI, "evm": {"bytecode": {"object": CODE}}}}}}
FORMATS = {
    "foundry": {"abi": ABI, "bytecode": {"object": f"0x{CODE}"}},
    "hardhat": {"contractName": "Till", "sourceName": "c/Till.sol", "abi": ABI, "bytecode": f"0x{CODE}"},
    "truffle": {"contractName": "Till", "abi": ABI, "metadata": '{"settings": {}}', "bytecode": f"0x{CODE}"},
    "waffle": {"abi": ABI, "evm": {"bytecode": {"object": CODE}}, "bytecode": CODE},
    "remix": {"abi": ABI, "data": {"bytecode": {"object": CODE}}},
    "standard JSON": STANDARD | {"sources": {"src/Till.sol": {"id": 0}}},
    "build info": {"input": {}, "output": STANDARD},
    "combined JSON": {"contracts": {"src/Till.sol:Till": {"abi": json.dumps(ABI), "bin": CODE}}},
    "vyper": {"src/Till.vy": {"abi": ABI, "bytecode": f"0x{CODE}"}, "version": "0.4.0"},
}
PLACEHOLDER = "__$" + "0" * 34 + "$__"
LINKS = {"c/lib/Dates.sol": {"Dates": [{"start": 1, "length": 20}]}}


def write(path: Path, document: object, encoding: str = "utf-8") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    text = document if isinstance(document, str) else json.dumps(document, indent=1)
    path.write_text(text, encoding, newline="\r\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("toolchain", FORMATS)
def test_an_artifact_is_read_by_name_and_by_path(tmp_path: Path, toolchain: str, encoding: str) -> None:
    write(tmp_path / "out/Till.sol/Till.json", FORMATS[toolchain], encoding)
    write(tmp_path / "node_modules/@till/core/build.json", FORMATS[toolchain], encoding)
    for name in ("Till", "node_modules/@till/core/build.json"):
        contract = compiled_contract(tmp_path, name).contract
        assert (contract.bytecode.hex(), contract.constructor) == (CODE, ("uint24",))


def test_a_library_is_linked_from_the_same_npm_package(tmp_path: Path) -> None:
    till = {"sourceName": "c/Till.sol", "abi": [], "bytecode": f"0x73{PLACEHOLDER}", "linkReferences": LINKS}
    write(tmp_path / "artifacts/c/Till.sol/Till.json", till)
    write(tmp_path / "artifacts/c/lib/Dates.sol/Dates.json", {"abi": [], "bytecode": f"0x{CODE}"})
    compiled = compiled_contract(tmp_path, "artifacts/c/Till.sol/Till.json")
    assert compiled.libraries == (bytes.fromhex(CODE),)
    assert compiled.contract.bytecode == b"\x73" + compute_create2_address(bytes.fromhex(CODE))


def test_one_of_several_contracts_in_a_file_must_be_named(tmp_path: Path) -> None:
    contracts = {"a.sol:Till": {"abi": [], "bin": CODE}, "a.sol:Coin": {"abi": [], "bin": "00"}}
    write(tmp_path / "all.json", {"contracts": contracts})
    assert compiled_contract(tmp_path, "all.json:Coin").contract.bytecode == b"\0"
    with pytest.raises(ConfigError, match=r"write all.json:a.sol:Till or all.json:a.sol:Coin"):
        compiled_contract(tmp_path, "all.json")
    with pytest.raises(ConfigError, match="has no Safe"):
        compiled_contract(tmp_path, "all.json:Safe")


@pytest.mark.parametrize(
    ("document", "cause"),
    [
        (ABI, "has no bytecode"),
        ({"abi": ABI, "bytecode": "0x"}, "has no bytecode"),
        ({"abi": ABI, "deployedBytecode": f"0x{CODE}"}, "has no bytecode"),
        (
            {"abi": ABI, "bytecode": "0x73" + "__Dates".ljust(40, "_")},
            "library Dates, but its artifact has no",
        ),
        (
            {"abi": ABI, "bytecode": f"0x73{PLACEHOLDER}", "linkReferences": LINKS},
            "library c/lib/Dates.sol:Dates",
        ),
        ({"abi": ABI, "bytecode": "0x6"}, "malformed"),
        ({"abi": ["function fee()"], "bytecode": CODE}, "malformed"),
        ({"abi": 5}, "is not a list"),
        ({"name": "a package"}, "has no `abi`"),
        ("null", "has no `abi`"),
        ('{"abi": [', "not valid JSON"),
    ],
)
def test_an_unusable_artifact_is_rejected_with_its_cause(
    tmp_path: Path, document: object, cause: str
) -> None:
    write(tmp_path / "out/Till.sol/Till.json", document)
    for name in ("Till", "out/Till.sol/Till.json"):
        with pytest.raises(ConfigError, match=cause):
            compiled_contract(tmp_path, name)


def test_a_missing_artifact_is_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"Till.json cannot be read"):
        compiled_contract(tmp_path, "node_modules/Till.json")
