"""A published definition depends on the phases that its code names, as Python 3.11 compiled that code.

The expected values are those of release 0.9.0 on Python 3.11.
"""

import pytest

from hourglass.workflow.authoring.named_phases import READING_METHODS, list_uses

CASES = [
    ("ctx.result(a) if ctx.has_result(a) else b", {("a", "result"), ("a", "has_result")}),
    ("ctx.result([p for p in (a, b) if ctx.has_result(p)][0])", set()),
    ("ctx.has_result({p for p in a})", set()),
    ("ctx.result({p: 1 for p in a})", set()),
    ("ctx.result(p for p in a)", set()),
    ("[ctx.result(a) for p in b]", {("a", "result")}),
    ("[p for p in ctx.result(a)]", {("a", "result")}),
    ("all(ctx.has_result(a) for p in b)", {("a", "has_result")}),
    ("(ctx.has_result if b else ctx.result)(a)", {("a", "result")}),
    ("(ctx.result if b else ctx.has_result)(a)", {("a", "has_result")}),
]


@pytest.mark.parametrize(("expression", "expected"), CASES)
def test_the_same_phases_count_as_read(expression: str, expected: set[tuple[str, str]]) -> None:
    names = {"a": "a", "b": "b"}
    exec(f"async def handler(ctx):\n    return {expression}", names)
    uses = list_uses(names["handler"])
    assert {(use.value, use.method) for use in uses if use.method in READING_METHODS} == expected
