"""Restricts this process's file access with Landlock. See https://docs.kernel.org/userspace-api/landlock.html."""

import ctypes
import errno
import os
import stat
import struct
from collections.abc import Collection, Iterable

# These system calls have the same numbers on x86-64 and arm64. The C library has no wrappers for them.
CREATE_RULESET = 444
ADD_RULE = 445
RESTRICT_SELF = 446
QUERY_VERSION = RULE_PATH_BENEATH = 1
O_PATH = 0o10000000
"""The same on x86-64 and arm64. `os` defines this flag only on Linux."""
WRITE_FILE = 1 << 1
READ_FILE = 1 << 2
READ_DIR = 1 << 3
FILE_RIGHTS_BY_ABI = {1: 13, 2: 14, 3: 15, 4: 15, 5: 16}
"""The number of file access rights that each ABI version defines."""
NETWORK_ABI = 4
SCOPE_ABI = 6
AUDIT_ABI = 7
TCP_BIND_AND_CONNECT = ABSTRACT_SOCKETS_AND_SIGNALS = 0b11
LOG_SAME_EXEC_OFF = 1 << 0
"""Keeps denied accesses out of the host's audit log, which no quota protects. By default, the kernel records each
denial until the process calls `execve`, and confined code never does.
"""
REMEDIES = {
    errno.ENOSYS: "Use another kernel. The manual's page reference/running-releases lists the hosts that lack Landlock",
    errno.EOPNOTSUPP: "Add landlock to the kernel's boot parameter lsm=, and reboot",
    errno.EPERM: "Allow Landlock's three system calls in the filter around the agent",
}


def abi_version() -> int:
    """Return the kernel's Landlock ABI version. Raises OSError if Landlock is missing, disabled or filtered out."""
    return _syscall(CREATE_RULESET, None, 0, QUERY_VERSION)


def restrict_files(readable: Iterable[str], hidden: Collection[str], abi: int) -> None:
    """Deny all file access except reading below these paths and writing to /dev/null. Raises OSError.

    The restriction covers the calling thread and the threads that it starts later. Missing paths are skipped. The
    files in `hidden`, given by their real paths, stay unreadable.
    """
    attributes = struct.pack(
        "=QQQ",
        (1 << FILE_RIGHTS_BY_ABI[min(abi, max(FILE_RIGHTS_BY_ABI))]) - 1,
        TCP_BIND_AND_CONNECT if abi >= NETWORK_ABI else 0,
        ABSTRACT_SOCKETS_AND_SIGNALS if abi >= SCOPE_ABI else 0,
    )
    ruleset = _syscall(CREATE_RULESET, attributes, len(attributes), 0)
    try:
        for path in readable:
            _allow_reading(ruleset, os.path.realpath(path), hidden)
        _allow(ruleset, os.devnull, READ_FILE | WRITE_FILE)
        _syscall(RESTRICT_SELF, ruleset, LOG_SAME_EXEC_OFF if abi >= AUDIT_ABI else 0)
    finally:
        os.close(ruleset)


def _allow_reading(ruleset: int, path: str, hidden: Collection[str]) -> None:
    if any(file.startswith(os.path.join(path, "")) for file in hidden) and os.path.isdir(path):
        # Landlock has no rule that denies, so allow listing the folder, and reading each of its other entries.
        _allow(ruleset, path, READ_DIR)
        for name in os.listdir(path):
            if not os.path.islink(entry := os.path.join(path, name)):
                _allow_reading(ruleset, entry, hidden)
    elif path not in hidden:
        _allow(ruleset, path, READ_FILE)


def _allow(ruleset: int, path: str, rights: int) -> None:
    try:
        descriptor = os.open(path, O_PATH)
    except FileNotFoundError, NotADirectoryError, PermissionError:
        return
    try:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            rights |= READ_DIR
        _syscall(ADD_RULE, ruleset, RULE_PATH_BENEATH, struct.pack("=Qi", rights, descriptor), 0)
    finally:
        os.close(descriptor)


def _syscall(*arguments: int | bytes | None) -> int:
    widened = [ctypes.c_long(value) if isinstance(value, int) else value for value in arguments]
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*widened)
    if result < 0:
        number = ctypes.get_errno()
        remedy = f". {REMEDIES[number]}" if number in REMEDIES else ""
        raise OSError(number, f"Landlock is not available: {os.strerror(number)}{remedy}")
    return result
