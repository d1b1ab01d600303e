"""The local clock's time at the journal's last heartbeat. It shows a backup's age even if the endpoint lags."""

from agent.journal.local_time import LocalTime
from agent.journal.pruning import Change

CREATE_HEARTBEAT_CLOCK = """
CREATE TABLE IF NOT EXISTS local_time (
    alive INTEGER NOT NULL, unix INTEGER NOT NULL, boot_id TEXT NOT NULL, uptime_s INTEGER NOT NULL
) STRICT;
"""
"""Earlier releases ignore this table, so it needs no new schema version."""
SELECT_HEARTBEAT_CLOCK = "SELECT unix, boot_id, uptime_s FROM local_time JOIN times USING (alive)"
"""Finds no row if the last heartbeat comes from an import or an earlier release."""


def replace_heartbeat_clock(alive: int, clock: LocalTime | None) -> Change:
    """Return the statement that stores the local time of the heartbeat at chain time `alive`."""
    rows = [] if clock is None else [(alive, *clock)]
    return "REPLACE INTO local_time (rowid, alive, unix, boot_id, uptime_s) VALUES (1, ?, ?, ?, ?)", rows
