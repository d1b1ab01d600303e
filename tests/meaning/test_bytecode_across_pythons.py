"""Generated functions mean the same on this Python as on the Python of the earlier releases, which optimizes less."""

import json
from pathlib import Path
from random import Random
from subprocess import check_output

import pytest
from support.released_code import released_python

from hourglass.workflow.authoring.instructions import list_instructions
from hourglass.workflow.authoring.named_phases import READING_METHODS, list_uses
from hourglass.workflow.authoring.reachable_code import _is_branching, _with_nested

pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore::SyntaxWarning")]

PHASES = "abcd"
EXPRESSIONS = (
    *("ctx.result({0})", "ctx.has_result({0})") * 3,
    *("[p for p in {0} if {1}]", "[{0} for p in {1}]", "{{p: {0} for p in {1}}}", "{{p for p in {0}}}"),
    *("({0} for p in {1})", "all({0} for p in {1})", "any(p for p in {0})", "tuple(p for p in {0})"),
    *("({0}, {1})", "[*{0}, {1}]", "{0}[0]", "{0}[1:]", "{0}.index"),
    *("({0} if x else {1})", "(x or {0})", "(x and {0})", "(not {0})", "({0} > {1})", "({0} is None)"),
    *("(ctx.result if x else ctx.has_result)({0})", "(x or ctx.result)({0})", "map(ctx.result, {0})"),
    *("ctx.result(phase={0})", "ctx.result(*{0})", "ctx.result(\n{0})", "(lambda q={0}: q)"),
)
STATEMENTS = (
    "return {0}",
    "v = {0}\n return v",
    "if x:\n  return {0}\n return {1}",
    "for q in {0}:\n  x += {1}\n return x",
    "try:\n  return {0}\n finally:\n  {1}",
    "def g(z: {0}) -> {1}: pass",
)
REFERENCE = """
import dis, json, sys, types

def walk(code):
    yield [step for step in dis.get_instructions(code) if step.opname not in ("EXTENDED_ARG", "NOP", "PUSH_NULL")]
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType):
            yield from walk(inner)

def describe(source):
    names = {}
    exec(source, names)
    codes = list(walk(names["handler"].__code__))
    reads = {
        f"{step.argval} {before.argval}"
        for steps in codes
        for before, step in zip(steps, steps[1:])
        if step.opname == "LOAD_GLOBAL" and step.argval in "abcd"
        if before.opname in ("LOAD_METHOD", "LOAD_ATTR") and before.argval in ("result", "has_result")
    }
    return [sorted(reads), any("JUMP" in step.opname and "_IF_" in step.opname for steps in codes for step in steps)]

print(json.dumps([describe(source) for source in json.load(open(sys.argv[1]))]))
"""
"""Lists the reads as release 0.9.0 finds them, and says whether the function decides anything."""


def generate_expression(random: Random, depth: int) -> str:
    if depth == 0:
        return random.choice(PHASES)
    return random.choice(EXPRESSIONS).format(*(generate_expression(random, depth - 1) for _ in range(2)))


def describe(source: str) -> list[object]:
    names = {name: name for name in PHASES}
    exec(source, names)
    handler = names["handler"]
    uses = (use for use in list_uses(handler) if use.method in READING_METHODS and use.value in tuple(PHASES))
    steps = (step for code in _with_nested(handler.__code__) for step in list_instructions(code))
    return [
        sorted({f"{use.value} {use.method}" for use in uses}),
        any(_is_branching(step.opname) for step in steps),
    ]


def test_reads_and_decisions_are_the_same(tmp_path: Path) -> None:
    random = Random(0)
    sources = [
        "def handler(ctx, x):\n "
        + random.choice(STATEMENTS).format(
            *(generate_expression(random, random.randint(1, 3)) for _ in range(2))
        )
        for _ in range(2_000)
    ]
    (tmp_path / "sources.json").write_text(json.dumps(sources))
    expected = json.loads(check_output([released_python(), "-c", REFERENCE, tmp_path / "sources.json"]))
    assert sum(bool(reads) for reads, _ in expected) > 500
    differing = [source for source, facts in zip(sources, expected, strict=True) if describe(source) != facts]
    assert sorted(differing, key=len)[:5] == []
