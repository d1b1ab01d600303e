"""Finds the secret files in a node's settings that every user of the machine can access."""

from collections.abc import Iterator
from pathlib import Path

from pydantic import BaseModel

from hourglass.secrets.files import is_world_accessible
from hourglass.settings.loading import referenced_files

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
    """Return True if the file looks like an encrypted JSON keystore."""
    with path.open("rb") as file:
        return file.read(1) == b"{"
