"""Finds the secret files in a node's settings that every user of the machine can access."""

from collections.abc import Collection, Iterator
from pathlib import Path

from pydantic import BaseModel

from hourglass.secrets.files import is_world_accessible
from hourglass.settings.model_fields import iter_setting_values, setting_name

SECRET_FILE_SETTINGS = frozenset(
    {
        "file",
        "password_file",
        "api_key_file",
        "client_key_file",
        "key_file",
        "credentials_file",
        "nkey_seed_file",
        "headers_file",
        "token_file",
    }
)
"""Settings that name a file with an unencrypted secret."""


def referenced_files(settings: BaseModel, names: Collection[str]) -> list[Path]:
    """Return the file paths stored in the settings with the given names. All sections are searched, and duplicates are
    removed.
    """
    files = ((path, value) for path, value in iter_setting_values(settings) if isinstance(value, Path))
    return sorted({file for path, file in files if setting_name(path) in names})


def exposed_secrets(settings: BaseModel) -> Iterator[Path]:
    """Yield the unencrypted secret files that all users can read or write."""
    for path in referenced_files(settings, SECRET_FILE_SETTINGS):
        try:
            if is_world_accessible(path) and not _is_keystore(path):
                yield path
        except OSError:
            continue  # the code that needs the file reports the error


def chmod_command(path: Path) -> str:
    """Return the shell command that removes other users' access to the file."""
    return f"chmod o-rwx {path}"


def _is_keystore(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(1) == b"{"
