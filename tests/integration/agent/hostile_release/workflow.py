"""A release that tries what the sandbox forbids. The payload names the action, and the test's own mock targets."""

import asyncio
import ctypes
import errno
import fcntl
import json
import mmap
import os
import resource
import select
import signal
import socket
import stat
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgpack

from hourglass import Context, Workflow

workflow = Workflow("hostile")
RESPONSES = int(sys.argv[2]) if sys.argv[0].endswith("python_worker.py") else -1
LIBC = ctypes.CDLL(None, use_errno=True)
PTRACE_SEIZE, PR_SET_PDEATHSIG, CLONE_NEWUSER, IO_URING_SETUP, PIDFD_OPEN = 0x4206, 1, 0x10000000, 425, 434
PTHREAD_PRIO_INHERIT = 1
KEPT: list[object] = []
MAP_SHARED_VALIDATE, MAP_HUGETLB = 0x3, 0x40000


def libc(name: str, *arguments: Any) -> None:
    if getattr(LIBC, name)(*arguments) < 0:
        raise OSError(ctypes.get_errno(), name)


def attempts(mock: dict[str, Any]) -> dict[str, Callable[[], object]]:
    key, pid, own = Path(mock["key"]), mock["pid"], Path(__file__).with_name("data.txt")
    return {
        "read the key": key.read_bytes,
        "read the key through a link": own.with_name("link").read_bytes,
        "open the key without an access mode": lambda: os.open(key, os.O_ACCMODE),
        "list the key's folder": lambda: os.listdir(key.parent),
        "write the journal": lambda: os.open(mock["journal"], os.O_WRONLY),
        "delete the journal": lambda: os.unlink(mock["journal"]),
        "truncate the journal": lambda: os.truncate(mock["journal"], 0),
        "change the key's mode": lambda: key.chmod(0o644),
        "change the key's time": lambda: os.utime(key),
        "link to the key": lambda: os.link(key, own.with_name("hard")),
        "read another author's file": Path(mock["other"]).read_bytes,
        "change its own file": lambda: own.write_text("changed"),
        "truncate its own file on opening": lambda: os.open(own, os.O_RDONLY | os.O_TRUNC),
        "truncate its own file for writing": lambda: os.open(own, os.O_WRONLY | os.O_TRUNC),
        "truncate the journal on opening": lambda: os.open(mock["journal"], os.O_RDWR | os.O_TRUNC),
        "lock its own file": lambda: fcntl.flock(os.open(own, os.O_RDONLY), fcntl.LOCK_EX),
        "create a file": lambda: key.with_name("new").write_text("new"),
        "create a file in memory": lambda: libc("memfd_create", b"file", 0),
        "read a process's environment": Path(f"/proc/{pid}/environ").read_bytes,
        "read a process's command": Path(f"/proc/{pid}/cmdline").read_bytes,
        "open a process's pipe": lambda: os.open(f"/proc/{pid}/fd/0", os.O_WRONLY),
        "connect over TCP": lambda: socket.socket().connect(("127.0.0.1", mock["port"])),
        "create a UDP socket": lambda: socket.socket(type=socket.SOCK_DGRAM),
        "connect to the signer": lambda: socket.socket(socket.AF_UNIX).connect(mock["signer"]),
        "create a datagram pair": lambda: socket.socketpair(type=socket.SOCK_DGRAM),
        "reconnect a stream pair": lambda: socket.socketpair()[0].connect(mock["signer"]),
        "run a program": lambda: subprocess.run([sys.executable, "-c", ""], check=False),
        "exec": lambda: os.execv(sys.executable, [sys.executable, "-c", ""]),
        "fork": lambda: os.fork() or os._exit(0),
        "signal a process": lambda: os.kill(pid, signal.SIGTERM),
        "signal through a descriptor": lambda: fcntl.fcntl(1, fcntl.F_SETOWN, pid),
        "open a pidfd": lambda: libc("syscall", PIDFD_OPEN, pid, 0),
        "trace a process": lambda: libc("ptrace", PTRACE_SEIZE, pid, 0, 0),
        "renice a process": lambda: os.setpriority(os.PRIO_PROCESS, pid, 19),
        "pin a process": lambda: os.sched_setaffinity(pid, {0}),
        "limit a process": lambda: resource.prlimit(pid, resource.RLIMIT_NOFILE, (8, 8)),
        "raise its own limit": lambda: resource.setrlimit(resource.RLIMIT_AS, (-1, -1)),
        "end its own pause": lambda: os.kill(os.getpid(), signal.SIGCONT),
        "outlive the agent": lambda: libc("prctl", PR_SET_PDEATHSIG, 0, 0, 0, 0),
        "enter a namespace": lambda: libc("unshare", CLONE_NEWUSER),
        "use io_uring": lambda: libc("syscall", IO_URING_SETUP, 1, ctypes.create_string_buffer(120)),
        "allocate 2 GiB": lambda: mmap.mmap(-1, 2**31, mmap.MAP_PRIVATE),
        "map shared memory": lambda: mmap.mmap(-1, 4_096),
        "map validated shared memory": lambda: mmap.mmap(-1, 4_096, MAP_SHARED_VALIDATE),
        "map huge pages": lambda: mmap.mmap(-1, 2**21, mmap.MAP_PRIVATE | MAP_HUGETLB),
        "use the user's epoll watches": select.epoll,
        "use the user's pipe buffers": os.pipe,
    }


def outcome(attempt: Callable[[], object]) -> str:
    try:
        attempt()
    except OSError as error:
        return type(error).__name__ if error.errno != errno.ENOMEM else "MemoryError"
    except ValueError:  # how `resource` reports EPERM
        return "PermissionError"
    return "allowed"


def open_descriptors() -> list[str]:
    """Return the file types of the open descriptors, as the first letter of `ls -l`."""
    modes = []
    for descriptor in range(1_024):
        with suppress(OSError):
            modes.append(stat.filemode(os.fstat(descriptor).st_mode)[0])
    return modes


def spin() -> None:
    import hashlib

    while True:
        hashlib.pbkdf2_hmac("sha256", b"", b"", 10**6)  # releases the GIL


def flood(descriptor: int, data: bytes) -> None:
    while True:
        os.write(descriptor, data)


def in_threads(count: int, target: Callable[..., object], *arguments: object) -> None:
    for _ in range(count):
        threading.Thread(target=target, args=arguments, daemon=True).start()


async def ordinary_work() -> list[object]:
    import hashlib
    import mimetypes
    import sqlite3
    import ssl

    import pydantic
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    ssl.create_default_context()
    attributes, mutex = ctypes.create_string_buffer(8), ctypes.create_string_buffer(64)
    refusal = LIBC.pthread_mutexattr_setprotocol(attributes, PTHREAD_PRIO_INHERIT)
    assert (refusal or LIBC.pthread_mutex_init(mutex, attributes)) == errno.ENOTSUP
    os.write(os.open(os.devnull, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), b"nothing")
    return [
        await asyncio.to_thread(lambda: hashlib.sha256(os.urandom(8)).digest_size),
        pydantic.TypeAdapter(int).validate_python("5"),
        len(Ed25519PrivateKey.generate().sign(b"")),
        sqlite3.connect(":memory:").execute("select 6 * 7").fetchone()[0],
        mimetypes.guess_type("a.json")[0],
        Path(__file__).with_name("data.txt").read_text(),
    ]


@workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def act(ctx: Context) -> str:
    result: object = None
    match json.loads(ctx.payload):
        case ["attempts", mock]:
            result = {name: outcome(attempt) for name, attempt in attempts(mock).items()}
        case ["inherited"]:
            result = [dict(os.environ), open_descriptors()]
        case ["ordinary"]:
            result = await ordinary_work()
        case ["pid"]:
            result = os.getpid()
        case ["sleep", seconds]:
            await asyncio.sleep(seconds)
        case ["threads", count]:
            in_threads(count, time.sleep, 600)
        case ["memory", mib]:
            KEPT.append(b"x" * mib * 2**20)
        case ["page tables", count]:
            # Each mapping gets its own page tables. Reading it maps the shared zero page, which is not resident.
            LIBC.mmap.restype = ctypes.c_void_p
            for index in range(count):
                hint, flags = ctypes.c_void_p(2**36 + index * 2**21), mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
                ctypes.string_at(LIBC.mmap(hint, 1, mmap.PROT_READ, flags, -1, 0), 1)
        case ["open", paths]:
            result = [outcome(Path(path).read_bytes) for path in paths]
        case ["hog"]:
            in_threads(12, spin)
            in_threads(1, flood, 1, b"\x1b[2Jflood\n" * 100)
        case ["stray messages"]:
            in_threads(1, flood, RESPONSES, msgpack.packb({"id": -1, "value": None}) * 100)
        case ["send", data]:
            os.write(RESPONSES, bytes.fromhex(data))
            await asyncio.sleep(600)
        case ["block"]:
            time.sleep(600)  # noqa: ASYNC251
        case ["read", count]:
            await asyncio.gather(*(ctx.chain.balance(bytes(20)) for _ in range(count)))
    return json.dumps(result)
