"""A `hourglass` program that runs each command in a fork of a process that has already imported the libraries.

Imports take most of a command's CPU time, and the tests run more than a thousand commands. Each command still has its
own process, streams, folder and environment. Start a new interpreter instead if a test is about imports, start-up or
the command's own process ID, as tests/e2e/test_command.py does. Forked commands write keystores with a low scrypt cost.
"""

import atexit
import os
import subprocess
import sys
import threading
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from hourglass.runtime.process_group import child_process_group

HERE = Path(__file__).parent
_ENVIRONMENT = dict(os.environ)
"""The server's environment, taken before a test can change it."""
_LOCK = threading.Lock()


def hourglass_program() -> str:
    """Return the path of the program. Use it in place of `python -m hourglass.cli`."""
    with _LOCK:
        return str(_start_server() / "hourglass")


def search_path() -> str:
    """Return a `PATH` on which a shell finds this `hourglass`, and the environment's other programs."""
    folders = (Path(hourglass_program()).parent, Path(sys.executable).parent, os.environ["PATH"])
    return os.pathsep.join(map(str, folders))


@cache
def _start_server() -> Path:
    stack = ExitStack()
    atexit.register(stack.close)
    # A Unix socket's path has about 100 bytes at most, and TMPDIR may be longer.
    folder = Path(stack.enter_context(TemporaryDirectory(prefix="forked-", dir="/tmp")))
    # A `#!` line cannot name an interpreter in a clone whose path has a space.
    launcher = f"#!{os.path.realpath(sys.executable)} -IS\n{(HERE / 'launcher.py').read_text('utf-8')}"
    for name in ("hourglass", "fork-server", "trial-load"):
        (folder / name).write_text(launcher, "utf-8")
        (folder / name).chmod(0o700)
    server = subprocess.Popen(
        [sys.executable, "-P", HERE / "server.py", folder],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env=_ENVIRONMENT,
        cwd=folder,
        process_group=child_process_group(),
    )
    stack.enter_context(server)
    if (line := server.stdout.readline()) != b"ready\n":
        raise ChildProcessError(
            f"The command server did not start:\n{(line + server.communicate()[0]).decode()}"
        )
    return folder
