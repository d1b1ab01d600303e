"""The record of the blocks that an operator's ticks have read."""

import json
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from typer.testing import CliRunner

from agent.journal.block_log import BlockLog, block_log_of, read_logged_blocks
from agent.journal.pruning import RETENTION_S
from agent.journal.sqlite import Journal
from hourglass.chain.port import Block
from hourglass.chain.reading.tick_blocks import TickBlock
from hourglass.cli.nodes.journal import app
from hourglass.errors import ConfigError


def block_at(time: int, fork: int = 1) -> TickBlock:
    return TickBlock(
        Block(time // 12, bytes([fork]) * 32, bytes(32), time), time, time + 12, bytes([fork + 2]) * 32
    )


async def test_both_forks_survive_restarts_and_are_shown_while_the_agent_runs(tmp_path: Path) -> None:
    journal = tmp_path / "journal.db"
    for block in (block_at(108), block_at(120), block_at(120), block_at(120, fork=2), block_at(132)):
        await BlockLog(block_log_of(journal)).record(block)
    with Journal.open(journal):
        shown = CliRunner().invoke(app, ["show", str(journal), "--read-time", "120", "--output", "json"])
    rows = [(row["block"], row["hash"]) for row in json.loads(shown.stdout)]
    assert rows == [(10, "0x" + "01" * 32), (10, "0x" + "02" * 32)]
    assert [row["child"] for row in json.loads(shown.stdout)] == ["0x" + "03" * 32, "0x" + "04" * 32]


async def test_blocks_are_kept_as_long_as_signatures(tmp_path: Path) -> None:
    log = BlockLog(path := tmp_path / "ticks.blocks")
    for time in (0, 12, 12 + RETENTION_S):
        await log.record(block_at(time))
    assert [len(read_logged_blocks(path, time)) for time in (6, 18)] == [0, 1]


async def test_a_damaged_file_stops_no_tick_and_never_looks_empty(tmp_path: Path) -> None:
    (path := tmp_path / "ticks.blocks").write_bytes(b"damaged" * 100)
    with capture_logs() as lines:
        await BlockLog(path).record(block_at(12))
    assert [(line["log_level"], line["hash"]) for line in lines] == [("warning", "0x" + "01" * 32)]
    for unreadable in (path, tmp_path / "missing.blocks"):
        with pytest.raises(ConfigError, match=unreadable.name):
            read_logged_blocks(unreadable, 12)
