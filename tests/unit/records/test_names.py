"""Calls, events and errors in their author's words, from names that nobody vouches for."""

from typing import Any

import pytest

from hourglass.records.names import MAX_VALUES_CHARS, NO_NAMES, Names
from hourglass.records.typed_results import decode_payload, decode_result
from hourglass.workflow.encoding.abi_signatures import parse_event_signature, parse_function_signature
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload
from hourglass.workflow.streams.actions import encode_calls

POOL, HOLDER = Address(b"\x11" * 20), Address(b"\x22" * 20)
HOSTILE = "\x1b]52;c;x\x07\n\u202e\u200b[red]"


def entry(kind: str, name: str, **inputs: str) -> dict[str, Any]:
    return {"type": kind, "name": name, "inputs": [{"name": key, "type": of} for key, of in inputs.items()]}


ABI = [
    entry("event", "LargeWithdrawal", amount="uint256"),
    entry("event", "Noted", note="string"),
    entry("function", "pause"),
    entry("function", "pay", holder="address", amount="uint256"),
]


def names_of(abi: list[Any] = ABI, name: Any = "Pool") -> Names:
    return Names.from_json({"abi": abi, "contracts": {"1": {str(POOL): name}}}, 1)


def call(signature: str, *arguments: Any) -> Call:
    return Call(POOL, parse_function_signature(signature).encode_calldata(arguments))


def payload(declaration: str, *arguments: Any) -> bytes:
    topics, data = parse_event_signature(f"event {declaration}").encode_log(arguments)
    return encode_event_payload(StartingEvent(POOL, bytes(32), 0, topics, data))


def test_an_event_and_a_call_get_their_names() -> None:
    event, result = payload("LargeWithdrawal(uint256)", 5000), encode_calls(call("pause()"))
    assert decode_payload(event, names_of()).text == "Pool.LargeWithdrawal(amount=5000)"
    assert decode_result(result, names=names_of()).text == "Pool.pause()"
    assert names_of().label(POOL) == f"Pool ({POOL})"


def test_without_names_a_call_shows_its_target_selector_and_values() -> None:
    paid = call("pay(address,uint256)", HOLDER, 5)
    assert decode_result(encode_calls(paid)).text == f"{POOL}.0x{paid.data[:4].hex()}({HOLDER}, 5)"


def test_forty_calls_take_one_line_that_hides_no_other_function() -> None:
    payouts = [call("pay(address,uint256)", HOLDER, number) for number in range(40)]
    decoded = decode_result(encode_calls(payouts), names=names_of())
    assert decoded.text == f"Pool.pay(holder={HOLDER}, amount=0) and 39 more"
    assert len(decoded.items or ()) == 40
    mixed = names_of().describe_calls([*payouts, call("pause()")])
    assert mixed.endswith("and 40 more (39 of Pool.pay, 1 of Pool.pause)")


def test_an_event_whose_log_does_not_fit_its_declaration_is_shown_without_names() -> None:
    assert (
        decode_payload(payload("LargeWithdrawal(uint256 indexed)", 7), names_of()).text == "event of Pool: 7"
    )


def test_a_string_of_an_event_is_quoted_printable_and_short() -> None:
    text = decode_payload(payload("Noted(string)", f"a, amount=1{HOSTILE * 100}"), names_of()).text
    assert text.startswith("Pool.Noted(note='a, amount=1")
    assert text.isprintable()
    assert len(text) < MAX_VALUES_CHARS + 20


@pytest.mark.parametrize("name", [HOSTILE, "[red]Pool", "P" * 65, "Рool", f"at-{HOLDER}"[:60], "", 5, None])
def test_an_unfit_name_gives_way_to_the_address(name: Any) -> None:
    assert names_of(name=name).describe_call(call("pause()")) == f"{POOL}.pause()"


@pytest.mark.parametrize("name", [HOSTILE, "[red]", "a=1, b", "a" * 65])
def test_an_unfit_name_of_a_parameter_is_not_shown(name: str) -> None:
    names = names_of([entry("function", "pay", **{name: "uint256"})])
    assert name not in names.describe_call(call("pay(uint256)", 5))


@pytest.mark.parametrize(
    "record",
    [
        None,
        [],
        {"abi": 1, "contracts": {}},
        {"abi": [], "contracts": {}, "booleans": 1},
        {"abi": [], "contracts": {}, "booleans": [[]]},
        {"abi": [1, "x(", {}, {"abi": [{}]}], "contracts": {"1": {"x": "A"}, "2": 3}},
    ],
)
def test_an_invalid_record_gives_no_names(record: Any) -> None:
    assert Names.from_json(record, 1) == NO_NAMES


@pytest.mark.parametrize(("chain_id", "name"), [(1, "Pool"), (10, "Vault")])
def test_an_address_that_several_chains_name_has_the_name_of_the_source_chain(
    chain_id: int, name: str
) -> None:
    chains = {"1": {str(POOL): "Pool"}, "10": {str(POOL).lower(): "Vault"}, "8453": {str(HOLDER): "Remote"}}
    names = Names.from_json({"abi": [], "contracts": chains}, chain_id)
    assert names.contracts == {POOL: name, HOLDER: "Remote"}
