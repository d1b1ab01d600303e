"""Runs the `hourglass` command in a fork of a process that has already imported the libraries below the CLI.

Imports take most of a command's CPU time, and the end-to-end tests run hundreds of commands. Each command still has its
own process, imports `hourglass.cli` itself, and exits normally. tests/e2e/test_command.py starts new interpreters.
"""

import importlib
import os
import pkgutil
import runpy
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from tempfile import TemporaryFile
from typing import NoReturn

from hourglass.testing.fork_server import NodeLaunch, serve_forks
from hourglass.testing.forked_nodes import ForkServerClient

PRELOADED_PACKAGES = ("hourglass.operations", "hourglass.records", "hourglass.chain")
PRELOADED_MODULES = (
    "hourglass.bus.nats",
    "eth_account",
    "typer",
    "rich.console",
    "rich.live",
    "rich.table",
    "yaml",
)
STARTUP_VARIABLES = ("PYTHON", "LANG", "LC_", "TZ", "LD_", "SSL_")
"""The prefixes of variables that the interpreter or a library reads only once."""
_LOCK = threading.Lock()


def _startup_variables(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if name.startswith(STARTUP_VARIABLES)}


_AT_IMPORT = _startup_variables(os.environ)


def can_fork(variables: Mapping[str, str]) -> bool:
    """Return False if a command with this environment needs a new interpreter."""
    return _startup_variables(variables) == _startup_variables(os.environ) == _AT_IMPORT


@cache
def _server() -> ForkServerClient:
    return ForkServerClient.start(__file__)


def run_forked(
    arguments: Sequence[str], cwd: Path, variables: Mapping[str, str], timeout_s: float
) -> subprocess.CompletedProcess[str]:
    """Run the command as `subprocess.run` would. Raises subprocess.TimeoutExpired."""
    launch = NodeLaunch(tuple(map(os.fspath, arguments)), dict(variables), str(cwd.absolute()))
    read_end, write_end = os.pipe()
    with TemporaryFile("w+") as stdout, TemporaryFile("w+") as stderr, open(read_end, "rb", 0) as exit_code:
        with open(write_end, "wb", 0), _LOCK:
            pid = _server().fork(launch, [stdout.fileno(), stderr.fileno(), write_end])
        waiting, has_ended = select.poll(), False
        waiting.register(exit_code, select.POLLIN)
        try:
            has_ended = bool(waiting.poll(timeout_s * 1_000))
        finally:
            if not has_ended:
                os.kill(pid, signal.SIGKILL)
        stdout.seek(0)
        stderr.seek(0)
        if not has_ended:
            raise subprocess.TimeoutExpired(arguments, timeout_s, stdout.read(), stderr.read())
        return subprocess.CompletedProcess(arguments, int(exit_code.read(32)), stdout.read(), stderr.read())


def _preload() -> None:
    for module in PRELOADED_MODULES:
        importlib.import_module(module)
    for package in PRELOADED_PACKAGES:
        for found in pkgutil.walk_packages(importlib.import_module(package).__path__, f"{package}."):
            importlib.import_module(found.name)
    assert "hourglass.cli" not in sys.modules, "the CLI reads the terminal's settings when it is imported"


def _run_command() -> NoReturn:
    runpy.run_module("hourglass.cli", run_name="__main__")
    sys.exit(0)


if __name__ == "__main__":
    serve_forks(_preload, _run_command)
