"""Runs the `hourglass` command as a process, and starts a local network for it."""

import json
import os
import select
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from forked import hourglass_program
from support.waiting import TIMEOUT_S

from agent.performers.code_files import RELOADED
from hourglass.runtime.process_group import child_process_group

READY = "hourglass doctor --config"
"""Text near the end of the start-up output of `hourglass dev`, for any workflows."""


def run(*arguments: str, cwd: Path, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run the command to its end."""
    return subprocess.run(
        [hourglass_program(), *arguments],
        stdin=subprocess.DEVNULL,
        cwd=cwd,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        env={**os.environ, "COLUMNS": "240", **environment},
        check=False,
    )


def error_message(finished: subprocess.CompletedProcess[str], code: int = 2) -> str:
    """Require that a command failed with a message, no traceback and no standard output. Return the message."""
    assert finished.returncode == code, finished.stdout + finished.stderr
    assert finished.stdout == ""
    assert "Traceback" not in finished.stderr
    assert "This is a bug" not in finished.stderr
    return " ".join(finished.stderr.split())


@dataclass(frozen=True, slots=True)
class Shell:
    """A working folder from which commands find a local network."""

    folder: Path
    network_file: Path
    dev_output: int | None = None
    """The file descriptor from which the output of `hourglass dev` is read."""
    _printed: bytearray = field(default_factory=bytearray)

    def printed(self) -> str:
        """Return what `hourglass dev` has printed since the network was ready."""
        assert self.dev_output is not None
        while select.select([self.dev_output], [], [], 0)[0] and (data := os.read(self.dev_output, 2**16)):
            self._printed.extend(data)
        return " ".join(self._printed.decode(errors="replace").split())

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a command here."""
        return run(*arguments, cwd=self.folder)

    def run_json(self, *arguments: str, code: int = 0) -> Any:
        """Run a command, and return its JSON output."""
        finished = self.run(*arguments, "-o", "json")
        assert finished.returncode == code, finished.stdout + finished.stderr
        return json.loads(finished.stdout)

    def run_failing(self, *arguments: str) -> str:
        """Run a command that must fail, and return its error message."""
        return error_message(self.run(*arguments))

    def reloads(self) -> list[int]:
        """Count each agent's reloads. An execution that starts while only some agents have an edit finds no quorum."""
        logs = sorted(self.network_file.resolve().parent.glob("operator-*/log.jsonl"))
        return [log.read_text("utf-8").count(RELOADED) for log in logs]

    def file(self, name: str, text: str) -> str:
        """Write a file in the folder, and return its name."""
        (self.folder / name).write_text(text, "utf-8")
        return name


@contextmanager
def local_network(
    folder: Path,
    *specs: str,
    operators: int = 5,
    chains: int = 1,
    fees: bool = False,
    options: tuple[str, ...] = (),
) -> Iterator[Shell]:
    """Run `hourglass dev` with these workflows in a folder, until the context ends."""
    served = [part for spec in specs for part in ("--workflow", spec)]
    served += ["--operators", str(operators), "--chains", str(chains), *(["--fees"] if fees else [])]
    process = subprocess.Popen(
        [hourglass_program(), "dev", *served, *options],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={**os.environ, "COLUMNS": "240"},
        process_group=child_process_group(),
    )
    try:
        yield Shell(folder, _until_ready(process), process.stdout and process.stdout.fileno())
    finally:
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=TIMEOUT_S)


def _until_ready(process: subprocess.Popen[str]) -> Path:
    assert process.stdout is not None
    output, network_file = "", None
    for line in process.stdout:
        output += line
        if line.strip().startswith("network file"):
            network_file = Path(line.split()[-1])
        if READY in line and network_file is not None:
            return network_file
    pytest.fail(f"the local network did not come up:\n{output}")
