"""The journal's table of deferrals. `agent.signer.deferrals` explains them."""

import sqlite3

from agent.journal.port import Deferrals, DeferralScope
from agent.journal.pruning import Change
from hourglass.workflow.identifiers import Address, ChainTime, OperatorSetId

CREATE_DEFERRALS = """
CREATE TABLE IF NOT EXISTS deferrals (
    avs BLOB NOT NULL, set_number INTEGER NOT NULL, execution_id BLOB NOT NULL,
    phase_index INTEGER NOT NULL, attempt INTEGER NOT NULL, until INTEGER NOT NULL,
    UNIQUE (avs, set_number, execution_id, phase_index, attempt)
) STRICT;
"""
"""Earlier releases ignore this table, so it needs no new schema version."""
CREATE_DEFERRALS_INDEX = "CREATE INDEX IF NOT EXISTS deferrals_until ON deferrals (until)"
"""Every heartbeat prunes by this column, and blocks signing meanwhile."""
SELECT_DEFERRAL = """
SELECT until FROM deferrals WHERE (avs, set_number, execution_id, phase_index, attempt) = (?, ?, ?, ?, ?)
"""


def scope_key(scope: DeferralScope) -> tuple[object, ...]:
    """Return the columns that identify a scope."""
    (avs, number), *attempt = scope
    return bytes(avs), number, *attempt


def read_deferrals(connection: sqlite3.Connection) -> dict[DeferralScope, ChainTime]:
    """Return all stored deferrals."""
    return {
        DeferralScope(OperatorSetId(Address(avs), number), *attempt): until
        for avs, number, *attempt, until in connection.execute("SELECT * FROM deferrals")
    }


def insert_deferrals(deferrals: Deferrals) -> Change:
    """Return the statement that stores deferrals. A scope keeps its first deferral."""
    rows = [(*scope_key(scope), until) for scope, until in deferrals.items()]
    return "INSERT OR IGNORE INTO deferrals VALUES (?, ?, ?, ?, ?, ?)", rows
