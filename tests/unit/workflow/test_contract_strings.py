"""Any bytes in a contract's string become a plain string that every result can hold."""

import json
from dataclasses import dataclass
from random import Random

import pytest

from hourglass.workflow.encoding.contract_strings import bytes_to_text, text_to_bytes
from hourglass.workflow.encoding.value_codecs import value_type_of

PIECES = [
    b"a",
    b"\xff",
    b"\xfe",
    b"\xf4",
    b"\x8f",
    b"\xbb",
    b"\xbf",
    b"\xed\xa0\x80",
    *map(str.encode, "é\ufffd\U0010feff"),
]


@dataclass(frozen=True)
class Order:
    number: int
    memo: str


def test_different_bytes_give_different_plain_strings_that_convert_back() -> None:
    random = Random(0)
    for _ in range(5_000):
        raw = b"".join(random.choices(PIECES, k=random.randrange(7)))
        text = bytes_to_text(raw)
        assert (type(text), text_to_bytes(text)) == (str, raw)
        assert json.loads(json.dumps(text, ensure_ascii=False).encode()) == text


def test_utf8_is_decoded_as_usual() -> None:
    assert bytes_to_text("café 🙂 \ufffd".encode()) == "café 🙂 \ufffd"


MEMO = bytes_to_text(b"memo\xff")


@pytest.mark.parametrize(
    ("declared", "value"),
    [(str, MEMO), (list[str], ["ok", MEMO]), (Order, Order(1, MEMO)), (list[Order], [Order(1, MEMO)])],
)
def test_a_handler_can_return_such_a_string(declared: type, value: object) -> None:
    codec = value_type_of(declared, "a test")
    assert codec.decode(codec.encode(value)) == value
