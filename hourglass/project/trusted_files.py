"""Decides whether files may be used that were found in a folder or above it, not named.

As git does with repositories: only if they are this user's, or allowed by `hourglass trust`.
"""

import hashlib
import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote

from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import POSIX, write_secret

ROOT = 0


def require_own(found: Iterable[Path], allow: Path, beside: Path | None = None) -> None:
    """Raises ConfigError(UNTRUSTED_FILE) if one belongs to another user, unless `allow` is trusted.

    `beside`: a file whose code runs already, so its owner may own these, too.
    """
    if not POSIX:
        return
    known = _own_ids() | ({beside.stat().st_uid} if beside is not None else set())
    for path in found:
        owner = path.lstat().st_uid
        if owner not in known and not is_trusted(allow):
            raise untrusted(f"{path} belongs to {_name_of(owner)}.", allow)


def is_own(path: Path) -> bool:
    """Whether this user owns it."""
    return not POSIX or path.lstat().st_uid in _own_ids()


def untrusted(what: str, allow: Path) -> ConfigError:
    """The error that names the command which allows the file."""
    return ConfigError(Reason.UNTRUSTED_FILE, f"{what} To allow it: `hourglass trust {quote(str(allow))}`")


def is_trusted(path: Path) -> bool:
    """Whether the user has allowed this file as it is now, or a folder that holds it."""
    real = path.resolve()
    return any(
        real == known and digest == _digest(real) if digest else real.is_relative_to(known)
        for known, digest in _allowed()
    )


def trust(path: Path) -> Path:
    """Allow this file as it is now, or this folder with all that will be in it. Returns the list's own file.

    Raises ConfigError(INVALID_CONFIG) for a user without a home folder, and OSError.
    """
    listed = _list()
    if listed is None:
        raise ConfigError(Reason.INVALID_CONFIG, "This user has no home folder for the list: set HOME.")
    real = path.resolve(strict=True)
    digest = "" if real.is_dir() else _digest(real)
    kept = [one for one in _allowed() if one[0] != real]
    lines = (json.dumps([str(known), content]) for known, content in (*kept, (real, digest)))
    return write_secret(listed, "".join(f"{line}\n" for line in lines))


def _allowed() -> Iterator[tuple[Path, str]]:
    """What the user has allowed: folders, and files with the hash of their content."""
    path = _list()
    # Where several users share a home folder, another one may have written it.
    if path is None or not path.is_file() or not is_own(path):
        return
    for line in path.read_text("utf-8").splitlines():
        with suppress(ValueError, TypeError):  # a line that the user has edited
            known, digest = json.loads(line)
            yield Path(known), digest


def _list() -> Path | None:
    """None for a user without a home folder. A relative path would lead into the folder that is in question."""
    configured = os.environ.get("XDG_CONFIG_HOME", "")
    base = configured if os.path.isabs(configured) else os.path.expanduser("~/.config")
    return Path(base, "hourglass", "trusted") if os.path.isabs(base) else None


def _digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ""


def _own_ids() -> set[int]:
    """This user's id. Under `sudo` root also has the files of the user who called it."""
    me = os.geteuid()
    caller = os.environ.get("SUDO_UID", "")
    return {me, int(caller)} if me == ROOT and caller.isascii() and caller.isdecimal() else {me}


def _name_of(owner: int) -> str:
    import pwd

    try:
        return f"the user {pwd.getpwuid(owner).pw_name}"
    except KeyError:
        return f"the user with the id {owner}"
