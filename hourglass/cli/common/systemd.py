"""Reports readiness and log priorities to systemd. Outside a systemd service, these functions have no effect."""

import os
import socket
import sys
from contextlib import suppress

PRIORITIES = {"critical": 2, "error": 3, "exception": 3, "warning": 4, "info": 6, "debug": 7}
"""The syslog priority of each log level."""
NOTIFY_TIMEOUT_S = 5.0


def notify_ready() -> None:
    """Complete the start of a `Type=notify` service, as sd_notify(3) does. Raises OSError."""
    if not (address := os.environ.get("NOTIFY_SOCKET")):
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(NOTIFY_TIMEOUT_S)
        manager.sendto(b"READY=1", f"\0{address[1:]}" if address.startswith("@") else address)


def is_stderr_journal() -> bool:
    """Return True if stderr is connected to the journal.

    Child processes inherit JOURNAL_STREAM even if their stderr is redirected, so the variable must name the stream.
    """
    with suppress(OSError, ValueError, AttributeError):  # stderr can be closed, replaced or None
        stream = os.fstat(sys.stderr.fileno())
        return os.environ.get("JOURNAL_STREAM") == f"{stream.st_dev}:{stream.st_ino}"
    return False


def with_priority(text: str, level: str) -> str:
    """Prefix each line with the level's priority if stderr is the journal, which removes the prefix again."""
    if not is_stderr_journal():
        return text
    prefix = f"<{PRIORITIES.get(level, PRIORITIES['info'])}>"
    return "\n".join(line and prefix + line for line in text.split("\n"))
