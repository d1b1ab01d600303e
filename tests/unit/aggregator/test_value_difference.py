"""Where two results differ."""

from hypothesis import given
from hypothesis import strategies as st

from aggregator.console.attempt_view import format_difference, highlight_difference
from hourglass.records.result_text import decode_for_display
from hourglass.workflow.encoding.value_codecs import INT


@given(st.text(max_size=100), st.text(max_size=100))
def test_pieces_make_up_the_value_and_name_what_differs(one: str, other: str) -> None:
    mine, yours = (
        decode_for_display(one.encode("utf-8", "replace")),
        decode_for_display(other.encode("utf-8", "replace")),
    )
    pieces = highlight_difference(mine, yours)
    assert "".join(piece.text for piece in pieces) == mine.text
    if mine.text == yours.text:
        assert not any(piece.differs for piece in pieces)
    kept = "".join(piece.text for piece in pieces if not piece.differs)
    assert len(kept) <= len(yours.text)


def test_long_values_that_differ_far_behind_do_not_look_the_same() -> None:
    one, other = (b"\xff" * 4_000 + end + b"\xff" * 4_000 for end in (b"\x01", b"\x02"))
    before, differs, after = highlight_difference(decode_for_display(other), decode_for_display(one))
    assert (differs.text, differs.differs) == ("2", True)
    assert before.text == "…" + "f" * 99 + "0"
    assert after.text == "f" * 100 + "…"


def test_numbers_are_compared_as_numbers() -> None:
    assert (
        format_difference(decode_for_display(INT.encode(4_998)), decode_for_display(INT.encode(5_001)))
        == "−3 (−0.06 %)"
    )
    assert format_difference(decode_for_display(INT.encode(5)), decode_for_display(INT.encode(0))) == "+5"
    assert format_difference(decode_for_display(INT.encode(5)), decode_for_display(b"five")) == ""
