"""Equal addresses compare equal, wherever they come from."""

import pickle
from dataclasses import dataclass
from itertools import product
from typing import Any

import pytest
from eth_abi.abi import encode

import hourglass
from hourglass import Address, Context, Workflow, contract, contract_address
from hourglass.project.contract_addresses import unrecorded_lookups
from hourglass.testing.handlers import context_for, logged
from hourglass.workflow import identifiers
from hourglass.workflow.encoding.abi_signatures import parse_function_signature
from hourglass.workflow.encoding.value_codecs import decode_struct, encode_struct, value_type_of
from hourglass.workflow.handler.chain_reads import Transaction
from hourglass.workflow.starting_event import StartingEvent

# The lower address has the higher checksummed text, so an order by text fails.
LOW, HIGH = (bytes.fromhex(digits * 20) for digits in ("aa", "cc"))
COMMON: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%", "timeout": 60}
workflow = Workflow("addresses")


@dataclass(frozen=True)
class Holder:
    account: Address


@workflow.immediate(**COMMON)
async def token(ctx: Context) -> str:
    returned: str = await ctx.chain.call(LOW, "token0()(address)")
    return returned


@workflow.immediate(after=[token], **COMMON)
async def later(ctx: Context) -> bool:
    return True


def returned(types: str, value: Any) -> Any:
    return parse_function_signature(f"f()({types})").decode_return_data(encode([types], [value]))


def given_forms(raw: bytes) -> list[Any]:
    event = logged(Address(raw), "Paid(address indexed,address)", raw, raw)
    context = context_for(later, results={token: str(Address(raw))}, operator=raw)
    forms = [
        returned("address", raw),
        returned("(address,bool)[]", [(raw, True)])[0][0],
        *event.args("Paid(address indexed,address)"),
        event.emitter,
        StartingEvent(identifiers.Address(raw), bytes(32), 0, (), b"").emitter,
        context.operator,
        Transaction(hash=bytes(32), sender=identifiers.Address(raw)).sender,
        context.result(token),
        contract(raw, "f()"),
        contract(raw, "f()").f().to,
        Address.parse("0x" + raw.hex()),
        decode_struct(Holder, encode_struct(Holder(Address(raw)))).account,
    ]
    return [*forms, *pickle.loads(pickle.dumps(forms))]


def written_forms(raw: bytes) -> list[Any]:
    return [raw, "0x" + raw.hex(), "0x" + raw.hex().upper(), str(Address(raw))]


def test_every_form_equals_every_other_form_of_the_same_address() -> None:
    given = given_forms(LOW)
    for left, right in product(given, [*given, *written_forms(LOW), identifiers.Address(LOW)]):
        assert (left == right, right == left, left != right, right != left) == (True, True, False, False)
        assert (left <= right, left < right, left in [None, right]) == (True, False, True)


def test_different_addresses_are_ordered_by_value_in_every_form() -> None:
    assert str(Address(LOW)) > str(Address(HIGH)), "the case that this test is for"
    lows, highs = given_forms(LOW), given_forms(HIGH)
    for low, high in (*product(lows, highs + written_forms(HIGH)), *product(written_forms(LOW), highs)):
        assert (low < high, high > low, low >= high, low == high, low != high) == (
            True,
            True,
            False,
            False,
            True,
        )
    assert sorted([highs[0], lows[0]]) == [LOW, HIGH]


def test_other_values_are_unequal_and_compare_as_the_base_type_does() -> None:
    for form, other in product(given_forms(LOW), (None, 5, "", b"", LOW.hex(), LOW + b"\0")):
        assert form != other
    assert returned("address", LOW) < "z"
    with pytest.raises(TypeError):
        assert returned("address", LOW) < 5


def test_each_form_keeps_the_hash_on_which_earlier_programs_rely() -> None:
    text = str(Address(LOW))
    for form in given_forms(LOW):
        assert {LOW: "bytes", text: "text"}[form] == ("bytes" if isinstance(form, bytes) else "text")
        assert {text: 1}[str(form)] == 1


async def test_a_returned_address_equals_the_projects_address() -> None:
    with unrecorded_lookups():
        weth: Any = contract_address("Weth")
    result = await token.handler(context_for(token, chain={LOW: {"token0()(address)": weth}}))
    assert result == weth
    assert weth == "0x" + weth.hex()
    assert token.result_type.encode(result) == str(weth).encode()


def test_a_handler_may_return_any_form_as_an_address() -> None:
    codec = value_type_of(Address, "a handler")
    assert codec.name == "Address"
    assert {codec.encode(form) for form in given_forms(LOW)} == {bytes(12) + LOW}


def test_the_nodes_address_type_compares_at_the_speed_of_bytes() -> None:
    assert identifiers.Address.__eq__ is bytes.__eq__
    assert identifiers.Address.__hash__ is bytes.__hash__
    assert {type(identifiers.to_address(form)) for form in given_forms(LOW)} == {identifiers.Address}
    assert isinstance(identifiers.Address(LOW), hourglass.Address)


def test_contracts_their_addresses_and_decoded_addresses_find_each_other_as_keys() -> None:
    target, sent = contract(LOW, "f()"), Transaction(hash=bytes(32), sender=Address(LOW), to=Address(LOW))
    forms = [target, target.address, returned("address", LOW), sent.sender, sent.to, str(Address(LOW))]
    for key, stored in product(forms, forms):
        assert {stored: 1}[key] == 1


def test_an_earlier_program_still_finds_its_addresses_among_plain_bytes() -> None:
    event = logged(Address(LOW), "Paid(address indexed)", LOW)
    with unrecorded_lookups():
        weth = contract_address("Weth")
    assert event.topics[1][12:] in {event.emitter, weth}
    assert context_for(later, results={token: ""}, operator=LOW).operator in {LOW, HIGH}
    assert bytes(weth) in {event.emitter, weth}
