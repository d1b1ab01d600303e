"""The parser of Solidity declarations, against the compiler's output and with seeded random input."""

import json
import random
from pathlib import Path
from typing import Any

import pytest

from hourglass.workflow.encoding.abi_json import read_declarations

ROOT = Path(__file__).parents[3]
SOURCE = """
abstract contract Base { struct Key { uint8 a; } uint256 internal hidden = f(1); }
library Lib { struct Key { bytes b; } error Bad(Key key); function helper(Key storage key) public {} }
interface IToken {}
contract Pool is Base, Other(1) {
    using Lib for Lib.Key;
    struct Slot { uint128 price; uint16[] history; mapping(uint => bool) seen; Key key; }
    mapping(address owner => mapping(uint => Slot[])) public slots;
    IToken public immutable token;
    string public constant NAME = "a;}{ // b";
    modifier only(address who) { require(who != address(0), "}"); _; }
    constructor() Other(2) {}
    receive() external payable {}
    function own(Key memory key) public view virtual override(Base, Other) only(msg.sender)
        returns (uint) { return 1; }
    function foreign(Lib.Key[2][] calldata keys, address payable[] memory to) external {}
    function secret(Unknown x) internal {}
}
"""
ELEMENTARY = ("uint", "uint8", "int24", "address", "bool", "bytes", "bytes4", "string")
GAPS = (" ", "  ", "\t", " /* f(); */ ", " // }\r\n ")


def summary(text: Any) -> list[tuple[Any, ...]]:
    return [
        (each.kind, each.signature, [output.type for output in each.outputs or ()])
        for each in read_declarations(text)
    ]


def test_a_whole_file_gives_its_external_members_with_types_resolved_by_scope() -> None:
    assert summary(SOURCE) == [
        ("error", "Bad((bytes))", []),
        ("function", "slots(address,uint256,uint256)", ["uint128", "(uint8)"]),
        ("function", "token()", ["address"]),
        ("function", "NAME()", ["string"]),
        ("function", "own((uint8))", ["uint256"]),
        ("function", "foreign((bytes)[2][],address[])", []),
    ]


def test_a_real_contract_parses_to_what_the_compiler_reports() -> None:
    (path,) = (ROOT / "contracts/src").glob("**/Releases.sol")
    compiled = json.loads((ROOT / "hourglass/chain/abi/Releases.json").read_text())
    assert set(read_declarations(path.read_text())) == set(read_declarations(compiled))


def test_a_keyword_is_an_ordinary_name_in_foundrys_notation() -> None:
    names = [
        each.name for each in read_declarations("receive(uint)\nerror()(bool)\ntype()(uint8)\nfallback()")
    ]
    assert names == ["receive", "error", "type", "fallback"]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("function paused() external view return (bool)", "unexpected word 'return'"),
        ("interface I { function paused() external view return (bool); }", "unexpected word 'return'"),
        (
            "interface I {\n function f(uint a uint b) external;\n}",
            "expected ',' or '\\)' at 'uint b.* in line 2",
        ),
        ("interface I { function f() external;", "expected '}'"),
        ("/* function f()", "not closed"),
        ("struct A { A[] more; } function f(A a)", "contains itself"),
        ("struct A { uint a; } struct A { bool a; }", "declared twice"),
        ("function f(uint[SIZE] a)", "array length SIZE"),
        ("f(" + "(" * 5_000, "nest more than 32"),
        ("f(uint" + "[]" * 5_000 + ")", "may nest 32"),
        (
            "".join(f"struct S{n} {{ S{n + 1} a; S{n + 1} b; }}" for n in range(30))
            + "type S30 is int; f(S0)",
            "16,384",
        ),
        (" " * (2**20 + 1), "more than 1,048,576 characters"),
        ("[" * 100_000, "nests more than 32"),
    ],
    ids=lambda value: value[:30],
)
def test_invalid_or_oversized_text_is_rejected_with_its_cause(text: str, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        read_declarations(text)


def random_parameter(chance: random.Random, types: list[str], depth: int = 0) -> tuple[str, dict[str, Any]]:
    """Return one parameter as Solidity and as ABI JSON. User-defined types are appended to `types`."""
    name, choice, entry = f"p{chance.randrange(10**6)}", chance.randrange(5 if depth < 3 else 4), {}
    written = kind = chance.choice(ELEMENTARY)
    if choice == 4:
        members = [random_parameter(chance, types, depth + 1) for _ in range(chance.randint(1, 3))]
        written, kind, entry = f"S{name}", "tuple", {"components": [member for _, member in members]}
        types.append(f"struct {written} {{ {''.join(f'{text};' for text, _ in members)} }}")
    elif choice == 3:
        written, kind = f"E{name}", "uint8"
        types.append(f"enum {written} {{ A , B }}")
    elif choice == 2:
        written = f"T{name}"
        types.append(f"type {written} is {kind} ;")
    brackets = "".join(chance.choices(("[]", "[3]"), k=chance.randrange(3)))
    return f"{written}{brackets} {name}", {"type": kind + brackets, "name": name, **entry}


@pytest.mark.parametrize("seed", range(4))
def test_random_declarations_equal_their_json_and_damaged_ones_raise_only_value_error(seed: int) -> None:
    chance = random.Random(seed)
    for _ in range(60):
        items: list[str] = []
        inputs, outputs = (
            [random_parameter(chance, items) for _ in range(chance.randint(1, 3))] for _ in "io"
        )
        lists = [" , ".join(text for text, _ in each) for each in (inputs, outputs)]
        items.append(f"function f( {lists[0]} ) external view returns ( {lists[1]} ) ;")
        chance.shuffle(items)
        words = chance.choice(("%s", "interface I { %s }")).replace("%s", " ".join(items)).split()
        entry = {"inputs": [each for _, each in inputs], "outputs": [each for _, each in outputs]}
        expected = read_declarations({"type": "function", "name": "f", "stateMutability": "view", **entry})
        assert read_declarations("".join(word + chance.choice(GAPS) for word in words)) == expected
        for _ in range(5):
            damaged = list(chance.choice((words, SOURCE.split())))
            start = chance.randrange(len(damaged))
            damaged[start : start + chance.randrange(4)] = chance.choices([*damaged, *"(){}[];\"'é\0"], k=2)
            try:
                found = read_declarations(" ".join(damaged))
            except ValueError as error:
                assert str(error)
            else:
                # Whatever is accepted has a canonical signature that means the same.
                assert all(read_declarations(each.signature)[0].signature == each.signature for each in found)
