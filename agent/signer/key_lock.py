"""One process for one key, on one host: two that sign with the same key could sign two digests in one slot.

The journal is locked as well, but two journals could be open for one key. So each key has a lock of its own, named by
the public key, that the system takes back from a process however it ends. What no lock can see is another host: there
the journal's watermark helps against what was forgotten, and nothing against two that run at once. Never run two.
"""

import fcntl
import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from hashlib import sha256
from pathlib import Path

from agent.signer.signer import OperatorKeys
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

LOCK_MODE = 0o1600
"""The sticky bit tells systemd not to clear the file away: without it, an agent that runs for ten days
would hold a lock that nobody finds."""


@contextmanager
def lock_keys(keys: OperatorKeys, folder: Path | None = None) -> Iterator[None]:
    """Hold every key's lock. `folder`: the same for all processes of this host; None: the system's for temporary files.

    Raises ConfigError(KEY_IN_USE) if another process has one of them, INVALID_CONFIG without the folder.
    """
    names = {
        f"account {keys.account.address}": bytes(keys.account.address),
        **{f"BLS key for {which}": signer.public_key.g1.to_bytes() for which, signer in keys.bls.items()},
        **{f"ECDSA key for {which}": bytes(signer.address) for which, signer in keys.ecdsa.items()},
    }
    if not _folder(folder).is_dir():
        raise ConfigError(Reason.INVALID_CONFIG, f"key_locks: the folder {folder} does not exist.")
    with ExitStack() as held:
        locked: set[bytes] = set()
        for name, public in names.items():
            if public not in locked:  # one key may serve several sets, and a process can't wait for itself
                locked.add(public)
                path = _lock_of(public, folder)
                held.callback(_release, path, _locked(path, name))
        yield


def held_since(operator: Address, folder: Path | None) -> float | None:
    """When the process that has this operator's key was started, in seconds since 1970; None if this host has none."""
    path = _lock_of(bytes(operator), folder)
    try:
        os.kill(int(path.read_text("ascii")), 0)
        return path.stat().st_mtime
    except (OSError, ValueError):
        return None


def _folder(named: Path | None) -> Path:
    return named if named is not None else Path(tempfile.gettempdir())


def _lock_of(public: bytes, folder: Path | None) -> Path:
    return _folder(folder) / f"hourglass-key-{sha256(public).hexdigest()[:32]}.lock"


def _locked(path: Path, name: str) -> int:
    while True:
        opened = _open(path, name)
        with ExitStack() as unless_held:
            unless_held.callback(os.close, opened)
            try:
                fcntl.flock(opened, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                holder = os.pread(opened, 32, 0).decode("ascii", "replace").strip() or "unknown"
                raise ConfigError(Reason.KEY_IN_USE, f"{name}: process {holder} has it.") from error
            # Its last holder may have removed it between the two steps, and a lock on a removed file keeps nobody out.
            if _is_at(path, opened):
                os.ftruncate(opened, 0)
                os.pwrite(opened, str(os.getpid()).encode("ascii"), 0)
                unless_held.pop_all()
                return opened


def _open(path: Path, name: str) -> int:
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, LOCK_MODE)
    except OSError as error:
        raise ConfigError(
            Reason.KEY_IN_USE, f"{name}: {path} is another user's ({error.strerror})."
        ) from error


def _is_at(path: Path, opened: int) -> bool:
    try:
        return os.path.samestat(os.fstat(opened), path.lstat())
    except FileNotFoundError:
        return False


def _release(path: Path, opened: int) -> None:
    """Removed before it is let go, so that nobody finds it unlocked who will not look again."""
    path.unlink(missing_ok=True)
    os.close(opened)
