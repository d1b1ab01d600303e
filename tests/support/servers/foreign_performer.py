"""Runs a performer that uses none of our code (`e2e/performers`) as a process of its own."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from support.folders import TESTS

from hourglass.runtime.process_group import child_process_group

SERVER = TESTS / "e2e" / "performers" / "foreign_performer.py"


def command(address: str) -> tuple[str, ...]:
    """Return the command that starts the performer."""
    return sys.executable, str(SERVER), address


@contextmanager
def foreign_performer(
    address: str = "127.0.0.1:0", **environment: str
) -> Iterator[tuple[str, subprocess.Popen[str]]]:
    """Start the performer, and yield its address and process."""
    process = subprocess.Popen(
        command(address),
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, **environment},
        process_group=child_process_group(),
    )
    try:
        assert process.stdout is not None
        first_line = process.stdout.readline()
        assert first_line.startswith("listening on "), first_line
        yield f"127.0.0.1:{first_line.split()[-1]}", process
    finally:
        process.kill()
        process.wait()
        if process.stdout is not None:
            process.stdout.close()
