"""Writes the configuration files that commands generate, and keeps the secret ones private."""

import stat
from contextlib import suppress
from pathlib import Path

from hourglass.common.file_presence import is_present
from hourglass.errors import ConfigError
from hourglass.runtime.atomic_files import delete_leftovers, write_atomically
from hourglass.secrets.files import copy_permissions


def write_config_file(path: Path, text: str, *, secret: bool = False, like: Path | None = None) -> None:
    """Replace a file atomically, because a server may read it at any time.

    A secret file gets the owner and permissions of `like`, if given. Otherwise it keeps its previous owner and group,
    and is closed to all other users.
    """

    def inherit_permissions(temporary: Path) -> None:
        if like is not None and is_present(like):
            copy_permissions(temporary, like)
        elif is_present(path):
            with suppress(ConfigError):  # the old file belongs to another user
                copy_permissions(temporary, path, but=stat.S_IRWXO)

    # A leftover would keep an old secret after its rotation.
    delete_leftovers(path)
    if secret:
        write_atomically(path, text.encode(), mode=0o600, set_permissions=inherit_permissions)
    else:
        write_atomically(path, text.encode(), mode=0o644)
