"""The names that are read from a bundle's files, none of which is run."""

import json

import pytest
from support.samples import phase

from hourglass.records.names import Names
from hourglass.records.typed_results import decode_result
from hourglass.releases.names import MAX_ABI_BYTES, MAX_ADDRESSES_BYTES, extract_names
from hourglass.workflow.encoding.abi_json import read_declarations

POOL = "0x" + "c0" * 20
PAUSE = {"type": "function", "name": "pause", "inputs": []}


def declared(files: dict[str, str]) -> list[str]:
    entries = extract_names({path: text.encode() for path, text in files.items()})["abi"]
    return [
        f"{each.kind} {each.name}({', '.join(map(str, each.inputs))})" for each in read_declarations(entries)
    ]


@pytest.mark.parametrize(
    "files",
    [
        {"workflow.py": 'contract("Pool", abi="function pause(); function paused() view returns (bool);")'},
        {"abis.py": 'raise SystemExit\nABI = ["function pause()"]'},
        {"abis.py": f"ABI = [{PAUSE}]"},
        {"workflow.py": 'def handler():\n    return Call(pool, "pause()")'},
        {"out/Pool.sol/Pool.json": json.dumps({"abi": [PAUSE], "bytecode": "0x"})},
        {"IPool.sol": "interface IPool { function pause() external; }"},
    ],
    ids=["inline", "list", "entries", "signature", "artefact", "solidity"],
)
def test_every_form_of_an_abi_is_found(files: dict[str, str]) -> None:
    assert declared(files) == ["function pause()"]


def test_the_declaration_with_names_wins_and_keeps_its_structs_and_indexed_arguments() -> None:
    lines = ["struct Claim { uint256 id; }", "event Paid(address indexed to, Claim[] claims)", "error No()"]
    source = f'BARE = "Paid(address,(uint256)[])"\nABI = {lines}'
    assert declared({"workflow.py": source}) == [
        "event Paid(address indexed to, (uint256)[] claims)",
        "error No()",
    ]
    event = extract_names({"workflow.py": source.encode()})["abi"][0]
    assert event["inputs"][1]["components"] == [{"name": "id", "type": "uint256"}]


def test_contracts_are_listed_by_chain_and_address() -> None:
    names = extract_names({"addresses.json": json.dumps({"1": {"Pool": POOL}}).encode()})
    assert names == {"contracts": {"1": {POOL: "Pool"}}, "abi": []}


@pytest.mark.parametrize(
    "content",
    [b"\xff\0", b"def (", b"[" * 100_000, b"-" * 100_000 + b"1", b"[1]", b'{"1": {"a": []}}', b"[{[]: 1}]"],
    ids=["binary", "syntax", "nested", "recursive", "list", "unhashable", "literal"],
)
def test_a_broken_file_costs_only_its_own_names(content: bytes) -> None:
    files = {"a.py": content, "addresses.json": content, "b.py": b'"pause()"', "c.abi": content}
    assert extract_names(files) == {"contracts": {}, "abi": [PAUSE]}


def test_the_names_are_bounded_and_those_of_the_code_come_first() -> None:
    entries = [PAUSE | {"name": f"function{number:0200}"} for number in range(400)]
    addresses = {"1": {f"Pool{number}": f"0x{number:040x}" for number in range(400)}}
    files = {"a.json": json.dumps(entries), "addresses.json": json.dumps(addresses), "z.py": '"pause()"'}
    names = extract_names({path: text.encode() for path, text in files.items()})
    assert len(json.dumps(names["contracts"])) <= MAX_ADDRESSES_BYTES
    assert MAX_ABI_BYTES / 2 < len(json.dumps(names["abi"])) <= MAX_ABI_BYTES
    assert names["abi"][0] == PAUSE


def test_a_handler_is_a_bool_unless_its_name_also_has_another_type() -> None:
    first = (
        b"async def confirm(ctx) -> bool: ...\nasync def check(ctx) -> bool: ...\nasync def bare(ctx): ..."
    )
    files = {"a.py": first, "b.py": b"async def check(ctx) -> int: ...", "c.py": b"async def ("}
    names = Names.from_json(extract_names(files), 1)
    results = [("confirm", 1), ("confirm", 0), ("confirm", 2), ("check", 1), ("bare", 0)]
    shown = [decode_result(value.to_bytes(32), phase(name=name), names=names).text for name, value in results]
    assert shown == ["true", "false", "2", "1", "0"]
