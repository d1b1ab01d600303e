"""A release's contract objects work in the sandbox."""

from pathlib import Path

import pytest
from support.cases.confined_handlers import confined_cases

pytestmark = pytest.mark.processes

SOURCE = """
from hourglass import contract

target = contract("Target", abi="out/Target.json")

async def case_poke(ctx, url):
    return target.poke().data.hex(), ctx.operator == str(ctx.operator).lower()
"""


async def test_a_confined_handler_reads_its_abi_file_and_compares_its_operator_by_value(
    tmp_path: Path,
) -> None:
    folder = tmp_path / "release"
    (folder / "out").mkdir(parents=True)
    (folder / "out/Target.json").write_text('{"abi": [{"type": "function", "name": "poke", "inputs": []}]}')
    async with confined_cases(folder, SOURCE) as run:
        assert await run("poke", "") == "('18178358', True)"
