"""Detects changes to an installation's files. All functions block."""

import hashlib
import os
import stat
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from agent.releases.folder import write_durably

SEAL = "seal"
BLOCK_BYTES = 4_096
"""Each file and folder is counted in whole blocks, so that many small files cannot evade the disk limit."""
BYTES_PER_INODE = 16_384
"""The least that a file or folder counts for. By default ext4 has one inode for this many bytes, so a creator within
its disk limit also stays within its share of the inodes.
"""
DAMAGE = (FileNotFoundError, NotADirectoryError, IsADirectoryError, PermissionError)
"""The errors that show that files have changed. Others, such as a lack of file descriptors, say nothing about them."""


class Seal(NamedTuple):
    """The hash and size of a complete installation."""

    content_hash: str
    disk_bytes: int


def measure(folder: Path) -> Seal:
    """Return the hash and size of an installation's files. Raises OSError.

    The hash covers file names, contents and the Python interpreter, because another interpreter may need other wheels.
    """
    total = hashlib.sha256(f"{sys.implementation.cache_tag} {sysconfig.get_platform()}".encode())
    disk_bytes = 0
    for path, status in _entries(folder):
        total.update(repr((str(path.relative_to(folder)), stat.S_IFMT(status.st_mode))).encode())
        disk_bytes += disk_usage(status.st_size)
        if stat.S_ISREG(status.st_mode):
            with path.open("rb") as file:
                total.update(hashlib.file_digest(file, "sha256").digest())
    return Seal(total.hexdigest(), disk_bytes)


def measure_size(folder: Path) -> int:
    """Return the size that `measure` would return, without reading the files. Raises OSError."""
    return sum(disk_usage(status.st_size) for _, status in _entries(folder))


def disk_usage(size: int) -> int:
    """Return the number of bytes that a file of this size counts for."""
    return max((size // BLOCK_BYTES + 1) * BLOCK_BYTES, BYTES_PER_INODE)


def fingerprint(folder: Path) -> bytes:
    """Hash the files' metadata. This is faster than `measure`, and changes with every write. Raises OSError."""
    total = hashlib.sha256()
    for path, status in _entries(folder):
        total.update(repr((str(path), status.st_ino, status.st_size, status.st_ctime_ns)).encode())
    return total.digest()


def write_seal(folder: Path, seal: Seal) -> None:
    """Mark the installation as complete. Raises OSError."""
    write_durably(folder / SEAL, f"{seal.content_hash} {seal.disk_bytes}\n".encode())


def read_seal(folder: Path) -> Seal | None:
    """Return the installation's seal, or None if the installation is missing or incomplete. Raises OSError."""
    try:
        content_hash, disk_bytes = (folder / SEAL).read_text("ascii").split()
        return Seal(content_hash, int(disk_bytes))
    except (*DAMAGE, ValueError):
        return None


def _raise(error: OSError) -> None:
    raise error


def _entries(folder: Path) -> Iterator[tuple[Path, os.stat_result]]:
    for parent, folders, files in os.walk(folder, onerror=_raise):
        folders.sort()
        for name in (*folders, *sorted(files)):
            path = Path(parent, name)
            if path != folder / SEAL:
                yield path, path.lstat()
