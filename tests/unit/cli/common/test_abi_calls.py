"""Calls as people write them."""

import pytest
from eth_abi.abi import encode
from eth_hash.auto import keccak

from hourglass.errors import ConfigError
from hourglass.settings.abi_values import build_calldata


@pytest.mark.parametrize(
    ("call", "arguments", "signature", "types", "values"),
    [
        ("pause()", "", b"pause()", [], ()),
        ("setCap(uint)", "5", b"setCap(uint256)", ["uint256"], (5,)),
        ("set( bool , string )", 'true,"a, b"', b"set(bool,string)", ["bool", "string"], (True, "a, b")),
        ("move((bool,int256)[])", "[]", b"move((bool,int256)[])", ["(bool,int256)[]"], ([],)),
    ],
)
def test_a_function_and_its_arguments_become_the_call_that_a_contract_reads(
    call: str, arguments: str, signature: bytes, types: list[str], values: tuple[object, ...]
) -> None:
    assert build_calldata(call, arguments) == keccak(signature)[:4] + encode(types, values)


def test_calldata_may_be_given_as_it_is() -> None:
    assert build_calldata("0x8456cb59") == build_calldata("pause()") == bytes.fromhex("8456cb59")


@pytest.mark.parametrize(
    ("call", "arguments", "said"),
    [
        ("pause", "", "is not a function"),
        ("pause()", "5", "has no arguments"),
        ("setCap(uint256)", "", "args=\\(\\) is not a value"),
        ("setCap(uint256)", "5,6", "more than 1 values"),
        ("0xzz", "", "is not hexadecimal"),
    ],
)
def test_invalid_call_is_rejected_with_the_reason(call: str, arguments: str, said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        build_calldata(call, arguments)
