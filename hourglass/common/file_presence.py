"""Tells a missing file from one that cannot be reached."""

from pathlib import Path


def is_present(path: Path) -> bool:
    """Return True if the path exists. Use this wherever a missing file means that there is no earlier state.

    `Path.exists` also returns False if a folder may not be searched. This function raises OSError then.
    """
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    return True
