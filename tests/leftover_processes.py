"""Waits for processes to end or to pause."""

import os
import signal
import time
from pathlib import Path

from effort import PATIENCE

PATIENCE_S = 30.0 * PATIENCE


def until_gone(*pids: int) -> None:
    """Wait for the end of processes that are no children of this one. Raises AssertionError if one stays."""
    deadline = time.monotonic() + PATIENCE_S
    while left := [pid for pid in pids if is_there(pid)]:
        assert time.monotonic() < deadline, left
        time.sleep(0.02)


def is_there(pid: int) -> bool:
    """Does it run?"""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def pause(pid: int) -> None:
    """Send SIGSTOP, and wait until every thread has stopped. Until then, the process may still answer a request."""
    os.kill(pid, signal.SIGSTOP)
    deadline = time.monotonic() + PATIENCE_S
    while not all(map(_is_stopped, Path(f"/proc/{pid}/task").glob("*/stat"))):
        assert time.monotonic() < deadline, pid
        time.sleep(0.001)


def _is_stopped(stat: Path) -> bool:
    try:
        return stat.read_text().rpartition(") ")[2][0] in "TZ"
    except (FileNotFoundError, ProcessLookupError):  # The thread has ended.
        return True
