"""Results and payloads are decoded with what the chain says about their types, and only from exact encodings."""

from contextlib import suppress
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass import Context, Workflow
from hourglass.common.keccak import keccak
from hourglass.records.abi_values import MAX_WORDS, format_abi_values
from hourglass.records.typed_results import decode_payload, decode_result, format_scaled
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.identifiers import Address, ChainTime
from hourglass.workflow.starting_event import (
    AwaitedResult,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
)
from hourglass.workflow.streams.latest import Latest, StreamFormat, StreamValue, encode_stream_result

WALLET, HASH, NOW = Address(b"\xc0" * 20), keccak(b""), ChainTime(1_790_000_000)
STREAM: dict[str, Any] = {
    "operator_set": 1,
    "threshold": "66.67%",
    "interval": 6,
    "timeout": 600,
    "keep": "latest",
}
oracle = Workflow("oracle")


@oracle.continuous(**STREAM, decimals=8)
async def price(ctx: Context) -> Decimal:
    return Decimal(1)


@oracle.continuous(**STREAM, decimals=8)
async def prices(ctx: Context) -> dict[str, Decimal]:
    return {}


PRICE, PRICES = oracle.compile().phases


@pytest.mark.parametrize(
    ("types", "values", "text"),
    [
        (["bool", "bytes"], [True, b""], "(1, empty)"),
        (["bool", "bytes"], [True, abi.encode(["address[]"], [[WALLET] * 2])], f"(1, [{WALLET}, {WALLET}])"),
        (["bool", "bytes"], [True, b"\xa9\x05\x9c\xbb" + INT.encode(5)], "(1, 0xa9059cbb(5))"),
        (["address"], [WALLET], str(WALLET)),
        (["int256", "address", "bytes32"], [-3, WALLET, HASH], f"(-3, {WALLET}, 0x{HASH.hex()})"),
        (["(string,uint256)"], [("yes", 90)], "('yes', 90)"),
        (["(uint256,string[])"], [(7, ["a", "b"])], "(7, ['a', 'b'])"),
        (["uint256", "uint256"], [32, 5], "(32, 5)"),
        (["uint256[]"], [[1, 2]], "[1, 2]"),
    ],
)
def test_abi_encoded_values_are_split(types: list[str], values: list[Any], text: str) -> None:
    assert decode_result(abi.encode(types, values)).text == text


@pytest.mark.parametrize(
    "data", [HASH, HASH * 2, b"\xff" + bytes(40), b"\x80" + bytes(32 * MAX_WORDS + 31)], ids=len
)
def test_other_data_stays_hexadecimal(data: bytes) -> None:
    assert decode_result(data).full_text == "0x" + data.hex()


@given(st.lists(st.sampled_from([0, 1, 2, 3, 32, 64, 96, 128, 2**255]), max_size=12))
def test_any_words_are_formatted_or_rejected(words: list[int]) -> None:
    with suppress(ValueError):
        assert format_abi_values(b"".join(word.to_bytes(32) for word in words))


def test_a_phase_with_decimals_shows_its_ticks_and_result_scaled() -> None:
    value = INT.encode(500_140_000_000)
    tick = decode_result(StreamValue(NOW, 1, value).encode(), PRICE, of_tick=True)
    assert (tick.text, tick.number) == ("5,001.4", 500_140_000_000)
    assert decode_result(encode_stream_result(Latest(2, 2, NOW, value)), PRICE).text.endswith(" 5,001.4")


def test_a_keyed_streams_root_is_no_number() -> None:
    signed = StreamValue(NOW, 1, HASH, HASH, StreamFormat.KEYED).encode()
    assert decode_result(signed, PRICES, of_tick=True).text == f"root 0x{HASH.hex()}"


@given(st.integers(-(2**255), 2**255), st.integers(0, 57))
def test_a_scaled_number_is_exact(number: int, decimals: int) -> None:
    assert Decimal(format_scaled(number, decimals).replace(",", "")) == Decimal(f"{number}e-{decimals}")


def test_a_payload_shows_the_event_or_the_result_that_started_the_execution() -> None:
    event = StartingEvent(WALLET, HASH, 0, (HASH, INT.encode(7)), INT.encode(200))
    assert decode_payload(encode_event_payload(event)).text == f"event of {WALLET}: 7, 200"
    topics = AwaitedResult("oracle", "price").event(WALLET, WALLET).topics
    result = StartingEvent(WALLET, HASH, 0, topics, encode_result_log_data(INT.encode(5)))
    assert decode_payload(encode_event_payload(result)).text == "upstream result: 5"
