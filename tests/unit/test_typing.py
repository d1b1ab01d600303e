"""The author's API is typed: the checker takes the right use and refuses the wrong one."""

import os
from pathlib import Path

import pytest
from mypy import api

HEAD = """
from hourglass import Context, Workflow, Weighed, reducer, stake_weighted_median
from collections.abc import Sequence
wf = Workflow("w")

@wf.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    return 1
"""
RIGHT = """
import asyncio
from hourglass.testing.handlers import agreed, context_for

@wf.immediate(after=[agree], operator_set=1, threshold=6667, timeout=60)
async def update(ctx: Context) -> bytes:
    value: int = ctx.result(agree)
    return b"%d" % value

def test_update() -> None:
    assert asyncio.run(update.handler(context_for(update, b"", {agree: 4201}))) == b"4201"
    assert agreed(agree, [(4200, 1), (4201, 2)]) == 4201
"""
WRONG = {
    "a result used as another type": """
@wf.immediate(after=[agree], operator_set=1, threshold=6667, timeout=60)
async def update(ctx: Context) -> bytes:
    value: str = ctx.result(agree)
    return value.encode()
""",
    "a reducer of another type": """
@wf.coordination(operator_set=1, threshold=6667, timeout=60, reduce=stake_weighted_median)
async def text(ctx: Context) -> str:
    return "x"
""",
    "a handler that is not async": """
@wf.immediate(operator_set=1, threshold=6667, timeout=60)
def update(ctx: Context) -> bytes:
    return b""
""",
    "a missing timeout": """
@wf.immediate(operator_set=1, threshold=6667)
async def update(ctx: Context) -> bytes:
    return b""
""",
}


@pytest.mark.timeout(180)
def test_the_right_use_passes_and_each_wrong_one_is_rejected_where_it_is(tmp_path: Path) -> None:
    files = {why: tmp_path / f"use_{number}.py" for number, why in enumerate(("right", *WRONG))}
    for why, file in files.items():
        file.write_text(HEAD + WRONG.get(why, RIGHT))
    # The linter's cache saves checking the package again. mypy validates each entry against its source.
    cache = os.environ.get("MYPY_CACHE_DIR", str(Path(__file__).parents[2] / ".mypy_cache"))
    output, _, code = api.run(["--strict", "--cache-dir", cache, *map(str, files.values())])
    assert code == 1, output
    rejected = {Path(line.split(":")[0]).name for line in output.splitlines() if ": error:" in line}
    assert rejected == {files[why].name for why in WRONG}, output
