"""Prunes old journal entries without weakening slashing protection.

An attempt lasts at most a week, and the signer signs nothing new for attempts that started before the journal's
watermark. Entries older than `RETENTION_S` are therefore deleted in the same commit that raises the watermark above
them. A malicious RPC endpoint could have tricked the operator into signing for an attempt that starts later, so the IDs
of pruned attempts are kept permanently.

A stream has too many ticks to keep for that long. Only an attempt's latest `RETAINED_TICKS` ticks are kept, and earlier
ticks can no longer be signed.

Rows do not store their attempt's start time. Instead, a daily checkpoint records each table's highest row ID: all rows
up to that ID belong to attempts that started before the checkpoint.
"""

import sqlite3
from collections.abc import Iterable

from agent.journal.port import RETAINED_TICKS
from hourglass.workflow.identifiers import ChainTime

DAY_S = 86_400
RETENTION_S = 30 * DAY_S
"""Seconds for which journal entries are kept. The value must be at least the time in which slashing evidence is
accepted (`MAX_EVIDENCE_LIFETIME` in the AllocationManagerSlasher contract).
"""
PRUNE_BATCH_SIZE = 1_000
"""Maximum rows pruned from each table per heartbeat. Signing is blocked while rows are pruned."""

# Earlier releases ignore these tables and leave them intact.
CREATE_CHECKPOINTS = """
CREATE TABLE IF NOT EXISTS days (
    time INTEGER NOT NULL, attested INTEGER NOT NULL, observed INTEGER NOT NULL
) STRICT;
"""
CREATE_PRUNED_ATTEMPTS = """
CREATE TABLE IF NOT EXISTS past (
    execution_id BLOB NOT NULL, phase_index INTEGER NOT NULL, attempt INTEGER NOT NULL,
    UNIQUE (execution_id, phase_index, attempt)
) STRICT;
"""
"""SQL that creates the table of pruned attempts. The table has no chain or contract column, because execution IDs and
task hashes already commit to the chain and the contract.
"""
INSERT_CHECKPOINT = """
INSERT INTO days SELECT ?, (SELECT ifnull(max(rowid), 0) FROM attestations),
    (SELECT ifnull(max(rowid), 0) FROM observations)
WHERE NOT EXISTS (SELECT 1 FROM days WHERE time > ?)
"""
INSERT_PRUNED_ATTEMPTS = "INSERT OR IGNORE INTO past SELECT execution_id, phase_index, attempt"
SELECT_LATEST_CHECKPOINT = (
    "SELECT time, attested, observed FROM days WHERE time <= ? ORDER BY time DESC LIMIT 1"
)

ATTEMPT_COLUMNS = "chain_id, state_machine, execution_id, phase_index, attempt"
LATEST_TICK = f"""
SELECT max(
    (SELECT ifnull(max(tick), 0) FROM attestations WHERE ({ATTEMPT_COLUMNS}) = (?, ?, ?, ?, ?)),
    (SELECT ifnull(max(tick), 0) FROM observations WHERE ({ATTEMPT_COLUMNS}) = (?, ?, ?, ?, ?))
)"""

Change = tuple[str, Iterable[tuple[object, ...]]]
"""An SQL statement and the parameter rows with which to execute it."""


def plan_pruning(connection: sqlite3.Connection, now: ChainTime) -> tuple[ChainTime, tuple[Change, ...]]:
    """Return the new watermark and the pruning statements for time `now`. Both must be committed together."""
    checkpoint = (INSERT_CHECKPOINT, [(now, now - DAY_S)])
    latest = connection.execute(SELECT_LATEST_CHECKPOINT, (now - RETENTION_S,)).fetchone()
    if latest is None:
        return ChainTime(0), (checkpoint,)
    time, attested, observed = latest
    # Add a day of margin: a signature can be about a block newer than its checkpoint's time.
    return ChainTime(time + DAY_S), (
        checkpoint,
        (f"{INSERT_PRUNED_ATTEMPTS} {_oldest_rows_clause('attestations')}", [(attested, PRUNE_BATCH_SIZE)]),
        (f"DELETE {_oldest_rows_clause('attestations')}", [(attested, PRUNE_BATCH_SIZE)]),
        (f"DELETE {_oldest_rows_clause('observations')}", [(observed, PRUNE_BATCH_SIZE)]),
        ("DELETE FROM deferrals WHERE until < ?", [(time,)]),
        ("DELETE FROM days WHERE time < ?", [(time,)]),
    )


def prune_old_ticks(table: str, keys: Iterable[tuple[object, ...]]) -> Change:
    """Return the SQL statement that deletes an attempt's old ticks when new ticks are recorded.

    Each item of `keys` holds the columns that identify an attempt, followed by the new tick. The latest tick is always
    kept, so the journal can still tell that earlier ticks may have been signed.
    """
    old = [
        (*attempt, int(str(tick)) - RETAINED_TICKS)
        for *attempt, tick in keys
        if int(str(tick)) > RETAINED_TICKS
    ]
    return f"DELETE FROM {table} WHERE ({ATTEMPT_COLUMNS}) = (?, ?, ?, ?, ?) AND tick BETWEEN 1 AND ?", old


def _oldest_rows_clause(table: str) -> str:
    # Keep the last row: an empty table would restart its row IDs, and the checkpoints would refer to the wrong rows.
    return f"""
    FROM {table} WHERE rowid IN (
        SELECT rowid FROM {table} WHERE rowid <= ? AND rowid < (SELECT max(rowid) FROM {table})
        ORDER BY rowid LIMIT ?
    )"""
