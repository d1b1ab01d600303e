"""Values as people write them for DevKit, to the bytes that a task carries."""

from typing import Any

import pytest
from eth_abi.abi import encode
from hypothesis import given
from hypothesis import strategies as st

from hourglass.errors import ConfigError
from hourglass.settings.abi_values import encode_value

ADDRESS = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8"
TYPED: st.SearchStrategy[tuple[str, Any]] = st.deferred(
    lambda: st.one_of(
        st.tuples(st.just("uint256"), st.integers(0, 2**256 - 1)),
        st.tuples(st.just("int64"), st.integers(-(2**63), 2**63 - 1)),
        st.tuples(st.just("bool"), st.booleans()),
        st.tuples(st.just("bytes"), st.binary(max_size=40)),
        st.tuples(st.just("bytes4"), st.binary(min_size=4, max_size=4)),
        st.tuples(st.just("string"), st.text(max_size=10).filter(lambda text: not {"'", '"'} <= set(text))),
        st.tuples(st.just("address"), st.just(ADDRESS)),
        st.tuples(st.just("uint8[]"), st.lists(st.integers(0, 255), max_size=3)),
        st.lists(TYPED, min_size=1, max_size=3).map(
            lambda parts: (f"({','.join(kind for kind, _ in parts)})", tuple(value for _, value in parts))
        ),
    )
)


def written(value: Any) -> str:
    """As a person writes it, in Foundry's notation."""
    match value:
        case bool():
            return "true" if value else "false"
        case bytes():
            return "0x" + value.hex()
        case tuple():
            return "(" + ", ".join(map(written, value)) + ")"
        case list():
            return "[" + ",".join(map(written, value)) + "]"
        case str():
            quote = "'" if '"' in value else '"'
            return value if value == ADDRESS else quote + value + quote
        case _:
            return str(value)


@given(TYPED)
def test_written_values_are_encoded_exactly(typed: tuple[str, Any]) -> None:
    kind, value = typed
    assert encode_value(kind, written(value)) == encode([kind], [value])


def test_the_pair_of_every_tutorial_is_one_argument_of_type_tuple() -> None:
    expected = encode(["(uint256,string)"], [(5, "hello")])
    assert encode_value("(uint256,string)", '(5,"hello")') == expected
    assert encode_value("(uint256,string)", "( 5 , hello )") == expected, "quotes may be left out"
    assert encode_value("uint256", "0x10") == encode(["uint256"], [16])
    assert encode_value("uint256", "010") == encode(["uint256"], [10]), "as people count"
    assert encode_value("string", "a, b)") == encode(["string"], ["a, b)"]), (
        "a string alone is all of the text"
    )


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        ("uint256", "1ether", 10**18),
        ("uint256", "1.5 ether", 15 * 10**17),
        ("uint256", "4.2e1", 42),
        ("uint256", "2e-2 gwei", 2 * 10**7),
        ("uint256", "0b101", 5),
        ("uint256", "0o17", 15),
        ("int8", "+7", 7),
        ("int256", "-1gwei", -(10**9)),
        ("bytes", "c0ffee", b"\xc0\xff\xee"),
        ("bytes2", "0xBEEF", b"\xbe\xef"),
        ("address", ADDRESS[2:], ADDRESS),
        ("string", "'it says \"hi\"'", 'it says "hi"'),
        ("(string,uint8)", r'("C:\new",1)', (r"C:\new", 1)),
    ],
)
def test_all_that_foundry_reads_is_read_as_it_does(kind: str, text: str, value: Any) -> None:
    assert encode_value(kind, text) == encode([kind], [value])


def test_types_may_have_soliditys_short_names() -> None:
    assert encode_value("(uint,int[])", "(5,[-1])") == encode(["(uint256,int256[])"], [(5, [-1])])


@pytest.mark.parametrize(
    ("signature", "text", "said"),
    [
        ("(uint256", "1", "not an ABI type"),
        ("uint256,string", "1", "write one type"),
        ("", "1", "not an ABI type"),
        ("uint7", "1", "not an ABI type"),
        ("()", "()", "not an ABI type"),
        ("uint8", "256", "256 is not a value of type uint8"),
        ("(uint256,string)", "(5)", "expected 2 values, found 1"),
        ("(uint256)", "(5,6)", "more than 1"),
        ("(uint256)", "5", "'(' is missing"),
        ("(uint256)", "(5", "is incomplete"),
        ("uint256[2]", "[1,2,3]", "expected 2 values, found 3"),
        ("uint256[]", "[1 2]", "not a number"),
        ("uint256", "1_000", "not a number"),
        ("uint256", "١", "not a number"),
        ("uint256", "1.5", "not a whole number"),
        ("uint256", "1 szabo", "not a number"),
        ("bytes4", "0x12", "has 1 bytes instead of 4"),
        ("bytes", "0x123", "two digits per byte"),
        ("address", ADDRESS.replace("C5", "c5"), "checksum"),
        ("string", '"open', 'the closing quote " is missing'),
        ("bool", "yes", "expected true or false"),
        ("address", "0x12", "0x12"),
        ("bytes", "xy", "not hexadecimal"),
        ("uint256", "5 apples", "5 apples"),
        ("uint256", "5)", "unexpected text"),
    ],
)
def test_invalid_value_is_rejected_and_quoted(signature: str, text: str, said: str) -> None:
    with pytest.raises(ConfigError) as refused:
        encode_value(signature, text)
    assert said in refused.value.detail
