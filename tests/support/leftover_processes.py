"""Waits for processes to end or to pause."""

import os
import signal
from pathlib import Path

from support.waiting import eventually_blocking


def wait_for_exit(*pids: int) -> None:
    """Wait for the exit of processes that are not children of this process."""
    eventually_blocking(
        lambda: not any(map(is_running, pids)),
        "processes to end",
        details=lambda: list(filter(is_running, pids)),
    )


def is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def pause(pid: int) -> None:
    """Send SIGSTOP, and wait until every thread has stopped. Until then, the process may still answer a request."""
    os.kill(pid, signal.SIGSTOP)
    threads = Path(f"/proc/{pid}/task")
    eventually_blocking(lambda: all(map(_is_stopped, threads.glob("*/stat"))), f"process {pid} to stop")


def _is_stopped(stat: Path) -> bool:
    try:
        return stat.read_text().rpartition(") ")[2][0] in "TZ"
    except FileNotFoundError, ProcessLookupError:  # The thread has ended.
        return True
