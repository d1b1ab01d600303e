"""Our ABI codec against eth-abi, and against garbage."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest
from eth_abi.abi import decode as reference_decode
from eth_abi.abi import encode as reference
from hypothesis import given, settings
from hypothesis import strategies as st

from hourglass.workflow.encoding.abi import MAX_DECODED_BYTES, decode, decode_leniently, encode
from hourglass.workflow.identifiers import Address

SINGLE: dict[str, st.SearchStrategy[Any]] = {
    "uint8": st.integers(0, 2**8 - 1),
    "uint64": st.integers(0, 2**64 - 1),
    "uint256": st.integers(0, 2**256 - 1),
    "int64": st.integers(-(2**63), 2**63 - 1),
    "int256": st.integers(-(2**255), 2**255 - 1),
    "bool": st.booleans(),
    "address": st.binary(min_size=20, max_size=20).map(Address),
    "bytes4": st.binary(min_size=4, max_size=4),
    "bytes32": st.binary(min_size=32, max_size=32),
    "bytes": st.binary(max_size=70),
    "string": st.text(max_size=30),
}
Typed = tuple[str, Any]
Decoder = Callable[[list[str], bytes], tuple[Any, ...]]


def several(inner: st.SearchStrategy[Typed]) -> st.SearchStrategy[Typed]:
    tuples = st.lists(inner, min_size=1, max_size=4).map(
        lambda parts: (f"({','.join(kind for kind, _ in parts)})", tuple(value for _, value in parts))
    )
    arrays = st.tuples(inner, st.integers(0, 3), st.booleans()).map(
        lambda made: (f"{made[0][0]}[{made[1] if made[2] and made[1] else ''}]", (made[0][1],) * made[1])
    )
    return tuples | arrays


TYPED = st.recursive(
    st.sampled_from(sorted(SINGLE)).flatmap(lambda kind: SINGLE[kind].map(lambda value: (kind, value))),
    several,
    max_leaves=6,
)


@st.composite
def written(draw: st.DrawFn) -> tuple[list[str], tuple[Any, ...]]:
    typed = draw(st.lists(TYPED, max_size=4))
    return [kind for kind, _ in typed], tuple(value for _, value in typed)


@settings(max_examples=200)
@given(written())
def test_values_are_encoded_as_solidity_does_and_decoded_again(case: tuple[list[str], Any]) -> None:
    types, values = case
    encoded = encode(types, values)
    assert encoded == reference(types, values)
    assert decode(types, encoded) == decode_leniently(types, encoded) == values


@given(written(), st.data())
def test_the_strict_decoder_rejects_all_other_bytes(
    case: tuple[list[str], Any], draws: st.DataObject
) -> None:
    types, values = case
    data = bytearray(encode(types, values) or bytes(32))
    data[draws.draw(st.integers(0, len(data) - 1))] ^= draws.draw(st.integers(1, 255))
    with suppress(ValueError):
        assert encode(types, decode(types, bytes(data))) == bytes(data)


@pytest.mark.parametrize("decoder", [decode, decode_leniently])
@given(written(), st.binary(max_size=300))
def test_garbage_raises_nothing_but_value_errors(
    decoder: Decoder, case: tuple[list[str], Any], data: bytes
) -> None:
    with suppress(ValueError):
        decoder(case[0], data)


def test_only_contracts_may_order_parts_freely_and_append_bytes() -> None:
    swapped = b"".join(word.to_bytes(32, "big") for word in (128, 64, 1, 7 << 248, 1, 8 << 248, 0))
    types = ["bytes", "bytes"]
    assert decode_leniently(types, swapped) == reference_decode(types, swapped) == (b"\x08", b"\x07")
    assert decode_leniently(["uint256"], bytes(64)) == (0,)
    for kinds, data in ((types, swapped), (["uint256"], bytes(64))):
        with pytest.raises(ValueError, match="not a canonical ABI encoding"):
            decode(kinds, data)


@pytest.mark.parametrize("decoder", [decode, decode_leniently])
def test_parts_that_share_their_bytes_are_rejected_before_they_fill_the_memory(decoder: Decoder) -> None:
    """128 kB would otherwise become 100 MB."""
    words = [32, 1_024, *[1_024 * 32] * 1_024, 98_000]
    data = b"".join(word.to_bytes(32, "big") for word in words) + bytes(98_016)
    with pytest.raises(ValueError, match="expands too much"):
        decoder(["bytes[]"], data)


def test_every_part_counts_that_is_read_again() -> None:
    """Each item of the list is the same tuple, most of which is no text and no list."""
    words = [32, 1_000, *[1_000 * 32] * 1_000, *[7] * 100, 101 * 32, 0]
    data = b"".join(word.to_bytes(32, "big") for word in words)
    with pytest.raises(ValueError, match="expands too much"):
        decode_leniently(["(uint256[100],bytes)[]"], data)


def test_an_honest_answer_may_have_any_size() -> None:
    text = bytes(MAX_DECODED_BYTES + 1)
    assert decode_leniently(["bytes"], encode(["bytes"], [text])) == (text,)


@pytest.mark.parametrize(
    ("kind", "value"),
    [("uint8", 256), ("uint8", -1), ("uint8", True), ("bool", 1), ("bytes4", b"12345"), ("bytes4", b"123"),
     ("address", b"1"), ("uint8[2]", (1,)), ("(uint8,bool)", (1,)), ("string", b"a"), ("string[]", "a"),
     ("float", 1), ("uint7", 1), ("()", ()), ("uint8[0]", ())],
)  # fmt: skip
def test_a_value_of_another_type_and_an_unknown_type_are_rejected(kind: str, value: object) -> None:
    with pytest.raises(ValueError):
        encode([kind], [value])
