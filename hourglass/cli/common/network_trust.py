"""Decides whether a network file that a command has found by itself is trusted, and which secrets it may name."""

import stat
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.project.trusted_files import (
    is_owned_by_user,
    is_trusted,
    untrusted_file_error,
)

if TYPE_CHECKING:
    from hourglass.operations.network_config import NetworkConfig
    from hourglass.settings.raw_settings import RawSettings


def is_trusted_network(path: Path) -> bool:
    """Return True if an auto-discovered network file belongs to `hourglass dev`, or the user has trusted it."""
    return _local_network_folder(path) is not None or is_trusted(path)


def require_own_secrets(path: Path, given: RawSettings, settings: NetworkConfig) -> None:
    """Raise ConfigError(UNTRUSTED_FILE) if an untrusted file references secrets outside its own directory.

    Such a file could send the secrets to servers of its author's choice.
    """
    from hourglass.cli.common.secret_references import secret_references
    from hourglass.settings.model_fields import format_setting_path

    own_folder = _local_network_folder(path) or path.parent
    for reference in secret_references(settings):
        is_inside = reference.file is not None and reference.file.resolve().is_relative_to(own_folder)
        if not is_inside and not is_trusted(path):
            raise untrusted_file_error(
                f"{given.nearest_origin(reference.setting)}: `{format_setting_path(reference.setting)}` "
                f"names {reference.description}.",
                path,
            )


def _local_network_folder(pointer: Path) -> Path | None:
    """Return the local network's directory if `pointer` is a symlink created by `hourglass dev`, otherwise None.

    The link must point into a directory that only the current user can access. A link shipped in someone else's project
    therefore fails this check.
    """
    if not pointer.is_symlink() or not pointer.readlink().is_absolute():
        return None
    folder = pointer.resolve().parent
    is_private = is_owned_by_user(folder) and not stat.S_IMODE(folder.stat().st_mode) & (
        stat.S_IRWXG | stat.S_IRWXO
    )
    is_link_outside = not pointer.parent.resolve().is_relative_to(folder)
    return folder if folder.name.startswith("hourglass-") and is_private and is_link_outside else None
