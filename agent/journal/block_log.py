"""Keeps the hashes of the blocks that ticks with a `depth` have read, so that an operator can answer an arbiter.

A tick's block follows from a time, so one row per block serves all streams. The file is separate from the journal: the
journal keeps only an attempt's last ticks, is locked while its agent runs, and may be on a remote signer's host.
"""

import asyncio
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

import structlog

from agent.journal.pruning import PRUNE_BATCH_SIZE, RETENTION_S
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.reading.tick_blocks import TickBlock
from hourglass.common.bounded_cache import BoundedCache
from hourglass.runtime.disk_sync import SQLITE_PRAGMAS
from hourglass.settings.usage_errors import invalid_config_error

SUFFIX = ".blocks"
MAX_RECENT = 1_024
LOCK_TIMEOUT_S = 1.0
SCHEMA = """
CREATE TABLE IF NOT EXISTS blocks (
    number INTEGER NOT NULL, hash BLOB NOT NULL, time INTEGER NOT NULL, until INTEGER NOT NULL, child BLOB NOT NULL,
    PRIMARY KEY (time, hash, child)
) WITHOUT ROWID
"""
PRUNE = "DELETE FROM blocks WHERE time IN (SELECT time FROM blocks WHERE time < ? ORDER BY time LIMIT ?)"
SELECT = "SELECT number, hash, time, until, child FROM blocks WHERE time BETWEEN ? AND ? AND until > ?"
MAX_GAP_S = 7 * 86_400
"""The longest attempt. No tick reads a block that is older than its attempt."""

log = structlog.get_logger(__name__)


class LoggedBlock(NamedTuple):
    """A block, which stood for the chain's state from `time` to just before `until`."""

    number: int
    hash: bytes
    time: int
    until: int
    child: bytes
    """The hash of the block's child, or empty if the block was read as a start block."""


def block_log_of(path: Path) -> Path:
    """Return the block log beside a journal, or the path itself if it names a block log."""
    return path if path.suffix == SUFFIX else path.with_name(path.name + SUFFIX)


class BlockLog:
    """Records each block once. Without a usable file, the block goes to the node's log, and ticks continue."""

    def __init__(self, path: Path | None = None) -> None:
        self._path = path
        self._lock = asyncio.Lock()
        self._recent = BoundedCache[LoggedBlock, None](MAX_RECENT)
        self._writes = CoalescedReads[LoggedBlock, None]()

    async def record(self, block: TickBlock) -> None:
        """Return once the block is on disk, or logged."""
        row = LoggedBlock(
            block.header.number, block.header.hash, block.header.timestamp, block.until, block.child_hash
        )
        if row not in self._recent:
            await self._writes.read(row, partial(self._store, row))

    async def _store(self, row: LoggedBlock) -> None:
        fields = row._asdict() | {"hash": "0x" + row.hash.hex(), "child": "0x" + row.child.hex()}
        if self._path is None:
            log.info("ticks read a block", **fields)
        else:
            try:
                async with self._lock:
                    await asyncio.to_thread(_insert, self._path, row)
            except (sqlite3.Error, OverflowError) as error:
                log.warning("cannot store a tick's block", file=str(self._path), cause=str(error), **fields)
        self._recent[row] = None


def _insert(path: Path, row: LoggedBlock) -> None:
    with closing(sqlite3.connect(path, timeout=LOCK_TIMEOUT_S)) as connection, connection:
        for statement in (*SQLITE_PRAGMAS, SCHEMA):
            connection.execute(statement)
        connection.execute("INSERT OR IGNORE INTO blocks VALUES (?, ?, ?, ?, ?)", row)
        connection.execute(PRUNE, (row.time - RETENTION_S, PRUNE_BATCH_SIZE))


def read_logged_blocks(path: Path, time: int) -> list[LoggedBlock]:
    """Return the blocks that ticks read for this time. A reorg can leave several. Raises ConfigError."""
    try:
        with closing(sqlite3.connect(f"{path.resolve().as_uri()}?mode=ro", uri=True)) as connection:
            return [LoggedBlock(*row) for row in connection.execute(SELECT, (time - MAX_GAP_S, time, time))]
    except sqlite3.Error as error:
        raise invalid_config_error(
            f"Cannot read the block log {path}: {error}. Check the path. An agent creates the file with its first "
            "tick that has a `depth`."
        ) from error
