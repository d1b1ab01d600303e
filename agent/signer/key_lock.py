"""File locks that allow only one process per signing key on a host. Two processes with one key could double-sign.

The journal has its own lock, but two processes could use one key with different journals. Each key therefore has a lock
file named after its public key, which the OS releases when the process exits.

The locks do not protect across hosts. The journal's watermark covers a move to another host, but not two signers that
run at the same time. Never run two signers with the same key.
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
"""File mode of a lock file. The sticky bit exempts the file from systemd's cleanup of temporary files. Without the bit,
systemd would delete the lock file of an agent that has run for ten days.
"""


@contextmanager
def lock_keys(keys: OperatorKeys, folder: Path | None = None) -> Iterator[None]:
    """Lock all of the operator's keys for the duration of the context.

    `folder` must be the same for all processes on the host, and defaults to the system's temporary directory. Raises
    ConfigError(KEY_IN_USE) if another process holds a lock, or INVALID_CONFIG if the folder does not exist.
    """
    names = {
        f"account {keys.account.address}": bytes(keys.account.address),
        **{
            f"BLS key for {operator_set}": signer.public_key.g1.to_bytes()
            for operator_set, signer in keys.bls.items()
        },
        **{
            f"ECDSA key for {operator_set}": bytes(signer.address)
            for operator_set, signer in keys.ecdsa.items()
        },
    }
    if not _lock_folder(folder).is_dir():
        raise ConfigError(Reason.INVALID_CONFIG, f"key_locks: the folder {folder} does not exist.")
    with ExitStack() as held:
        locked: set[bytes] = set()
        for name, public in names.items():
            if public not in locked:  # one key can serve several sets, and must be locked only once
                locked.add(public)
                path = _lock_path(public, folder)
                held.callback(_release, path, _acquire(path, name))
        yield


def get_lock_time(operator: Address, folder: Path | None) -> float | None:
    """Return the Unix time at which a running process locked this operator's key, or None if no process holds it."""
    path = _lock_path(bytes(operator), folder)
    try:
        os.kill(int(path.read_text("ascii")), 0)
        return path.stat().st_mtime
    except (OSError, ValueError):
        return None


def _lock_folder(folder: Path | None) -> Path:
    return folder if folder is not None else Path(tempfile.gettempdir())


def _lock_path(public: bytes, folder: Path | None) -> Path:
    return _lock_folder(folder) / f"hourglass-key-{sha256(public).hexdigest()[:32]}.lock"


def _acquire(path: Path, name: str) -> int:
    while True:
        descriptor = _open_lock_file(path, name)
        with ExitStack() as unless_held:
            unless_held.callback(os.close, descriptor)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                holder = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
                raise ConfigError(Reason.KEY_IN_USE, f"{name}: locked by process {holder}.") from error
            # The previous holder may have deleted the file between open and flock. A lock on a deleted file has no
            # effect.
            if _is_same_file(path, descriptor):
                os.ftruncate(descriptor, 0)
                os.pwrite(descriptor, str(os.getpid()).encode("ascii"), 0)
                unless_held.pop_all()
                return descriptor


def _open_lock_file(path: Path, name: str) -> int:
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, LOCK_MODE)
    except OSError as error:
        raise ConfigError(
            Reason.KEY_IN_USE, f"{name}: {path} belongs to another user ({error.strerror})."
        ) from error


def _is_same_file(path: Path, descriptor: int) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), path.lstat())
    except FileNotFoundError:
        return False


def _release(path: Path, descriptor: int) -> None:
    """Delete the lock file before unlocking it, so that a process that opened the old file notices and retries."""
    path.unlink(missing_ok=True)
    os.close(descriptor)
