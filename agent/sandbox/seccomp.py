"""The allowlist of system calls, which libseccomp compiles for the machine's architecture.

Any other call fails with EPERM. A call through another ABI, such as x32 or i386, kills the process. The constants here
are the same on x86-64 and arm64.
"""

import ctypes
import errno
import os
import signal
from collections.abc import Iterator

LIBRARY = "libseccomp.so.2"
ALLOW, FAIL_WITH, KILL_PROCESS = 0x7FFF0000, 0x00050000, 0x80000000
NOTIFY = 0x7FC00000
ATTRIBUTE_BAD_ARCHITECTURE = 2
COMPARE_EQUAL, COMPARE_MASKED = 4, 7
UNKNOWN_CALL = -1

UNRESTRICTED = {
    # Pipes and epoll are missing on purpose: their buffers and watches come from per-user budgets that the agent needs
    # too. Without epoll, asyncio uses poll.
    "descriptors": "read readv pread64 preadv write writev lseek close dup dup2 dup3 eventfd2",
    "file metadata": "stat lstat fstat newfstatat statx access faccessat faccessat2 readlink readlinkat "
    "getdents64 getcwd chdir fchdir",
    "memory": "brk munmap mremap mprotect",
    "waiting": "poll ppoll select pselect6 futex nanosleep pause sched_yield restart_syscall",
    # The only sockets are connected stream pairs, which ignore or reject a destination address.
    "socket pairs": "sendto recvfrom getsockname getpeername shutdown",
    "threads": "set_robust_list set_tid_address rseq exit exit_group",
    # `timer_create` is missing on purpose: a timer could send SIGCONT, and so end a pause that the quota imposed.
    "own signals": "rt_sigaction rt_sigprocmask rt_sigreturn rt_sigpending rt_sigsuspend rt_sigtimedwait "
    "sigaltstack alarm setitimer getitimer",
    "information": "getpid getppid gettid getuid geteuid getgid getegid getrandom uname sysinfo getrusage times "
    "getrlimit getcpu sched_getaffinity gettimeofday time",
}
"""The calls that are allowed with any arguments. A name that the architecture lacks is ignored."""

CLONE_THREAD_FLAGS = 0x100 | 0x400 | 0x10000
"""CLONE_VM, CLONE_FILES and CLONE_THREAD: the new task shares this process's memory, descriptors and limits."""
CLONE_NAMESPACE_FLAGS = 0x7E020000
MAP_SHARED, MAP_ANONYMOUS, MAP_HUGETLB = 0x1, 0x20, 0x40000
"""Flags of the `mmap` system call. A test for MAP_SHARED also matches MAP_SHARED_VALIDATE, which contains the same bit.
"""
AF_UNIX, SOCK_STREAM, SOCKET_TYPE_MASK = 1, 1, 0xF
FCNTL_COMMANDS = (0, 1, 2, 3, 4, 1030)
"""The allowed `fcntl` commands: F_DUPFD, F_GETFD, F_SETFD, F_GETFL, F_SETFL and F_DUPFD_CLOEXEC. Other commands can
take locks or signal other processes.
"""
IOCTL_REQUESTS = (0x5401, 0x541B, 0x5421, 0x5450, 0x5451)
"""The allowed `ioctl` requests: TCGETS, FIONREAD, FIONBIO, FIONCLEX and FIOCLEX."""
PRCTL_OPTIONS = (15, 16)
"""The allowed `prctl` options, which set and get a thread's name: PR_SET_NAME and PR_GET_NAME."""
MEMORY_ADVICE = (0, 1, 2, 3, 4, 8, 14, 15, 16, 17)
"""The allowed `madvise` values. None of them can evict or corrupt memory pages shared with other processes."""
CLOCK_OF_TASK, CLOCK_OF_THREAD = 0x80000000, 0x4
"""Bits of a clock ID that names a task. The kernel shows any process's CPU clock, but only the caller's threads'."""
OWN_SIGNALS = ("SIGABRT", "SIGALRM", "SIGINT", "SIGKILL", "SIGSEGV", "SIGTERM", "SIGUSR1", "SIGUSR2")


class Comparison(ctypes.Structure):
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
        library = ctypes.CDLL(LIBRARY)
    except OSError as error:
        raise OSError(errno.ENOENT, f"{LIBRARY} is not installed") from error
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


def restrict_system_calls(library: ctypes.CDLL, *, allow_truncate_flag: bool) -> None:
    """Apply the allowlist to the calling thread and the threads that it starts later. Raises OSError.

    Landlock versions before ABI 3 let `open` truncate a read-only file. On those versions, this filter rejects the
    O_TRUNC flag instead.
    """
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(FAIL_WITH | errno.EPERM)))

    def add(action: int, name: str, conditions: tuple[Comparison, ...] = ()) -> None:
        number = library.seccomp_syscall_resolve_name(name.encode())
        if number != UNKNOWN_CALL:
            array = (Comparison * len(conditions))(*conditions)
            _check(library.seccomp_rule_add_array(context, action, number, len(conditions), array))

    try:
        _check(library.seccomp_attr_set(context, ATTRIBUTE_BAD_ARCHITECTURE, ctypes.c_uint32(KILL_PROCESS)))
        for name in " ".join(UNRESTRICTED.values()).split():
            add(ALLOW, name)
        for name, conditions in _conditional_rules(allow_truncate_flag):
            add(ALLOW, name, conditions)
        # A filter cannot read the flags of `clone3`. After ENOSYS, the C library falls back to `clone`.
        add(FAIL_WITH | errno.ENOSYS, "clone3")
        _check(library.seccomp_load(context))
    finally:
        library.seccomp_release(context)


def _conditional_rules(allow_truncate_flag: bool) -> Iterator[tuple[str, tuple[Comparison, ...]]]:
    # Landlock does not check the fourth access mode, which opens a file for neither reading nor writing.
    open_mask = os.O_ACCMODE | (0 if allow_truncate_flag else os.O_TRUNC)
    for mode in (os.O_RDONLY, os.O_WRONLY, os.O_RDWR):
        yield "open", (_masked(1, open_mask, mode),)
        yield "openat", (_masked(2, open_mask, mode),)
    # Shared anonymous pages stay allocated when they are unmapped. Neither they nor huge pages count as resident.
    for absent in (MAP_SHARED, MAP_ANONYMOUS):
        yield "mmap", (_masked(3, absent | MAP_HUGETLB, 0),)
    yield "clone", (_masked(0, CLONE_THREAD_FLAGS | CLONE_NAMESPACE_FLAGS, CLONE_THREAD_FLAGS),)
    # asyncio needs a pair to wake its loop. A datagram pair could send to any named socket.
    yield "socketpair", (_equal(0, AF_UNIX), _masked(1, SOCKET_TYPE_MASK, SOCK_STREAM))
    own_thread = CLOCK_OF_TASK | CLOCK_OF_THREAD
    for name in ("clock_gettime", "clock_getres", "clock_nanosleep"):
        yield name, (_masked(0, CLOCK_OF_TASK, 0),)
        yield name, (_masked(0, own_thread, own_thread),)
    yield "prlimit64", (_equal(0, 0), _equal(2, 0))
    for name, argument, values in (
        ("fcntl", 1, FCNTL_COMMANDS),
        ("ioctl", 1, IOCTL_REQUESTS),
        ("prctl", 0, PRCTL_OPTIONS),
        ("madvise", 2, MEMORY_ADVICE),
    ):
        for value in values:
            yield name, (_equal(argument, value),)
    for number in (signal.Signals[name] for name in OWN_SIGNALS):
        yield "kill", (_equal(0, os.getpid()), _equal(1, number))
        yield "tgkill", (_equal(0, os.getpid()), _equal(2, number))
    # The launcher has verified that this process is alone in its group.
    yield "kill", (_equal(0, 0), _equal(1, signal.SIGKILL))


def _equal(argument: int, value: int) -> Comparison:
    return Comparison(argument, COMPARE_EQUAL, value, 0)


def _masked(argument: int, mask: int, value: int) -> Comparison:
    return Comparison(argument, COMPARE_MASKED, mask, value)


def _check(status: int) -> None:
    if status < 0:
        raise OSError(-status, f"the seccomp filter cannot be applied: {os.strerror(-status)}")
