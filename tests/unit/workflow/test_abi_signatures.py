"""Functions and events as contracts write them."""

from typing import Any

import pytest
from eth_abi.abi import encode
from eth_hash.auto import keccak
from hypothesis import given
from hypothesis import strategies as st

from hourglass.workflow.encoding.abi_signatures import (
    describe_revert,
    parse_event_signature,
    parse_function_signature,
)
from hourglass.workflow.identifiers import Address

HOLDER = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
WORDS: dict[str, st.SearchStrategy[Any]] = {
    "uint8": st.integers(0, 255),
    "uint256": st.integers(0, 2**256 - 1),
    "int64": st.integers(-(2**63), 2**63 - 1),
    "bool": st.booleans(),
    "bytes4": st.binary(min_size=4, max_size=4),
    "bytes": st.binary(max_size=70),
    "string": st.text(max_size=40),
    "address": st.binary(min_size=20, max_size=20).map(lambda raw: str(Address(raw))),
}


def several(one: st.SearchStrategy[tuple[str, Any]]) -> st.SearchStrategy[tuple[str, Any]]:
    tuples = st.lists(one, min_size=1, max_size=3).map(
        lambda parts: (f"({','.join(kind for kind, _ in parts)})", tuple(value for _, value in parts))
    )
    lists = st.tuples(one, st.integers(0, 3)).map(lambda pair: (f"{pair[0][0]}[]", [pair[0][1]] * pair[1]))
    fixed = st.tuples(one, st.integers(1, 3)).map(
        lambda pair: (f"{pair[0][0]}[{pair[1]}]", [pair[0][1]] * pair[1])
    )
    return st.one_of(tuples, lists, fixed)


VALUES = st.recursive(
    st.sampled_from(sorted(WORDS)).flatmap(lambda kind: st.tuples(st.just(kind), WORDS[kind])),
    several,
    max_leaves=6,
)


@given(st.lists(VALUES, min_size=1, max_size=4))
def test_values_are_encoded_as_others_do_and_come_back(written: list[tuple[str, Any]]) -> None:
    kinds, values = [kind for kind, _ in written], [value for _, value in written]
    listed = ", ".join(kinds)
    known = parse_function_signature(f"any({listed})({listed})")
    data = known.encode_calldata(values)
    assert data == keccak(f"any({','.join(kinds)})".encode())[:4] + encode(kinds, values)
    assert known.decode_arguments(data) == tuple(values)
    assert known.decode_return_data(data[4:]) == (values[0] if len(values) == 1 else tuple(values))


def test_an_address_equals_every_way_to_write_it() -> None:
    found = parse_function_signature("owner()(address)").decode_return_data(
        bytes(12) + bytes.fromhex(HOLDER[2:])
    )
    assert found == HOLDER
    assert found == HOLDER.lower()
    assert found != "0x" + "00" * 20
    assert (str(found), {HOLDER: 1}[found]) == (HOLDER, 1)


@pytest.mark.parametrize(
    ("written", "said"),
    [
        ("balanceOf", "is not a function, such as"),
        ("f(uint7)", "unknown type uint7"),
        ("f(bytes33)", "unknown type bytes33"),
        ("f(uint256", "expected ',' or '\\)'"),
        ("f()(bool)(bool)", "unexpected text after"),
    ],
)
def test_invalid_function_signature_is_rejected_with_the_reason(written: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        parse_function_signature(written)


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ((1,), "1 is not an address"),
        ((HOLDER.replace("5a", "5A"),), "checksum"),
        ((), "expected 1 values, found 0"),
    ],
)
def test_invalid_argument_is_rejected_with_the_reason(arguments: tuple[Any, ...], said: str) -> None:
    with pytest.raises(ValueError, match=rf"balanceOf\(address\): .*{said}"):
        parse_function_signature("balanceOf(address)(uint256)").encode_calldata(arguments)


def test_events_are_found_by_their_indexed_arguments_and_read_back() -> None:
    transfer = parse_event_signature("Transfer(address indexed from, address indexed to, uint value)")
    assert transfer.topic == keccak(b"Transfer(address,address,uint256)")
    topics, data = transfer.encode_log([HOLDER, HOLDER, 5])
    assert transfer.build_topic_filter([None, HOLDER]) == (topics[0], None, topics[2])
    assert transfer.decode_args(topics, data) == (HOLDER, HOLDER, 5)
    assert parse_event_signature("Named(string)").build_topic_filter(["x"])[1] == keccak(b"x")
    with pytest.raises(ValueError, match="2 arguments to filter by"):
        transfer.build_topic_filter([None, None, 5])


@pytest.mark.parametrize(
    ("marked", "values"),
    [
        (
            "Swap(address indexed,uint256,uint256,uint256,uint256,address indexed)",
            (HOLDER, 10, 0, 0, 25, HOLDER),
        ),
        ("Paid(uint256,address indexed)", (10, HOLDER)),
        ("Voted(bytes32,address indexed,bool)", (bytes(32), HOLDER, True)),
    ],
)
def test_which_arguments_are_indexed_is_not_guessed_where_the_first_ones_hardly_are(
    marked: str, values: tuple[Any, ...]
) -> None:
    logged = parse_event_signature(marked).encode_log(values)
    assert parse_event_signature(marked).decode_args(*logged) == values
    with pytest.raises(ValueError, match="does not say which: write `indexed`"):
        parse_event_signature(marked.replace(" indexed", "")).decode_args(*logged)


@pytest.mark.parametrize(
    ("marked", "values"),
    [("Moved(address indexed,uint256)", (HOLDER, 10)), ("Put(uint256 indexed,uint256,bytes)", (1, 2, b"x"))],
)
def test_other_signatures_without_marks_are_read_as_ever(marked: str, values: tuple[Any, ...]) -> None:
    assert (
        parse_event_signature(marked.replace(" indexed", "")).decode_args(
            *parse_event_signature(marked).encode_log(values)
        )
        == values
    )


def test_a_rejection_is_told_in_the_contracts_own_words() -> None:
    assert (
        describe_revert(parse_function_signature("Error(string)").encode_calldata(["paused"]))
        == "the call reverted: paused"
    )
    assert describe_revert(b"\x01\x02") == "the call reverted with 0x0102"
    assert describe_revert(b"") == "the call reverted"
