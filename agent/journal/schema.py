"""The journal's SQLite schema: its tables, their migration, and the support for SQLite versions before 3.37."""

import sqlite3

from agent.journal.deferrals import CREATE_DEFERRALS, CREATE_DEFERRALS_INDEX
from agent.journal.freshness import CREATE_HEARTBEAT_CLOCK, CREATE_OPERATOR_SETS
from agent.journal.pruning import CREATE_CHECKPOINTS, CREATE_PRUNED_ATTEMPTS

SCHEMA_VERSION = 2
SLOT_COLUMNS = "chain_id, state_machine, execution_id, phase_index, attempt, tick"
STRICT_SINCE = (3, 37)
"""The first SQLite version that supports STRICT tables. RHEL 9 ships 3.34."""
SCHEMA = f"""
CREATE TABLE attestations (
    chain_id TEXT NOT NULL, state_machine BLOB NOT NULL, execution_id BLOB NOT NULL,
    phase_index INTEGER NOT NULL, attempt INTEGER NOT NULL, tick INTEGER NOT NULL, round INTEGER NOT NULL,
    digest BLOB NOT NULL, avs BLOB NOT NULL, set_number INTEGER NOT NULL, operator BLOB NOT NULL,
    inputs_hash BLOB NOT NULL, reference_timestamp INTEGER NOT NULL, result BLOB NOT NULL, signature BLOB NOT NULL,
    UNIQUE ({SLOT_COLUMNS}, round)
) STRICT;
CREATE TABLE observations (
    chain_id TEXT NOT NULL, state_machine BLOB NOT NULL, execution_id BLOB NOT NULL,
    phase_index INTEGER NOT NULL, attempt INTEGER NOT NULL, tick INTEGER NOT NULL,
    avs BLOB NOT NULL, set_number INTEGER NOT NULL, operator BLOB NOT NULL,
    inputs_hash BLOB NOT NULL, value BLOB NOT NULL, signature BLOB NOT NULL,
    UNIQUE ({SLOT_COLUMNS})
) STRICT;
CREATE TABLE generation (commits INTEGER NOT NULL) STRICT;
INSERT INTO generation VALUES (0);
"""
TIMES = """
CREATE TABLE times (alive INTEGER, watermark INTEGER NOT NULL) STRICT;
INSERT INTO times VALUES (NULL, 0);
"""
"""The table that stores the heartbeat and the watermark, added in schema 2."""


def prepare_schema(connection: sqlite3.Connection) -> int:
    """Create, migrate or validate the schema, and return the commit counter."""
    (version,) = connection.execute("PRAGMA user_version").fetchone()
    if version == 0 and connection.execute("SELECT 1 FROM sqlite_master").fetchone() is not None:
        raise ValueError("the file is another program's database, not a journal")
    if version in (0, 1):
        tables = strip_strict_if_unsupported(SCHEMA + TIMES if version == 0 else TIMES)
        connection.executescript(f"BEGIN; {tables} PRAGMA user_version = {SCHEMA_VERSION}; COMMIT;")
    elif version != SCHEMA_VERSION:
        raise ValueError(f"the journal has schema {version}, but this release reads schema {SCHEMA_VERSION}")
    connection.execute(strip_strict_if_unsupported(CREATE_CHECKPOINTS))
    connection.execute(strip_strict_if_unsupported(CREATE_PRUNED_ATTEMPTS))
    connection.execute(strip_strict_if_unsupported(CREATE_OPERATOR_SETS))
    connection.execute(strip_strict_if_unsupported(CREATE_DEFERRALS))
    connection.execute(CREATE_DEFERRALS_INDEX)
    connection.execute(strip_strict_if_unsupported(CREATE_HEARTBEAT_CLOCK))
    (healthy,) = connection.execute("PRAGMA quick_check(1)").fetchone()
    if healthy != "ok":
        raise ValueError(f"the journal is damaged: {healthy}")
    (generation,) = connection.execute("SELECT commits FROM generation").fetchone()
    return int(generation)


def strip_strict_if_unsupported(schema: str, release: tuple[int, ...] = sqlite3.sqlite_version_info) -> str:
    """Remove the STRICT keyword from the schema if this SQLite version does not support it."""
    return schema if release >= STRICT_SINCE else schema.replace(") STRICT;", ");")


def sqlite_version_hint(error: Exception) -> str:
    """Return a hint for the user if the error is caused by an SQLite version too old for STRICT tables.

    Without the hint, the error looks like database corruption.
    """
    if 'near "STRICT"' not in str(error):
        return ""
    return (
        f" The journal was created with SQLite 3.37 or later, but this host has {sqlite3.sqlite_version}: migrate "
        "it with `hourglass journal export` and `import`."
    )
