"""Where a program stopped reading: nothing twice, nothing missed, whatever a reorg moves."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hourglass.client.results import Cursor
from hourglass.errors import ConfigError
from hourglass.workflow.identifiers import SETTLED_DEPTH, BlockNumber, ExecutionId

ONE, OTHER = ExecutionId(b"\x01" * 32), ExecutionId(b"\x02" * 32)


def at(block: int) -> BlockNumber:
    return BlockNumber(block)


def test_a_result_is_new_once_also_after_a_restart() -> None:
    cursor = Cursor(at(5))
    assert cursor.add(ONE, b"a", at(7))
    assert not cursor.add(ONE, b"a", at(7))
    again = Cursor.parse(str(cursor))
    assert not again.add(ONE, b"a", at(7))
    assert again.add(OTHER, b"a", at(7)), "it was in the same block and had not been told"


def test_a_result_that_a_reorg_moves_is_not_told_again_and_another_one_is() -> None:
    cursor = Cursor(at(5))
    cursor.add(ONE, b"a", at(7))
    cursor.rewind(at(6))
    cursor.advance(at(1_000))
    assert not cursor.replaces_earlier_result(ONE, b"a")
    assert not cursor.add(ONE, b"a", at(1_001))
    cursor.rewind(at(1_001))
    assert cursor.replaces_earlier_result(ONE, b"b")
    assert cursor.add(ONE, b"b", at(1_002))


def test_a_cursor_stays_short() -> None:
    cursor = Cursor(at(0))
    for block in range(1_000):
        cursor.add(ExecutionId(block.to_bytes(32, "little")), b"", at(block))
    assert len(str(cursor)) < 40 * (SETTLED_DEPTH + 2)
    assert not cursor.add(ONE, b"a", at(3)), "all of that was read long ago"


@given(st.lists(st.tuples(st.binary(min_size=32, max_size=32), st.binary(), st.integers(0, 2**40))))
def test_a_cursor_is_read_as_it_was_written(results: list[tuple[bytes, bytes, int]]) -> None:
    cursor = Cursor(at(0))
    for execution, result, block in results:
        cursor.add(ExecutionId(execution), result, at(block))
    assert str(Cursor.parse(str(cursor))) == str(cursor)


@pytest.mark.parametrize("text", ["", "7", "1:x:", "2:7:", "1:-1:", "1:7:AAAA", "1:7:é"])
def test_anything_else_is_no_cursor(text: str) -> None:
    with pytest.raises(ConfigError, match="not a cursor"):
        Cursor.parse(text)
