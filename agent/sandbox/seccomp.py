"""The allowlist of system calls, which libseccomp compiles for the machine's architecture.

Any other call fails with EPERM. A call through another ABI, such as x32 or i386, kills the process. The constants here
are the same on x86-64 and arm64, unless they say otherwise.

Commands and flags are allowlisted too. They are compared in all 64 bits, although the kernel often reads only the lower
32, so that the upper bits cannot disguise a forbidden value.
"""

import ctypes
import errno
import os
import signal
from collections.abc import Iterator

LIBRARY = "libseccomp.so.2"
ALLOW = 0x7FFF0000
FAIL_WITH = 0x00050000
KILL_PROCESS = 0x80000000
NOTIFY = 0x7FC00000
ATTRIBUTE_BAD_ARCHITECTURE = 2
COMPARE_EQUAL = 4
COMPARE_MASKED = 7
UNKNOWN_CALL = -1

UNRESTRICTED = {
    # Pipes and epoll are missing on purpose: their buffers and watches come from per-user budgets that the agent needs
    # too. Without epoll, asyncio uses poll.
    "descriptors": "read readv pread64 preadv write writev lseek close dup dup2 dup3 eventfd2",
    "file metadata": "stat lstat fstat newfstatat statx access faccessat faccessat2 readlink readlinkat "
    "getdents64 getcwd chdir fchdir",
    "memory": "brk munmap mprotect",
    "waiting": "poll ppoll select pselect6 nanosleep pause sched_yield restart_syscall",
    "socket pairs": "getsockname getpeername shutdown",
    "threads": "set_robust_list set_tid_address rseq exit exit_group",
    # `timer_create` is missing on purpose: a timer could send SIGCONT, and so end a pause that the quota imposed.
    "own signals": "rt_sigaction rt_sigprocmask rt_sigreturn rt_sigpending rt_sigsuspend rt_sigtimedwait "
    "sigaltstack alarm getitimer",
    "information": "getpid getppid gettid getuid geteuid getgid getegid getrandom uname sysinfo getrusage times "
    "getrlimit getcpu sched_getaffinity gettimeofday time",
}
"""The calls that are allowed with any arguments. A name that the architecture lacks is ignored."""

CLONE_THREAD_FLAGS = 0x100 | 0x400 | 0x10000
"""CLONE_VM, CLONE_FILES and CLONE_THREAD: the new task shares this process's memory, descriptors and limits."""
CLONE_OPTIONS = 0x200 | 0x800 | 0x40000 | 0x80000 | 0x100000 | 0x200000 | 0x400000
"""The other flags of glibc's and musl's threads: CLONE_FS, SIGHAND, SYSVSEM, SETTLS, PARENT_SETTID, CHILD_CLEARTID and
DETACHED.
"""
MAP_SHARED = 0x1
MAP_PRIVATE = 0x2
MAP_ANONYMOUS = 0x20
MREMAP_MAYMOVE = 0x1
MAP_OPTIONS = 0x10 | 0x40 | 0x800 | 0x4000 | 0x8000 | 0x20000 | 0x100000
"""The `mmap` flags of loaders, allocators and JIT compilers: MAP_FIXED, 32BIT, DENYWRITE, NORESERVE, POPULATE, STACK
and FIXED_NOREPLACE.
"""
O_LARGEFILE = 0o400000 if os.uname().machine == "aarch64" else 0o100000
"""The kernel's value, which musl passes and F_GETFL returns. glibc defines the flag as 0."""
OPEN_OPTIONS = os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY | os.O_NOFOLLOW | os.O_DIRECTORY | O_LARGEFILE
WRITE_OPTIONS = OPEN_OPTIONS | os.O_CREAT | os.O_EXCL | os.O_APPEND | os.O_TRUNC
FUTEX_COMMANDS = (0, 1, 9, 10)
"""FUTEX_WAIT, WAKE, WAIT_BITSET and WAKE_BITSET."""
FUTEX_PI_COMMANDS = (6, 7, 8, 11, 12, 13)
"""The commands with priority inheritance, which reach CVE-2026-43499."""
FUTEX_REQUEUE = 3
FUTEX_PRIVATE = 0x80
FUTEX_CLOCK_REALTIME = 0x100
AF_UNIX = 1
SOCK_STREAM = 1
# The allowed flags of `sendto` and `recvfrom`. MSG_OOB reaches CVE-2025-38236.
MSG_DONTWAIT = 0x40
MSG_WAITALL = 0x100
MSG_NOSIGNAL = 0x4000
FCNTL_COMMANDS = (0, 1, 2, 3, 1030)
"""F_DUPFD, F_GETFD, F_SETFD, F_GETFL and F_DUPFD_CLOEXEC take any argument. Other `fcntl` commands can take locks or
signal other processes.
"""
F_SETFL = 4
"""This `fcntl` command is allowed only with flags that `open` may have too."""
IOCTL_REQUESTS = (0x5401, 0x541B, 0x5421, 0x5450, 0x5451)
"""The allowed `ioctl` requests: TCGETS, FIONREAD, FIONBIO, FIONCLEX and FIOCLEX."""
PRCTL_OPTIONS = (15, 16)
"""The allowed `prctl` options, which set and get a thread's name: PR_SET_NAME and PR_GET_NAME."""
MEMORY_ADVICE = (0, 1, 2, 3, 4, 8, 14, 15, 16, 17)
"""The allowed `madvise` values. None of them can evict or corrupt memory pages shared with other processes."""
CLOCK_OF_TASK = 0x80000000
"""The bit of a clock ID that names a process or a thread. The kernel shows any process's CPU clock."""
CLOCK_OF_THREAD = 0x4
"""The bit that makes such an ID name a thread. The kernel shows only the clocks of the caller's own threads."""
SLEEP_CLOCKS = (0, 1, 7)
"""CLOCK_REALTIME, MONOTONIC and BOOTTIME. Sleeping on a CPU clock would reach the kernel's POSIX CPU timers."""
OWN_SIGNALS = ("SIGABRT", "SIGALRM", "SIGINT", "SIGKILL", "SIGSEGV", "SIGTERM", "SIGUSR1", "SIGUSR2")


class ArgumentCheck(ctypes.Structure):
    """A condition on one argument: libseccomp's `scmp_arg_cmp`."""

    _fields_ = (
        ("argument", ctypes.c_uint),
        ("operator", ctypes.c_int),
        ("first", ctypes.c_uint64),
        ("second", ctypes.c_uint64),
    )


def load_library() -> ctypes.CDLL:
    """Load libseccomp. Raises OSError if it is not installed."""
    try:
        library = ctypes.CDLL(LIBRARY, use_errno=True)
    except OSError as error:
        remedy = "Install the package libseccomp2, which RHEL calls libseccomp"
        raise OSError(errno.ENOENT, f"{LIBRARY} is not installed. {remedy}") from error
    library.seccomp_init.restype = ctypes.c_void_p
    return library


def hold_new_threads(library: ctypes.CDLL) -> int:
    """Make every `clone` wait for an answer on the returned descriptor. Raises OSError.

    This is a separate filter because the allowlist forbids the call that hands the descriptor to the agent.
    """
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(ALLOW)))
    try:
        clone = library.seccomp_syscall_resolve_name(b"clone")
        _check(library.seccomp_rule_add_array(context, NOTIFY, clone, 0, None))
        _check(library.seccomp_load(context))
        listener: int = library.seccomp_notify_fd(context)
        _check(listener)
        return listener
    finally:
        library.seccomp_release(context)


def restrict_system_calls(library: ctypes.CDLL) -> None:
    """Apply the allowlist to the calling thread and the threads that it starts later. Raises OSError."""
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(FAIL_WITH | errno.EPERM)))

    def add(action: int, name: str, conditions: tuple[ArgumentCheck, ...] = ()) -> None:
        number = library.seccomp_syscall_resolve_name(name.encode())
        if number != UNKNOWN_CALL:
            array = (ArgumentCheck * len(conditions))(*conditions)
            _check(library.seccomp_rule_add_array(context, action, number, len(conditions), array))

    try:
        _check(library.seccomp_attr_set(context, ATTRIBUTE_BAD_ARCHITECTURE, ctypes.c_uint32(KILL_PROCESS)))
        for name in " ".join(UNRESTRICTED.values()).split():
            add(ALLOW, name)
        for name, conditions in _conditional_rules():
            add(ALLOW, name, conditions)
        # A filter cannot read the flags of `clone3`. After ENOSYS, the C library falls back to `clone`.
        add(FAIL_WITH | errno.ENOSYS, "clone3")
        for command in FUTEX_PI_COMMANDS:  # after ENOSYS, the C library reports such mutexes as unsupported
            add(
                FAIL_WITH | errno.ENOSYS, "futex", (_flags(1, FUTEX_PRIVATE | FUTEX_CLOCK_REALTIME, command),)
            )
        _check(library.seccomp_load(context))
    finally:
        library.seccomp_release(context)


def _conditional_rules() -> Iterator[tuple[str, tuple[ArgumentCheck, ...]]]:
    # Landlock does not check the fourth access mode, O_PATH or the creation of an O_TMPFILE. Before ABI 3, it stops
    # O_TRUNC only together with write access, which it grants for /dev/null alone.
    for name, argument in (("open", 1), ("openat", 2)):
        yield name, (_flags(argument, WRITE_OPTIONS & ~os.O_TRUNC, os.O_RDONLY),)
        yield name, (_flags(argument, WRITE_OPTIONS, os.O_WRONLY),)
        yield name, (_flags(argument, WRITE_OPTIONS, os.O_RDWR),)
    yield "fcntl", (_equal(1, F_SETFL), _flags(2, OPEN_OPTIONS | os.O_ACCMODE | os.O_APPEND))
    # Shared anonymous pages stay allocated when they are unmapped. Neither they nor huge pages count as resident.
    yield "mmap", (_flags(3, MAP_OPTIONS | MAP_ANONYMOUS, MAP_PRIVATE),)
    yield "mmap", (_flags(3, MAP_OPTIONS, MAP_SHARED),)
    yield "mremap", (_flags(3, MREMAP_MAYMOVE),)
    yield "clone", (_flags(0, CLONE_OPTIONS, CLONE_THREAD_FLAGS),)
    for command in FUTEX_COMMANDS:
        yield "futex", (_flags(1, FUTEX_PRIVATE | FUTEX_CLOCK_REALTIME, command),)
    if not hasattr(ctypes.CDLL(None), "gnu_get_libc_version"):  # only musl's condition variables requeue
        yield "futex", (_equal(1, FUTEX_REQUEUE | FUTEX_PRIVATE),)
    # asyncio needs a pair to wake its loop. A datagram pair could send to any named socket.
    stream = _flags(1, os.O_CLOEXEC | os.O_NONBLOCK, SOCK_STREAM)
    yield "socketpair", (_equal(0, AF_UNIX), stream, _equal(2, 0))
    yield "sendto", (_flags(3, MSG_DONTWAIT | MSG_NOSIGNAL), _equal(4, 0))
    yield "recvfrom", (_flags(3, MSG_DONTWAIT | MSG_WAITALL),)
    own_thread = CLOCK_OF_TASK | CLOCK_OF_THREAD
    for name in ("clock_gettime", "clock_getres"):
        yield name, (_masked(0, CLOCK_OF_TASK, 0),)
        yield name, (_masked(0, own_thread, own_thread),)
    yield "prlimit64", (_equal(0, 0), _equal(2, 0))
    for name, argument, values in (
        ("fcntl", 1, FCNTL_COMMANDS),
        ("ioctl", 1, IOCTL_REQUESTS),
        ("prctl", 0, PRCTL_OPTIONS),
        ("madvise", 2, MEMORY_ADVICE),
        ("clock_nanosleep", 0, SLEEP_CLOCKS),
        ("setitimer", 0, (signal.ITIMER_REAL,)),
    ):
        for value in values:
            yield name, (_equal(argument, value),)
    for number in (signal.Signals[name] for name in OWN_SIGNALS):
        yield "kill", (_equal(0, os.getpid()), _equal(1, number))
        yield "tgkill", (_equal(0, os.getpid()), _equal(2, number))
    # The launcher has verified that this process is alone in its group.
    yield "kill", (_equal(0, 0), _equal(1, signal.SIGKILL))


def _equal(argument: int, value: int) -> ArgumentCheck:
    return ArgumentCheck(argument, COMPARE_EQUAL, value, 0)


def _masked(argument: int, mask: int, value: int) -> ArgumentCheck:
    return ArgumentCheck(argument, COMPARE_MASKED, mask, value)


def _flags(argument: int, optional: int, required: int = 0) -> ArgumentCheck:
    """Match an argument that has all `required` bits, any of the `optional` bits, and no other bit."""
    return _masked(argument, ~optional % 2**64, required)


def _check(status: int) -> None:
    if status >= 0:
        return
    # libseccomp reports each of the kernel's errors as ECANCELED.
    number = ctypes.get_errno() if status == -errno.ECANCELED else -status
    if number == errno.EBUSY:
        raise OSError(
            number,
            "the host has installed its own seccomp listener, and Linux allows only one. Under WSL 2, set "
            "networkingMode=nat in .wslconfig. In a container, turn off the runtime's system call interception",
        )
    raise OSError(
        number,
        f"the seccomp filter cannot be applied: {os.strerror(number)}. The kernel must support seccomp, and any "
        "system call filter around the agent must allow it",
    )
