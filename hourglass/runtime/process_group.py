"""A process group that is killed when the current process exits, even after SIGKILL.

The group is led by a shell that waits on a pipe. The current process holds the pipe's write end. When the current
process exits, the pipe closes and the shell kills the group.

A new child inherits the write end, and keeps it until it has joined the group and called exec. The shell therefore
cannot miss a child that is still starting.

A terminal's Ctrl-C does not reach the group, so the current process can shut down its children in order.
"""

import asyncio
import atexit
import os
import threading
from contextlib import suppress
from dataclasses import dataclass

SHELL = "/bin/sh"
WATCHDOG_SCRIPT = "read -r _; kill -KILL 0"
STOP_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class _Group:
    id: int
    """The process group ID, which is also the process ID of the shell that leads the group."""
    write_fd: int
    """The write end of the pipe. Closing this descriptor kills the group."""

    @classmethod
    def start(cls) -> _Group:
        read, write_fd = os.pipe()
        try:
            actions = [(os.POSIX_SPAWN_DUP2, read, 0)]
            command = [SHELL, "-c", WATCHDOG_SCRIPT]
            return cls(
                os.posix_spawn(SHELL, command, os.environ, file_actions=actions, setpgroup=0), write_fd
            )
        except BaseException:
            os.close(write_fd)
            raise
        finally:
            os.close(read)

    def has_ended(self) -> bool:
        """Return True if the shell that leads the group has exited. The check reaps the shell, so it must not be
        repeated after it has returned True.
        """
        return os.waitpid(self.id, os.WNOHANG) != (0, 0)

    def end(self) -> None:
        os.close(self.write_fd)
        os.waitpid(self.id, 0)


_GROUPS: list[_Group] = []
"""The process group for this process's children. It is created on first use."""
_LOCK = threading.Lock()


def child_process_group() -> int:
    """Return the ID of the group for child processes, to pass as `process_group=`. Raises OSError on failure."""
    with _LOCK:
        if _GROUPS and _GROUPS[-1].has_ended():
            os.close(_GROUPS.pop().write_fd)
        if not _GROUPS:
            _GROUPS.append(_Group.start())
        return _GROUPS[-1].id


async def stop_process(process: asyncio.subprocess.Process) -> None:
    """Stop a process with SIGTERM, and send SIGKILL if it does not exit in time."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            process.terminate()
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                await process.wait()
        except TimeoutError:
            process.kill()
            await process.wait()


def _kill_groups() -> None:
    while _GROUPS:
        _GROUPS.pop().end()


def _release_after_fork() -> None:
    """Close the group's pipe in a forked child process. If the child kept the pipe open, the group would survive the
    parent's exit.
    """
    while _GROUPS:
        os.close(_GROUPS.pop().write_fd)
    _LOCK.release()


atexit.register(_kill_groups)
os.register_at_fork(before=_LOCK.acquire, after_in_parent=_LOCK.release, after_in_child=_release_after_fork)
