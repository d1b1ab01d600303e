"""Confines this process and then runs a script in it: `launcher.py POLICY SCRIPT [ARGUMENT ...]`.

`agent.sandbox.confinement` writes the policy, as JSON. Before the script runs, the launcher reports to the agent in one
msgpack message, which no author's code can have influenced. After any failure it exits without running the script.

A policy with `is_waived` sets up only the imports and the working directory. See `agent.releases.local_waiver`.
"""

import _socket
import ctypes
import errno
import importlib.util
import json
import os
import resource
import runpy
import signal
import sys
import threading
from contextlib import suppress
from types import ModuleType
from typing import Any

MIB = 2**20
ARCHITECTURES = ("x86_64", "aarch64")
PR_SET_PDEATHSIG = 1
PR_SET_NO_NEW_PRIVS = 38
PR_SET_THP_DISABLE = 41
NICENESS = 5
"""The `nice` value of a sandboxed process. Each of its threads gets about a third of the CPU priority of an agent
thread.
"""
MAX_DESCRIPTORS = 128
THREAD_STACK_BYTES = 2 * MIB
"""Stack size of each thread. It is below the default of 8 MiB, because stacks count towards the process's memory limit.
"""


def confine(policy: dict[str, Any]) -> int:
    """Confine this process for good, and return the Landlock ABI version in use. Raises OSError."""
    if os.uname().sysname != "Linux" or os.uname().machine not in ARCHITECTURES or sys.maxsize < 2**32:
        raise OSError(errno.ENOSYS, "the sandbox needs 64-bit Linux on x86-64 or arm64")
    here = os.path.dirname(__file__)
    landlock, seccomp = (_load(name, os.path.join(here, f"{name}.py")) for name in ("landlock", "seccomp"))
    abi: int = min(landlock.abi_version(), policy["max_abi"])
    library = seccomp.load_library()
    if len(os.listdir("/proc/self/task")) != 1 or os.getsid(0) != os.getpid():
        raise OSError(errno.EINVAL, "the process must have one thread and its own session")
    # Hostile code would not exit by itself when the agent dies.
    _prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != policy["parent"]:
        raise OSError(errno.ESRCH, "the agent is not the parent of the process")
    _limit_resources(policy["memory_mib"])
    # A partly unmapped huge page stays allocated, but only its mapped part counts as memory use.
    _prctl(PR_SET_THP_DISABLE, 1)
    _prctl(PR_SET_NO_NEW_PRIVS, 1)
    landlock.restrict_files(policy["readable"], policy["hidden"], abi)
    if policy["thread_gate"] is not None:
        listener = seccomp.hold_new_threads(library)
        # Importing `socket` now would make `selectors` choose epoll, which the allowlist forbids.
        channel = _socket.socket(fileno=policy["thread_gate"])
        rights = (_socket.SOL_SOCKET, _socket.SCM_RIGHTS, listener.to_bytes(4, sys.byteorder))
        channel.sendmsg([b"\0"], [rights])
        channel.close()
        os.close(listener)
    seccomp.restrict_system_calls(library)
    return abi


def _limit_resources(memory_mib: int) -> None:
    # The OOM killer must choose this process before the agent. A core dump that is piped to a program ignores
    # RLIMIT_CORE, so leave the memory out of it. Some containers mount /proc read-only.
    for name, setting in (("oom_score_adj", "1000"), ("coredump_filter", "0")):
        with suppress(OSError), open(f"/proc/self/{name}", "w") as file:
            file.write(setting)
    os.nice(NICENESS)
    threading.stack_size(THREAD_STACK_BYTES)
    for kind, limit in (
        (resource.RLIMIT_AS, memory_mib * MIB),
        (resource.RLIMIT_NOFILE, MAX_DESCRIPTORS),
        (resource.RLIMIT_FSIZE, 0),
        (resource.RLIMIT_CORE, 0),
        (resource.RLIMIT_MEMLOCK, 0),
    ):
        hard = resource.getrlimit(kind)[1]
        value = limit if hard == resource.RLIM_INFINITY else min(limit, hard)
        resource.setrlimit(kind, (value, value))


def _prctl(option: int, value: int) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))):
        raise OSError(ctypes.get_errno(), f"prctl({option}) failed: {os.strerror(ctypes.get_errno())}")


def _load(name: str, path: str) -> ModuleType:
    """Import a file by its path, because its parent folder is not on the import path."""
    spec = importlib.util.spec_from_file_location(name, path)
    if spec is None or spec.loader is None:
        raise OSError(errno.ENOENT, f"{path} cannot be imported")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def main() -> None:
    """Confine the process, report the outcome, and run the script."""
    policy = json.loads(sys.argv[1])
    sys.path += policy["libraries"]
    import msgpack

    report = policy["report"]
    for descriptor in map(int, os.listdir("/dev/fd")):
        if descriptor > 2 and descriptor not in (*policy["descriptors"], policy["thread_gate"]):
            with suppress(OSError):  # the listing's own descriptor is already closed
                os.close(descriptor)
    if not policy.get("is_waived"):
        try:
            abi = confine(policy)
        except OSError as error:
            os.write(report, msgpack.packb({"unconfined": error.strerror or str(error)}))
            sys.exit(1)
        os.write(report, msgpack.packb({"confined": abi}))
    sys.argv = sys.argv[2:]
    if sys.argv:
        os.chdir(policy["directory"])
        sys.modules["hourglass"] = _load("hourglass", os.path.join(policy["package"], "__init__.py"))
        runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main()
