"""File locks that keep two processes on a host from signing in the same slot.

The journal has its own lock, but two processes could have different journals. A process therefore takes two kinds of
locks, which the OS releases when the process exits:

- One per signing key, because slashing evidence is two signatures by one key. Earlier releases take these locks too.
- One per chain, operator and operator set, because every slot belongs to one set. This lock also stops a second process
  that has another key for the set, for example during a key rotation.

The operator's account has no lock, so one operator can run a process for each of its AVSs.

The locks do not protect across hosts. The journal's watermark covers a move to another host, but not two signers that
run at the same time. Never run two signers with the same key.
"""

import fcntl
import os
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from hashlib import sha256
from pathlib import Path

from agent.signer.signer import OperatorKeys
from hourglass.common.file_presence import is_folder
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

LOCK_MODE = 0o1600
"""File mode of a lock file. The sticky bit exempts the file from systemd's cleanup of temporary files. Without the bit,
systemd would delete the lock file of an agent that has run for ten days.
"""


@contextmanager
def lock_keys(keys: OperatorKeys, chain_id: int, folder: Path | None = None) -> Iterator[None]:
    """Lock the signing keys, and the operator's place in their operator sets, for the duration of the context.

    `folder` must be the same for all processes on the host, and defaults to the system's temporary directory. Raises
    ConfigError(KEY_IN_USE) if another process holds a lock, or INVALID_CONFIG if the folder does not exist. Raises
    OSError if the folder cannot be reached.
    """
    names = {
        **{
            f"BLS key for {operator_set}": signer.public_key.g1.to_bytes()
            for operator_set, signer in keys.bls.items()
        },
        **{
            f"ECDSA key for {operator_set}": bytes(signer.address)
            for operator_set, signer in keys.ecdsa.items()
        },
        **{
            f"operator {keys.operator} in {operator_set}": (
                f"{chain_id}:{keys.operator.hex()}:{operator_set.key.hex()}".encode()
            )
            for operator_set in (*keys.bls, *keys.ecdsa)
        },
    }
    if not is_folder(_lock_folder(folder)):
        raise ConfigError(Reason.INVALID_CONFIG, f"key_locks: the folder {folder} does not exist.")
    with ExitStack() as held:
        locked: set[bytes] = set()
        for name, public in names.items():
            if public not in locked:  # one key can serve several sets, and must be locked only once
                locked.add(public)
                path = _lock_path(public, folder)
                held.callback(_release, path, _acquire(path, name))
        yield


def get_lock_time(public_keys: Iterable[bytes], folder: Path | None) -> float | None:
    """Return the Unix time at which a running process locked one of these signing keys, or None if none is locked."""
    for public in public_keys:
        path = _lock_path(public, folder)
        with suppress(OSError, ValueError):
            os.kill(int(path.read_text("ascii")), 0)
            return path.stat().st_mtime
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
