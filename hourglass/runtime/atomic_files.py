"""Replaces a file atomically: a reader sees the old content or the new content, and a failed write changes nothing."""

import glob
import os
import secrets
from collections.abc import Callable
from pathlib import Path

from hourglass.runtime.disk_sync import sync_file, sync_folder

STAGING_PREFIX = ".staging-"
"""Starts the name of a file or folder that is still being written. What a killed process leaves is safe to delete."""


def write_atomically(
    path: Path,
    data: bytes,
    *,
    mode: int = 0o666,
    set_permissions: Callable[[Path], None] | None = None,
    is_durable: bool = False,
) -> None:
    """Create or replace a file, and create its folder if necessary. This blocks.

    Args:
        path: The file to write.
        data: The file's whole content.
        mode: The permissions that the file has from its creation on. The umask applies.
        set_permissions: Changes the owner or permissions of the new file before it replaces `path`.
        is_durable: If True, the file and its name are flushed, so that both survive a power failure.

    Raises:
        OSError: If the file cannot be written.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    # The random part keeps concurrent writers apart. It comes last, so that a search for `*.json` skips the file.
    temporary = path.with_name(f"{STAGING_PREFIX}{path.name}-{secrets.token_hex(4)}")
    file = open(temporary, "xb", opener=lambda name, flags: os.open(name, flags, mode))  # noqa: SIM115
    try:
        with file:
            file.write(data)
            file.flush()
            if set_permissions is not None:
                set_permissions(temporary)
            if is_durable:
                sync_file(file.fileno())
        os.replace(temporary, path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    if is_durable:
        sync_folder(path.parent)


def delete_leftovers(path: Path) -> None:
    """Delete what killed writers of this file have left. Call it only while nothing else writes the file."""
    for leftover in path.parent.glob(f"{STAGING_PREFIX}{glob.escape(path.name)}-????????"):
        leftover.unlink(missing_ok=True)
