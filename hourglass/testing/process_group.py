"""A process group that always ends with this process, even by SIGKILL.

Its first member is a shell that reads from a pipe, whose other end only this process holds. When this process ends, the
system closes the pipe, and the shell kills the whole group. A process that is just being started can't escape: it holds
a copy of the pipe's end until it is in the group and runs its own program.

A terminal's Ctrl-C does not reach the group, so that this process can end its children in order.
"""

import asyncio
import atexit
import os
import threading
from contextlib import suppress
from dataclasses import dataclass

SHELL = "/bin/sh"
UNTIL_CLOSED = "read -r _; kill -KILL 0"
STOP_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class _Group:
    id: int
    """The id of the group and its shell."""
    held: int
    """The pipe's end that keeps the group alive."""

    @classmethod
    def start(cls) -> "_Group":
        read, held = os.pipe()
        try:
            actions = [(os.POSIX_SPAWN_DUP2, read, 0)]
            command = [SHELL, "-c", UNTIL_CLOSED]
            return cls(os.posix_spawn(SHELL, command, os.environ, file_actions=actions, setpgroup=0), held)
        except BaseException:
            os.close(held)
            raise
        finally:
            os.close(read)

    def has_ended(self) -> bool:
        """True only once, as the system then forgets the process."""
        return os.waitpid(self.id, os.WNOHANG) != (0, 0)

    def end(self) -> None:
        os.close(self.held)
        os.waitpid(self.id, 0)


_GROUPS: list[_Group] = []
"""This process's group, if one was needed."""
_ONE_AT_A_TIME = threading.Lock()


def group_of_this_process() -> int:
    """The id of the group, to start processes with `process_group=group_of_this_process()`. Raises OSError."""
    with _ONE_AT_A_TIME:
        if _GROUPS and _GROUPS[-1].has_ended():
            os.close(_GROUPS.pop().held)
        if not _GROUPS:
            _GROUPS.append(_Group.start())
        return _GROUPS[-1].id


async def end_process(process: asyncio.subprocess.Process) -> None:
    """SIGTERM, then SIGKILL after a time limit."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            process.terminate()
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                await process.wait()
        except TimeoutError:
            process.kill()
            await process.wait()


def _end() -> None:
    while _GROUPS:
        _GROUPS.pop().end()


def _let_go() -> None:
    """Called in forked processes, which may live longer than this one."""
    while _GROUPS:
        os.close(_GROUPS.pop().held)
    _ONE_AT_A_TIME.release()


atexit.register(_end)
os.register_at_fork(
    before=_ONE_AT_A_TIME.acquire, after_in_parent=_ONE_AT_A_TIME.release, after_in_child=_let_go
)
