"""Decides whether to trust a file that a command found by searching folders.

The file is trusted if the current user owns it, or has allowed it with `hourglass trust`. Git's `safe.directory` works
in the same way.
"""

import hashlib
import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote

from hourglass.common.bounded_json import parse_json
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import POSIX, write_secret
from hourglass.settings.usage_errors import invalid_config_error

ROOT = 0


def require_trusted_owner(paths: Iterable[Path], allow: Path, beside: Path | None = None) -> None:
    """Raise ConfigError(UNTRUSTED_FILE) if any of the files belongs to another user.

    There are two exceptions. All files are accepted if the current user has trusted the path `allow`. A file is also
    accepted if it has the same owner as `beside`, because that owner's code is already running.
    """
    if not POSIX:
        return
    known = _current_user_ids() | ({beside.stat().st_uid} if beside is not None else set())
    for path in paths:
        owner = path.lstat().st_uid
        if owner not in known and not is_trusted(allow):
            raise untrusted_file_error(f"{path} belongs to {_user_name(owner)}.", allow)


def is_owned_by_user(path: Path) -> bool:
    """Return True if the current user owns the file."""
    return not POSIX or path.lstat().st_uid in _current_user_ids()


def untrusted_file_error(problem: str, allow: Path) -> ConfigError:
    """Build an UNTRUSTED_FILE error that includes the `hourglass trust` command to run."""
    return ConfigError(Reason.UNTRUSTED_FILE, f"{problem} To allow it: `hourglass trust {quote(str(allow))}`")


def is_trusted(path: Path) -> bool:
    """Return True if the user has trusted this file's current content, or a folder that contains the file."""
    real = path.resolve()
    return any(
        real == known and digest == _hash_file(real) if digest else real.is_relative_to(known)
        for known, digest in _trusted_entries()
    )


def trust(path: Path) -> Path:
    """Trust a file's current content, or a folder and all its future contents. Return the trust list's path.

    Raises ConfigError(INVALID_CONFIG) if the user has no home folder, and OSError on I/O failure.
    """
    list_path = _trust_list_path()
    if list_path is None:
        raise invalid_config_error("This user has no home folder in which to store the trust list: set HOME.")
    real = path.resolve(strict=True)
    digest = "" if real.is_dir() else _hash_file(real)
    kept = [entry for entry in _trusted_entries() if entry[0] != real]
    lines = (json.dumps([str(known), content]) for known, content in (*kept, (real, digest)))
    return write_secret(list_path, "".join(f"{line}\n" for line in lines))


def _trusted_entries() -> Iterator[tuple[Path, str]]:
    """Yield the trust list's entries: folders, and files with their content hash."""
    path = _trust_list_path()
    # Ignore a list that another user owns, which can happen with a shared home folder.
    if path is None or not path.is_file() or not is_owned_by_user(path):
        return
    for line in path.read_text("utf-8").splitlines():
        with suppress(ValueError, TypeError):  # skip malformed lines
            known, digest = parse_json(line)
            yield Path(known), digest


def _trust_list_path() -> Path | None:
    """Return the path of the file that lists trusted paths, or None if the user has no home folder.

    A relative `XDG_CONFIG_HOME` is ignored, because it would let the working directory supply the list.
    """
    configured = os.environ.get("XDG_CONFIG_HOME", "")
    base = configured if os.path.isabs(configured) else os.path.expanduser("~/.config")
    return Path(base, "hourglass", "trusted") if os.path.isabs(base) else None


def _hash_file(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ""


def _current_user_ids() -> set[int]:
    """Return the user IDs that count as the current user. Under `sudo`, this includes the invoking user."""
    uid = os.geteuid()
    caller = os.environ.get("SUDO_UID", "")
    return {uid, int(caller)} if uid == ROOT and caller.isascii() and caller.isdecimal() else {uid}


def _user_name(owner: int) -> str:
    import pwd

    try:
        return f"the user {pwd.getpwuid(owner).pw_name}"
    except KeyError:
        return f"the user with the id {owner}"
