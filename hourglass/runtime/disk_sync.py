"""Flushes writes so that they survive a power failure. Every fsync in the product goes through this module.

On macOS, `fsync` only hands the data to the drive, which may cache and reorder it. `F_FULLFSYNC` also flushes the
drive's cache (see fcntl(2)). Every function raises OSError if the flush fails.
"""

import errno
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

SQLITE_PRAGMAS = ("PRAGMA synchronous = EXTRA", "PRAGMA fullfsync = ON", "PRAGMA checkpoint_fullfsync = ON")
"""The statements that make an SQLite connection equally durable. The last two have an effect only on macOS."""
UNSUPPORTED_ERRNOS = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL})
"""The errors of a file system without `F_FULLFSYNC`, such as a network share."""


def sync_file(descriptor: int) -> None:
    """Flush an open file's content and metadata."""
    if not _try_full_sync(descriptor):
        os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Flush an open file's content and size. Where the system allows it, skip the timestamps, which saves a write."""
    if not _try_full_sync(descriptor):
        getattr(os, "fdatasync", os.fsync)(descriptor)


def sync_folder(path: Path) -> None:
    """Flush a folder's entries, such as a new file's name. Does nothing on Windows, which cannot open a folder."""
    if os.name == "posix":
        with _opened(path) as descriptor:
            sync_file(descriptor)


def sync_tree(root: Path, checkpoint: Callable[[], None]) -> None:
    """Flush a folder and everything in it. `checkpoint` runs before each file, and may raise to abort."""
    for folder, _, names in os.walk(root):
        for name in (*names, "."):
            checkpoint()
            with _opened(Path(folder, name)) as descriptor:
                os.fsync(descriptor)
    # Flushing the drive's cache is slow, and one flush covers every earlier fsync on that drive.
    sync_folder(root)


def _try_full_sync(descriptor: int) -> bool:
    """Flush a file and its drive's cache. Return False if the system or the file system has no `F_FULLFSYNC`."""
    if sys.platform == "darwin":
        import fcntl

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return True
        except OSError as error:
            # After an I/O error, a plain fsync could succeed although the data is lost.
            if error.errno not in UNSUPPORTED_ERRNOS:
                raise
    return False


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
