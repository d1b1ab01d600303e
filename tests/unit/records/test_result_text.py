"""What a result's bytes are shown as."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass.certificate.slots import MAX_TASK_BYTES
from hourglass.records.result_text import decode_for_display
from hourglass.workflow.encoding.value_codecs import BYTES_LIST, INT, INTS, TEXTS
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.streams.series import Series, TickValue, encode_series


@pytest.mark.parametrize(
    ("data", "form", "text"),
    [
        (INT.encode(499_812), "number", "499,812"),
        (INT.encode(-3), "number", "-3"),
        (b"ETH/USD=4998.12", "text", "ETH/USD=4998.12"),
        (INTS.encode([1, -2]), "list of numbers", "[1, -2]"),
        (INTS.encode([490_000, 510_000]), "list of numbers", "[490000, 510000]"),
        (encode_series(Series(2, {Tick(1): INT.encode(1_000)})), "series", "1 of 2 ticks: 1: 1000"),
        (TEXTS.encode(["a", "b"]), "list of text", "['a', 'b']"),
        (BYTES_LIST.encode([b"\xff"]), "list of bytes", "[0xff]"),
        (encode_series(Series(3, {Tick(2): INT.encode(7)})), "series", "1 of 3 ticks: 2: 7"),
        (b"\xab" * 32, "bytes", "0x" + "ab" * 32),
        (b"", "bytes", "nothing"),
        ("\u202eevil".encode(), "bytes", "0xe280ae6576696c"),
    ],
)
def test_a_value_is_shown_as_what_it_most_likely_is(data: bytes, form: str, text: str) -> None:
    reading = decode_for_display(data)
    assert (reading.form, reading.text) == (form, text)


def test_a_ticks_value_says_whether_it_ends_the_series() -> None:
    assert decode_for_display(TickValue(False, INT.encode(5)).encode(), of_tick=True).text == "5"
    assert decode_for_display(TickValue(True, INT.encode(5)).encode(), of_tick=True).text == "5, and stop"


@given(st.binary(max_size=300))
def test_any_bytes_can_be_shown(data: bytes) -> None:
    assert decode_for_display(data).text
    assert decode_for_display(data, of_tick=True).text


def test_a_series_of_series_of_series_is_shown_as_well() -> None:
    data = b""
    while len(data) < MAX_TASK_BYTES - 1_000:
        data = encode_series(Series(1, {Tick(1): data}))
    assert decode_for_display(data).form == "series"


@pytest.mark.parametrize(
    ("data", "told"),
    [
        (INT.encode(-7), "-7"),
        (INT.encode(499_812), "499812"),
        (b"\xab" * 32, "0x" + "ab" * 8 + "…"),
        (b"hello", "'hello'"),
        (b"price at 17:33:00.052806 is 5001" * 2, "'price at 17:33:00.052806 is 5001price at…'"),
        (INTS.encode([1]), "0x" + "00" * 8 + "…"),
        (b"", "0x"),
    ],
)
def test_within_a_sentence_a_value_is_brief(data: bytes, told: str) -> None:
    assert decode_for_display(data).short_text == told
