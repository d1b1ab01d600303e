"""Tells a missing file from one that cannot be reached.

`Path.exists`, `Path.is_file` and `Path.is_dir` also return False if a folder may not be searched. These functions
raise OSError then. Use them wherever a missing file selects a default, or is named as the cause of an error.
"""

import stat
from pathlib import Path


def is_present(path: Path) -> bool:
    """Return True if the path exists."""
    return _read_mode(path) is not None


def is_regular_file(path: Path) -> bool:
    """Return True if the path is a regular file, or a link to one."""
    return stat.S_ISREG(_read_mode(path) or 0)


def is_folder(path: Path) -> bool:
    """Return True if the path is a folder, or a link to one."""
    return stat.S_ISDIR(_read_mode(path) or 0)


def _read_mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return None
