"""A wrapper that runs a command and terminates its process group when standard input closes.

Standard input is a pipe from the agent, so it closes even if the agent crashes. The performer then stops too, and frees
its port for the next agent's performer.
"""

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time

GRACE_S = 5.0
NOT_STARTED = 127
"""The exit code that shells use for a command that cannot be run."""


def _signal_group(group: int, signal_number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, signal_number)


def _terminate_on_stdin_close(child: subprocess.Popen[bytes]) -> None:
    while os.read(sys.stdin.fileno(), 1024):
        pass
    _signal_group(child.pid, signal.SIGTERM)
    time.sleep(GRACE_S)
    _signal_group(child.pid, signal.SIGKILL)


def main(command: list[str]) -> int:
    """Run the command and return its exit code, or 128 plus the signal number if a signal killed it."""
    try:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True)
    except OSError as error:
        sys.stderr.write(f"{command[0]}: {error.strerror}\n")
        return NOT_STARTED
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: _signal_group(child.pid, signal.SIGTERM))
    threading.Thread(target=_terminate_on_stdin_close, args=(child,), daemon=True).start()
    code = child.wait()
    _signal_group(child.pid, signal.SIGKILL)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
