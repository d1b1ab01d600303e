"""Inspects a journal read-only, which is safe even if an agent is using it.

The reader holds SQLite's shared lock only long enough to read two rows, and never waits for a lock. A running agent
holds an exclusive lock, so a busy database means that the journal is in use.
"""

import sqlite3
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from agent.journal.high_water_mark import MARK_SUFFIX, may_be_outdated, rollback_file_of
from agent.journal.schema import SCHEMA_VERSION
from hourglass.common.file_presence import is_present
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime

FIRST_SCHEMA_WITH_TIMES = 2
"""The first schema version that has the `times` table. An agent migrates older journals at startup."""


@dataclass(frozen=True, slots=True)
class JournalState:
    """The state of a journal, as far as a read-only inspection can determine it."""

    in_use: bool = False
    """True if a process has the journal open. The other fields are then unknown."""
    has_interrupted_write: bool = False
    """True if a write was interrupted. The next agent start rolls it back; until then the other fields are unknown."""
    commits: int = 0
    alive: ChainTime | None = None
    """The chain time of the journal's latest heartbeat, or None if unknown."""
    may_be_outdated: bool = False
    """True if the journal may be an outdated copy. This is the case if its `.mark` file is missing, or if it was moved
    while open.
    """


def inspect_journal(path: Path) -> JournalState | None:
    """Inspect the journal at `path`. Return None if it does not exist yet.

    Raises SignerError(JOURNAL_UNAVAILABLE) if an agent would reject the journal: it is corrupt, is behind its
    high-water mark, or is missing although its mark exists.
    """
    try:
        mark = path.with_name(path.name + MARK_SUFFIX)
        mark_text = mark.read_text("ascii") if is_present(mark) else ""
        marked_commits = int(mark_text or "0")
        if not is_present(path):
            if not marked_commits:
                return None
            detail = f"{path} is missing, but its high-water mark records {marked_commits} commits."
            raise SignerError(Reason.JOURNAL_UNAVAILABLE, detail)
        state = _read_journal_state(path)
    except sqlite3.Error as error:
        match getattr(error, "sqlite_errorcode", None):
            case sqlite3.SQLITE_BUSY:
                return JournalState(in_use=True)
            case sqlite3.SQLITE_READONLY_ROLLBACK:
                return JournalState(has_interrupted_write=True)
        raise SignerError(Reason.JOURNAL_UNAVAILABLE, f"{path}: {error}.") from error
    except (OSError, ValueError) as error:
        raise SignerError(Reason.JOURNAL_UNAVAILABLE, f"{path}: {error}.") from error
    if state.commits < marked_commits:
        detail = (
            f"{path} has {state.commits} commits, but its high-water mark records {marked_commits}: "
            "the journal was replaced by an older copy."
        )
        raise SignerError(Reason.JOURNAL_UNAVAILABLE, detail)
    # Discard the heartbeat of a possibly outdated journal, as an agent would.
    return (
        replace(state, alive=None, may_be_outdated=True)
        if may_be_outdated(mark_text, is_present(rollback_file_of(path)))
        else state
    )


def _read_journal_state(path: Path) -> JournalState:
    with closing(sqlite3.connect(f"{path.resolve().as_uri()}?mode=ro", timeout=0, uri=True)) as reader:
        (version,) = reader.execute("PRAGMA user_version").fetchone()
        if version > SCHEMA_VERSION:
            raise ValueError(
                f"the journal has schema {version}, but this release reads schema {SCHEMA_VERSION}"
            )
        (commits,) = reader.execute("SELECT commits FROM generation").fetchone()
        alive = None
        if version >= FIRST_SCHEMA_WITH_TIMES:
            (alive,) = reader.execute("SELECT alive FROM times").fetchone()
        return JournalState(commits=commits, alive=alive)
