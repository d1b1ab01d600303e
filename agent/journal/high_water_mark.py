"""The journal's high-water mark: a file that reveals when the journal has been replaced by an older copy.

The `.mark` file holds the journal's commit counter, followed by one character that says whether the journal is open.
`Journal.open` and `inspect_journal` reject a journal whose own counter is lower, because it lacks released signatures.
"""

import os
from pathlib import Path

from hourglass.runtime.disk_sync import sync_data

MARK_SUFFIX = ".mark"
OPEN = "\n"
"""The suffix that follows the commit counter in the `.mark` file while the journal is open. It is whitespace, so that
earlier releases can still parse the counter.
"""
CLOSED = " "
"""The suffix once the journal is closed. It is whitespace for the same reason."""


def write_high_water_mark(mark: int, generation: int, state: str = OPEN) -> None:
    """Durably write the commit counter `generation` to the file descriptor `mark`."""
    os.pwrite(mark, f"{generation}{state}".encode("ascii"), 0)
    sync_data(mark)


def rollback_file_of(path: Path) -> Path:
    """Return the path of SQLite's rollback file, which is needed to undo an interrupted write."""
    return Path(f"{path.resolve()}-journal")


def may_be_outdated(marked: str, has_rollback_file: bool) -> bool:
    """Return True if the journal may lack signatures of any age.

    This is true in two cases. The `.mark` file is missing, so the journal could be any old copy. Or the journal was
    moved after a crash without SQLite's rollback file, so it may contain a partial write.
    """
    return not int(marked or "0") or (marked.endswith(OPEN) and not has_rollback_file)
