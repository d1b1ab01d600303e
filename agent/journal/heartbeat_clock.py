"""The local clock's time at the journal's last heartbeat. It shows a backup's age even if the endpoint lags."""

from agent.journal.pruning import Change

CREATE_HEARTBEAT_CLOCK = (
    "CREATE TABLE IF NOT EXISTS heartbeat_clock (alive INTEGER NOT NULL, clock INTEGER NOT NULL) STRICT;"
)
"""Earlier releases ignore this table, so it needs no new schema version."""
SELECT_HEARTBEAT_CLOCK = "SELECT clock FROM heartbeat_clock JOIN times USING (alive)"
"""Finds no row if the last heartbeat comes from an import or an earlier release."""


def replace_heartbeat_clock(alive: int, clock: int | None) -> Change:
    """Return the statement that stores the local time of the heartbeat at chain time `alive`."""
    rows = [] if clock is None else [(alive, clock)]
    return "REPLACE INTO heartbeat_clock (rowid, alive, clock) VALUES (1, ?, ?)", rows
