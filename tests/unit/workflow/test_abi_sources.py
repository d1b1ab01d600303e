"""`contract` reads the files that authors have: Solidity with imports, compilers' output, and a proxy's ABI."""

import json
import pickle
import random
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from eth_hash.auto import keccak

from hourglass import contract
from hourglass.errors import DefinitionError
from hourglass.project import contract_addresses
from hourglass.project.contract_objects import loaded_declarations
from hourglass.releases.names import extract_names
from hourglass.workflow.encoding.abi_json import read_abi, read_declarations
from hourglass.workflow.encoding.abi_signatures import parse_function_signature

VAULT = "0x" + "70" * 20
IMPORTING = """
import {IERC20, Price, Lib, Order as Bid, IPausable, SIZE} from "./Others.sol";

interface IVault is IPausable {
    struct Leg { IERC20 token; Price limit; }
    type Id is bytes32;
    event Swept(IERC20 indexed token);
    event Due(Id id);
    error BadToken(IERC20 token);
    error Late();

    function isDue(Id id) external view returns (bool);
    function asset() external view returns (IERC20);
    function swap(Leg[] calldata legs, Lib.Key calldata key) external returns (Bid memory);
    function fill(uint256[SIZE] calldata amounts) external;
    function pay(IERC20 token) external;
    function pay(uint256 amount) external;
    mapping(address => Price) public prices;
}
"""
TYPES = """
interface IERC20 {}
type Price is uint128;
library Lib { struct Key { bytes32 hash; } }
struct Bid { uint8 side; }
"""


def selector(signature: str) -> bytes:
    return keccak(signature.encode())[:4]


def functions(*names: str) -> list[dict[str, Any]]:
    return [{"type": "function", "name": name, "inputs": [], "outputs": []} for name in names]


@pytest.mark.parametrize(
    ("member", "unknown"),
    [
        ("asset", "type IERC20"),
        ("asset()", "type IERC20"),
        ("Swept", "type IERC20"),
        ("swap", "type Bid, type IERC20, type Lib.Key, type Price"),
        ("fill", "array length SIZE"),
        ("prices", "type Price"),
        ("pay", "type IERC20"),
        ("pay(address)", "type IERC20"),
    ],
)
def test_only_the_use_of_an_unknown_type_fails_and_the_remedy_works(member: str, unknown: str) -> None:
    vault = pickle.loads(pickle.dumps(contract(VAULT, IMPORTING)))
    assert vault.isDue(bytes(32)).data[:4] == selector("isDue(bytes32)")
    with pytest.raises(ValueError, match=rf"has the unknown {unknown}\. "):
        vault[member]
    assert contract(VAULT, IMPORTING.replace("[SIZE]", "[2]") + TYPES)[member] is not None


def test_a_call_by_name_never_selects_another_overload_than_an_unusable_one() -> None:
    vault = contract(VAULT, IMPORTING)
    with pytest.raises(AttributeError, match=r'target\["pay\(uint256\)"\] is usable'):
        vault.pay(5)
    assert vault["pay(uint256)"](5).data[:4] == selector("pay(uint256)")


def test_a_declaration_with_an_unknown_type_never_encodes_or_decodes() -> None:
    loaded_declarations.clear()
    vault = contract(VAULT, IMPORTING)
    assert dir(vault) == ["Due", "address", "isDue", "pay"]
    assert {name for _, name in loaded_declarations} == {
        "Due(bytes32)",
        "Late()",
        "isDue(bytes32)",
        "pay(uint256)",
    }
    assert [error.signature for error in vault.isDue(bytes(32)).errors] == ["Late()"]
    names = extract_names({"IVault.sol": IMPORTING.encode()})["abi"]
    assert [entry["name"] for entry in names] == ["Due", "Late", "pay"]
    with pytest.raises(ValueError, match="unknown type IERC20"):
        parse_function_signature("function asset() returns (IERC20)")
    with pytest.raises(DefinitionError, match="entry 1: unknown type IERC20"):
        contract(VAULT, [{"type": "function", "name": "f", "inputs": [{"type": "IERC20"}]}])


def test_a_file_with_imports_loads_even_if_no_declaration_is_usable() -> None:
    vault = contract(VAULT, 'import "./A.sol"; interface I { function f(A a) external; }')
    with pytest.raises(AttributeError, match="unknown type A"):
        vault.f(VAULT)


def test_a_missing_function_names_the_imported_base() -> None:
    with pytest.raises(AttributeError, match="inherits from IPausable "):
        contract(VAULT, IMPORTING).pause()
    pasted = contract(VAULT, IMPORTING + "interface IPausable { function pause() external; }")
    assert pasted.pause().data == selector("pause()")
    with pytest.raises(AttributeError, match="no function or event 'stop': "):
        pasted.stop()


def test_the_remedy_for_two_shapes_of_one_getter_works() -> None:
    flat = "function position(bytes32 id) external view returns (uint256 supply, uint128 debt);"
    text = f"""
        struct Position {{ uint256 supply; uint128 debt; }}
        interface IStatic {{ {flat} }}
        interface IMorpho {{ function position(bytes32 id) external view returns (Position memory); }}
    """
    with pytest.raises(AttributeError, match="delete all but one"):
        contract(VAULT, text).position(bytes(32))
    assert contract(VAULT, text.replace(flat, "")).position(bytes(32)).decode_result(bytes(64)).debt == 0


def test_a_repeated_parameter_name_is_no_conflict() -> None:
    assert contract(VAULT, "function f(uint a, uint a)").f(1, 2).data[:4] == selector("f(uint256,uint256)")


DUE = functions("isDue")
STANDARD = {"contracts": {"src/Vault.sol": {"Vault": {"abi": DUE, "evm": {}}}}, "sources": {}}
OUTPUTS = {
    "combined JSON": {"contracts": {"Vault.sol:Vault": {"abi": DUE, "bin": "00"}}, "version": "0.8.28"},
    "old combined JSON": {"contracts": {"Vault.sol:Vault": {"abi": json.dumps(DUE)}}},
    "standard JSON": STANDARD,
    "build info": {"_format": "hh-sol-build-info-1", "input": {}, "output": STANDARD},
    "vyper": {"src/Vault.vy": {"abi": DUE, "bytecode": "0x00"}, "version": "0.4.0"},
    "truffle": {"contractName": "Vault", "abi": DUE, "metadata": "{}", "networks": {}},
    "hardhat-deploy": {"address": VAULT, "abi": DUE, "receipt": {"status": 1}},
    "hardhat-deploy export": {"chainId": "1", "contracts": {"Vault": {"address": VAULT, "abi": DUE}}},
    "sourcify": {"compiler": {}, "output": {"abi": DUE, "devdoc": {}}, "settings": {}},
}


@pytest.mark.parametrize("toolchain", OUTPUTS)
def test_a_compilers_output_with_one_contract_needs_no_name(toolchain: str) -> None:
    assert contract(VAULT, json.dumps(OUTPUTS[toolchain])).isDue().data == selector("isDue()")


def test_one_of_several_contracts_is_chosen_by_its_name_or_the_files(tmp_path: Path) -> None:
    entries = {"a.sol:Vault": "isDue", "a.sol:Coin": "mint", "b.sol:Twin": "left", "c.sol:Twin": "right"}
    output = json.dumps({"contracts": {key: {"abi": functions(name)} for key, name in entries.items()}})
    (tmp_path / "addresses.json").write_text(json.dumps({"31337": {"Vault": VAULT, "Pool": VAULT}}))

    def load(name: str, file: str) -> list[str]:
        (tmp_path / file).write_text(output)
        module = {"__file__": str(tmp_path / "flow.py"), "contract": contract}
        with contract_addresses.unrecorded_lookups():
            return dir(eval(f"contract({name!r}, {file!r})", module))

    assert load("Vault", "all.json") == load("Vault", "Coin.json") == ["address", "isDue"]
    assert load("Pool", "Coin.json") == load(VAULT, "Coin.abi.json") == ["address", "mint"]
    with pytest.raises(DefinitionError, match=r"\(a.sol:Vault, a.sol:Coin, b.sol:Twin, c.sol:Twin\)"):
        load("Pool", "all.json")
    with pytest.raises(DefinitionError, match=r"\(b.sol:Twin, c.sol:Twin\)"):
        load("Pool", "Twin.json")


def test_an_invalid_name_is_reported_with_its_entry() -> None:
    with pytest.raises(DefinitionError, match="entry 2: the function's name 'is Due'"):
        contract(VAULT, {"abi": functions("ok", "is Due")})


FALLBACK = [{"type": "constructor", "inputs": []}, {"type": "fallback"}]
PROXIES = {
    "transparent": FALLBACK + functions("admin", "changeAdmin", "implementation", "upgradeTo"),
    "ERC-1967": [*FALLBACK, {"type": "event", "name": "Upgraded", "inputs": []}],
    "beacon": [*FALLBACK, {"type": "error", "name": "ERC1967InvalidBeacon", "inputs": []}],
    "Safe": FALLBACK,
    "diamond": FALLBACK + functions("diamondCut", "facets", "owner", "supportsInterface"),
    "EIP-897": FALLBACK + functions("proxyType", "implementation", "kernel", "appId", "isDepositable"),
    "source": "contract Proxy { function implementation() public {} fallback() external payable {} }",
}


@pytest.mark.parametrize("kind", PROXIES)
def test_a_proxys_abi_is_recognized(kind: str) -> None:
    with pytest.raises((AttributeError, DefinitionError), match=r"proxy's .* implementation"):
        contract(VAULT, PROXIES[kind]).balanceOf(VAULT)


@pytest.mark.parametrize(
    "abi",
    [
        FALLBACK + functions("upgradeTo", "proxiableUUID", "owner"),
        FALLBACK + functions("upgradeTo", "deposit"),
        functions("upgradeTo", "implementation", "owner"),
        "contract C { function owner() public {} function f(Imported i) public {} fallback() external {} }",
    ],
    ids=["UUPS", "with a fallback", "a beacon itself", "unusable function"],
)
def test_an_implementation_is_not_taken_for_a_proxy(abi: Any) -> None:
    with pytest.raises(AttributeError, match="no function or event 'balanceOf': "):
        contract(VAULT, abi).balanceOf(VAULT)


def hierarchy(count: int, bases: Callable[[int], list[int]], body: str) -> str:
    """Return contracts in which `{n}` is the contract's number, and `{half}` that of an ancestor."""
    return "contract C0 { struct S0 { uint a; } }" + "".join(
        f"contract C{n} is {', '.join(f'C{base}' for base in bases(n))} {{ {body.format(n=n, half=n // 2)} }}"
        for n in range(1, count)
    )


OWN_AND_INHERITED = "enum S{n} {{ A }} function f{n}(S{half} a, C{n}.S0 b, Imported{n} c);"
SHAPES: dict[str, Callable[[int], str]] = {
    "chain": lambda count: hierarchy(count, lambda n: [n - 1], OWN_AND_INHERITED),
    "diamonds": lambda count: hierarchy(count, lambda n: [max(n - 2, 0), n - 1], OWN_AND_INHERITED),
    "wide": lambda count: hierarchy(
        count,
        lambda n: [0] if n < count - 1 else [*range(n)],
        f"enum S{{n}} {{{{ A }}}} function f(C{count - 1}.S{{n}});",
    ),
    "redeclared": lambda count: hierarchy(count, lambda n: [n - 1], "enum S0 {{ A }} function f{n}(S0 a);"),
    "nested structs": lambda count: hierarchy(
        count, lambda n: [n - 1], "struct S{n} {{ S{half} inner; }} function f{n}(S{n} a);"
    ),
}


def count_lines_run(text: str) -> int:
    lines = 0

    def trace(frame: Any, event: str, argument: object) -> Any:
        nonlocal lines
        lines += 1
        return trace if frame.f_code.co_filename.endswith("solidity_parser.py") else None

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        list(read_abi(text))
    finally:
        sys.settrace(earlier)
    return lines


@pytest.mark.parametrize("shape", SHAPES)
def test_inheritance_is_resolved_in_linear_time(shape: str) -> None:
    assert count_lines_run(SHAPES[shape](60)) < 4.4 * count_lines_run(SHAPES[shape](15))


def test_the_search_in_a_cycle_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hourglass.workflow.encoding.solidity_parser.MAX_SEARCHED_BASES", 100)
    ring = hierarchy(30, lambda n: [n - 1], "function f{n}(S0 a);").replace("C0 {", "C0 is C29 {", 1)
    with pytest.raises(ValueError, match="cycle"):
        read_declarations(ring)


def test_a_type_is_that_of_the_nearest_ancestor_in_any_hierarchy() -> None:
    chance = random.Random(0)
    for attempt in range(40):
        bases = [chance.sample(range(n if attempt % 4 else 6), min(n, chance.randrange(3))) for n in range(6)]
        declarers = chance.sample(range(6), chance.randrange(4))
        text, expected = "type T is bool;", {}
        for n in chance.sample(range(6), 6):
            inherited = "is " * bool(bases[n]) + ", ".join(f"C{base}" for base in bases[n])
            text += (
                f"contract C{n} {inherited} {{ {f'type T is bytes{n + 1};' * (n in declarers)} f{n}(T); }}"
            )
            order = [n]
            for each in order:
                order += [base for base in bases[each] if base not in order]
            expected[f"f{n}"] = next((f"bytes{each + 1}" for each in order if each in declarers), "bool")
        assert {each.name: each.inputs[0].type for each in read_declarations(text)} == expected


@pytest.mark.parametrize(
    ("imports", "name"),
    [('import "T.sol"; error Bad(Imported a);', "Order"), ('import "T.sol";', "Vault"), ("", "Vault")],
)
def test_a_qualified_type_is_not_taken_for_another_of_its_name(imports: str, name: str) -> None:
    text = f"{imports} struct Order {{ uint id; }} interface Vault {{ f(Types.{name} a); g(); }}"
    with pytest.raises(AttributeError, match=f"unknown type Types.{name}.*`library Lib"):
        contract(VAULT, text).f((1,))
    pasted = contract(VAULT, f"{text} library Types {{ struct {name} {{ uint8 a; }} }}")
    assert pasted.f((1,)).data[:4] == selector("f((uint8))")


@pytest.mark.parametrize("imports", ["", 'import "T.sol";'])
def test_a_text_with_all_its_types_may_have_a_qualified_one_at_file_level(imports: str) -> None:
    vault = contract(VAULT, imports + "struct Order { uint id; } function f(Types.Order a);")
    assert vault.f((1,)).data[:4] == selector("f((uint256))")


@pytest.mark.parametrize(
    "text", ["a(unit256 x); b();", "a(Order x); b();", "interface I { a(unit8[] x); b(); }"]
)
def test_an_unknown_type_that_nothing_explains_is_rejected_at_load(text: str) -> None:
    with pytest.raises(DefinitionError, match=r"unknown type .* spelling") as caught:
        contract(VAULT, text)
    assert "import" not in str(caught.value).lower()


@pytest.mark.parametrize(
    "start",
    [
        "contract X layout at 151 is Base {",
        "contract X is Base layout at 2**8 + 1 {",
        "contract X { mapping(uint => bool)[2][] private seen;",
        "contract X { function() external payable { revert(); }",
        "interface X { function () external payable;",
        "contract X { function() internal returns (uint) hook;",
    ],
)
def test_unused_syntax_is_skipped(start: str) -> None:
    assert dir(contract(VAULT, start + " function f() external; }")) == ["address", "f"]


def test_the_getter_of_an_array_of_mappings_takes_the_index_first() -> None:
    (getter,) = read_declarations("contract X { mapping(bool => mapping(address => uint8)[])[2] public m; }")
    assert getter.signature == "m(uint256,bool,uint256,address)"


@pytest.mark.parametrize("file", ["all.json", "Till.json"])
def test_names_come_from_every_contract_of_a_compilers_output(file: str) -> None:
    output = {
        "contracts": {"a.sol:Coin": {"abi": functions("mint")}, "a.sol:Till": {"abi": functions("pay")}}
    }
    assert [entry["name"] for entry in extract_names({file: json.dumps(output).encode()})["abi"]] == [
        "mint",
        "pay",
    ]
