"""JSON that parses can also be printed and compared, however deep a peer nests it."""

import pytest

from hourglass.common.bounded_json import MAX_DEPTH, parse_json

SHAPES = [("[", "]"), ('{"a":', "}"), ("[0,[],", ",0]")]


@pytest.mark.parametrize(("opening", "closing"), SHAPES)
@pytest.mark.parametrize("encoding", [None, "utf-8", "utf-16"])
def test_the_limit_is_exact(opening: str, closing: str, encoding: str | None) -> None:
    def nest(depth: int) -> str | bytes:
        text = opening * (depth - 1) + "[]" + closing * (depth - 1)
        return text if encoding is None else text.encode(encoding)

    assert repr(parse_json(nest(MAX_DEPTH))) == repr(parse_json(nest(MAX_DEPTH)))
    for depth in (MAX_DEPTH + 1, *range(10_000, 70_000, 10_000)):
        with pytest.raises(RecursionError):
            parse_json(nest(depth))


def test_many_shallow_values_and_brackets_in_text_are_accepted() -> None:
    assert parse_json("[" + "[]," * 5_000 + '"' + "[" * 5_000 + '"]') == [[]] * 5_000 + ["[" * 5_000]
