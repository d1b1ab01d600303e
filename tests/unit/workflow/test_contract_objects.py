"""Contract objects: their ABI's forms, calls, decoded values, errors and mocks."""

import copy
import json
import pickle
import runpy
from dataclasses import asdict, astuple, dataclass
from pathlib import Path
from typing import Any

import msgpack
import pytest
from eth_abi.abi import encode
from eth_hash.auto import keccak

from hourglass import Call, Consumer, Context, Contract, Workflow, contract
from hourglass.errors import DefinitionError
from hourglass.project import contract_addresses
from hourglass.testing.handlers import context_for, logged
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.value_codecs import value_type_of

VAULT, USER = "0x" + "70" * 20, "0x" + "a1" * 20
LENDER = """
// SPDX-License-Identifier: MIT
pragma solidity >=0.5.0;
import {IERC20} from "./IERC20.sol";

type Id is bytes32;
struct Terms { address loanToken; uint256 lltv; }

/// @notice A comment with function fake(); in it.
interface ILender {
    enum Side { Borrow, Repay }
    event Moved(address indexed from, address indexed to, uint256 value);
    error TooLow(address who, uint256 needed);

    function checkUpkeep(bytes calldata data) external view returns (bool needed, bytes memory performData);
    function terms(Id id) external view returns (Terms memory);
    function open(Terms[] calldata all, /* the direction */ Side side) external;
    function pay(uint256 amount) external;
    function pay(address payable from) external;
    function pay(uint8 share) external;
    function pass(uint256 _count) external;
    function balance() external view returns (uint256);
}
"""
lender = contract(VAULT, abi=LENDER)
ENTRY = {
    "type": "function",
    "name": "terms",
    "stateMutability": "view",
    "inputs": [{"name": "id", "type": "bytes32", "internalType": "Id"}],
    "outputs": [
        {
            "name": "",
            "type": "tuple",
            "components": [{"name": "loanToken", "type": "address"}, {"name": "lltv", "type": "uint256"}],
        }
    ],
}
TERMS = encode(["(address,uint256)"], [(USER, 86)])


@dataclass(frozen=True)
class Terms:
    lltv: int
    loan_token: str


def calldata(signature: str, types: list[str], *values: Any) -> bytes:
    return keccak(signature.encode())[:4] + encode(types, values)


def load(folder: Path, expression: str) -> Any:
    (folder / "hourglass.yaml").write_text("")
    (folder / "code").mkdir(exist_ok=True)
    (folder / "code/flow.py").write_text(f"from hourglass import contract\ntarget = {expression}\n")
    with contract_addresses.unrecorded_lookups():
        return runpy.run_path(str(folder / "code/flow.py"))["target"]


@pytest.mark.parametrize(
    "abi",
    [
        [ENTRY, {"type": "constructor", "inputs": []}, {"type": "receive"}],
        ENTRY,
        {"abi": [ENTRY], "bytecode": {"object": "0x"}, "methodIdentifiers": {}},
        {"_format": "hh-sol-artifact-1", "abi": [ENTRY], "bytecode": "0x"},
        {"status": "1", "message": "OK", "result": json.dumps([ENTRY])},
        {"status": "1", "result": [{"SourceCode": "", "ABI": json.dumps([ENTRY])}]},
        {"compiler": {}, "output": {"abi": [ENTRY]}},
        ["function terms(bytes32) view returns (Terms)", "struct Terms { address loanToken; uint lltv; }"],
        ["function terms(bytes32 id) view returns (tuple(address loanToken, uint256 lltv))"],
        "terms(bytes32)((address loanToken,uint256 lltv))",
        LENDER,
    ],
)
def test_every_form_of_an_abi_gives_the_same_call_and_named_result(abi: Any, tmp_path: Path) -> None:
    text = abi if isinstance(abi, str) else json.dumps(abi, indent=2)
    (tmp_path / "Lender (1).json").write_text(text.replace("\n", "\r\n"), "utf-8-sig")
    for target in (contract(VAULT, abi), load(tmp_path, f"contract({VAULT!r}, abi='Lender (1).json')")):
        call = target.terms(b"\1" * 32)
        assert call == Call(VAULT, calldata("terms(bytes32)", ["bytes32"], b"\1" * 32))
        terms = call.decode_result(TERMS)
        assert (terms, terms.loanToken, terms["lltv"]) == ((USER, 86), USER, 86)


def test_a_name_is_looked_up_in_the_project_of_the_calling_file(tmp_path: Path) -> None:
    (tmp_path / "addresses.json").write_text(json.dumps({"31337": {"Pool": VAULT}, "8453": {"Pool": USER}}))
    (tmp_path / "pool.json").write_text(json.dumps([ENTRY]), "utf-16")
    assert load(tmp_path, "contract('Pool', abi='pool.json')").address == VAULT
    call = load(tmp_path, "contract('Pool', abi='pool.json', chain_id=8453)").terms(bytes(32))
    assert (call.to, call.chain_id) == (USER, 8453)


@pytest.mark.parametrize(
    ("abi", "cause"),
    [
        ("abi/Missing.json", "no such file"),
        ("../outside.json", "outside the project"),
        ('[{"type": "function",]', "JSON is invalid"),
        ({"status": "0", "result": "Contract source code not verified"}, "not verified"),
        ({"bytecode": "0x"}, "keys 'bytecode'"),
        ([], "no function, event or error"),
        (5, "got int"),
        ("function f(IERC20 token) external", "unknown type IERC20"),
    ],
)
def test_an_unusable_abi_fails_at_import_with_its_cause(abi: Any, cause: str, tmp_path: Path) -> None:
    with pytest.raises(DefinitionError, match=cause):
        load(tmp_path, f"contract('Pool', abi={abi!r})")


def test_a_struct_may_be_a_tuple_a_dict_a_dataclass_or_a_decoded_struct() -> None:
    decoded = lender.terms(bytes(32)).decode_result(TERMS)
    forms = [(USER, 86), {"lltv": 86, "loanToken": USER}, Terms(86, USER), decoded]
    expected = calldata(
        "open((address,uint256)[],uint8)", ["(address,uint256)[]", "uint8"], [(USER, 86)] * 4, 1
    )
    assert lender.open(forms, 1).data == lender.open(side=1, all=forms).data == expected


def test_an_overload_is_chosen_by_type_name_or_signature_and_never_guessed() -> None:
    assert lender.pay(lender).data == calldata("pay(address)", ["address"], VAULT)
    assert lender.pay(from_=USER).data == calldata("pay(address)", ["address"], USER)
    assert lender.pay(300).data == calldata("pay(uint256)", ["uint256"], 300)
    assert lender.pay(share=3).data == lender["pay(uint8)"](3).data == calldata("pay(uint8)", ["uint8"], 3)
    with pytest.raises(ValueError, match=r"pay\(uint256\) and pay\(uint8\) fit equally"):
        lender.pay(3)


def test_keywords_and_the_names_of_attributes_stay_callable() -> None:
    assert lender.pass_(count=2).data == lender["pass"](2).data == calldata("pass(uint256)", ["uint256"], 2)
    odd: Any = contract(VAULT, ["address()(uint256)", "_abi()(uint256 count, uint256 index)"])
    assert odd["address"]().data == keccak(b"address()")[:4]
    values = odd["_abi"]().decode_result(encode(["uint256"] * 2, [4, 5]))
    assert (values.count, values.index, odd.address) == (4, 5, VAULT)


def test_wrong_names_and_counts_are_rejected_with_the_right_ones() -> None:
    with pytest.raises(AttributeError, match=r"did you mean checkUpkeep\(bytes\)"):
        lender.checkUpkep(b"")
    with pytest.raises(ValueError, match="add `uint8 side`"):
        lender.open([])
    with pytest.raises(ValueError, match="the names are loanToken, lltv"):
        lender.open([{"token": USER, "lltv": 1}], 0)
    with pytest.raises(ValueError, match="given twice"):
        lender.checkUpkeep(b"", data=b"")


def test_decoded_values_remain_tuples_that_print_and_pickle() -> None:
    result = lender.checkUpkeep(b"").decode_result(encode(["bool", "bytes"], [True, b"x"]))
    assert (isinstance(result, tuple), str(result), hash(result)) == (
        True,
        str((True, b"x")),
        hash((True, b"x")),
    )
    copied, target, call = pickle.loads(pickle.dumps((result, lender, lender.balance())))
    assert copied._asdict() == {"needed": True, "performData": b"x"}
    assert target.balance() == call


def test_an_events_arguments_have_names() -> None:
    moved = logged(lender, lender.Moved, USER, lender, 5).args(lender.Moved)
    assert (moved, moved.from_, moved["from"], moved.value) == ((USER, VAULT, 5), USER, USER, 5)


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (
            calldata("TooLow(address,uint256)", ["address", "uint256"], VAULT, 7),
            f" with TooLow(who={VAULT}, needed=7)",
        ),
        (calldata("Error(string)", ["string"], "paused"), ": paused"),
        (calldata("Panic(uint256)", ["uint256"], 0x12), " with Panic(0x12): division by zero"),
        (keccak(b"TooLow(address,uint256)")[:4], f" with 0x{keccak(b'TooLow(address,uint256)')[:4].hex()}"),
    ],
)
def test_reverts_are_decoded_even_for_raw_calldata(data: bytes, text: str) -> None:
    assert lender.balance().describe_revert(data) == f"the call reverted{text}"
    assert Call(lender, "0x01020304").describe_revert(data) == f"the call reverted{text}"


def test_an_unread_view_call_has_no_truth_value_but_an_action_is_true() -> None:
    for unread in (lender.balance, lender.balance()):
        with pytest.raises(TypeError, match="has not been read"):
            bool(unread)
    assert lender.pay(300)
    assert isinstance(lender, Contract)


@pytest.mark.parametrize("written", ["paused()", "function paused() external view"])
def test_an_undecoded_false_is_never_true_but_passes_on_as_bytes(written: str) -> None:
    word = parse_function_signature(written).decode_return_data(bytes(32))
    with pytest.raises(TypeError, match="add the return type"):
        bool(word)
    with pytest.raises(TypeError, match="add the return type"):
        assert word != 0

    @Workflow("w").immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def forward(ctx: Context) -> bytes:
        return b""

    assert forward.result_type.encode(word) == bytes(word) == word == bytes(32)


async def test_a_contract_object_is_mocked_by_plain_names() -> None:
    @Workflow("w").immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def check(ctx: Context) -> list[int]:
        upkeep = await ctx.chain.call(lender, lender.checkUpkeep, b"")
        terms = await ctx.chain.call(lender, ENTRY, b"\7" * 32)
        held = await ctx.chain.call(VAULT, "function balance() external view returns (uint256);")
        moved = await ctx.chain.events(lender, lender.Moved(to=bytes(20)), since=1)
        return [int(upkeep.needed), terms.lltv, held, *(event.args().value for event in moved)]

    mocks = {
        "checkUpkeep": (True, b""),
        "terms": lambda market: Terms(market[0], USER),
        "balance": 9,
        "Moved": [(USER, VAULT, 1), {"from": USER, "to": bytes(20), "value": 2}],
    }
    assert await check.handler(context_for(check, chain={lender: mocks})) == [1, 7, 9, 2]
    with pytest.raises(ValueError, match="did you mean checkUpkeep"):
        context_for(check, chain={lender: {"checkUpkep": (True, b"")}})
    with pytest.raises(ValueError, match=r"the mock of checkUpkeep\(bytes\)"):
        context_for(check, chain={lender: {"checkUpkeep": True}})


@dataclass(frozen=True)
class Reserves:
    amounts: tuple[int, ...]


@pytest.mark.parametrize("outputs", ["uint112,uint112", "uint112 first,uint112 _fields"])
def test_several_results_are_copied_and_serialized_as_the_plain_tuple_of_earlier_releases(
    outputs: str,
) -> None:
    result = parse_function_signature(f"f()({outputs})").decode_return_data(encode(["uint256"] * 2, [1, 2]))
    assert (asdict(Reserves(result)), astuple(Reserves(result))) == ({"amounts": (1, 2)}, ((1, 2),))
    assert copy.copy(result) == copy.deepcopy(result) == pickle.loads(pickle.dumps(result)) == (1, 2)
    assert (json.dumps(result), msgpack.packb(result)) == (json.dumps((1, 2)), msgpack.packb((1, 2)))
    codec = value_type_of(Reserves, "a handler")
    assert codec.encode(Reserves(result)) == codec.encode(Reserves((1, 2)))
    assert (type(result) is tuple) == ("first" not in outputs)


def test_returned_addresses_and_words_are_results_as_plain_strings_and_bytes_are() -> None:
    owners = parse_function_signature("f()(address[])").decode_return_data(encode(["address[]"], [[VAULT]]))
    word = parse_function_signature("f()").decode_return_data(bytes(32))
    for kind, value, plain in ((list[str], owners, [VAULT]), (list[bytes], [word], [bytes(32)])):
        assert value_type_of(kind, "a handler").encode(value) == value_type_of(kind, "a handler").encode(
            plain
        )


@pytest.mark.parametrize(
    ("first", "second", "cause"),
    [
        ("function f() returns (uint24);", "function f() returns (int8);", "return types"),
        ("function f() returns (uint a, uint b);", "function f() returns (uint b, uint a);", "positions"),
        (
            "function f() returns ((uint a, uint b)[]);",
            "function f() returns ((uint b, uint c)[]);",
            "positions",
        ),
        ("function f(uint a, uint b);", "function f(uint b, uint a);", "positions"),
        ("event f(uint indexed a, uint b);", "event f(uint a, uint indexed b);", "indexed"),
    ],
)
def test_contradicting_declarations_fail_only_when_used(first: str, second: str, cause: str) -> None:
    target = contract(
        VAULT, f"interface A {{ {first} function g(); }} interface B {{ {second} function g(); }}"
    )
    assert target.g().data == keccak(b"g()")[:4]
    with pytest.raises(AttributeError, match=f"several times, with .*{cause}"):
        target.f()


def test_an_override_that_only_renames_is_no_conflict() -> None:
    target = contract(
        VAULT, ["function f(uint) returns (uint a, uint);", "function f(uint n) returns (uint c, uint d);"]
    )
    assert target.f(n=1).decode_result(encode(["uint256"] * 2, [1, 2])).d == 2


remote = contract(VAULT, LENDER, chain_id=8453)
REMOTE: Any = remote


@pytest.mark.parametrize("sink", [remote, Consumer(REMOTE, confirmations=2), Consumer(REMOTE, chain_id=8453)])
def test_a_result_or_an_action_goes_to_the_chain_of_the_contract_object(sink: Any) -> None:
    workflow = Workflow("w", operator_set=1, threshold="66.67%", chains=[8453])

    @workflow.immediate(timeout=60, deliver_to=sink)
    async def report(ctx: Context) -> int:
        return 1

    @workflow.watch(every="1m", deliver_to=sink)
    async def keep(ctx: Context) -> Call | None:
        return None

    for settings in (report.settings, keep.settings):
        assert settings.consumer is None
        assert [(str(each.account), each.chain_id) for each in settings.remote_consumers] == [(VAULT, 8453)]


def test_a_contract_object_keeps_its_chain_and_another_chain_is_rejected() -> None:
    assert contract(remote, "g()").g().chain_id == Call(remote, b"").chain_id == 8453
    assert contract(remote.address, "g()", chain_id=10).g().chain_id == 10

    async def report(ctx: Context) -> int:
        return 1

    workflow = Workflow("w", operator_set=1, threshold="66.67%")
    with pytest.raises(ValueError, match="on chain 8453, not on chain 10"):
        Call(remote, b"", chain_id=10)
    with pytest.raises(DefinitionError, match="on chain 8453, not on chain 10"):
        contract(remote, "g()", chain_id=10)
    with pytest.raises(DefinitionError, match="on chain 8453, not on chain 10"):
        workflow.immediate(timeout=60, deliver_to=Consumer(REMOTE, chain_id=10))(report)
    with pytest.raises(DefinitionError, match="must be on the source chain"):
        workflow.immediate(timeout=60, avs=REMOTE)(report)
