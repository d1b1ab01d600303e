"""Runs the tutorial and the guides that build on it, with the files and commands taken from the pages."""

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from forked import search_path
from support.chain.foundry import COMPILER, forge
from support.folders import ROOT
from support.guides.pages import BLOCK, blocks
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.runtime.process_group import child_process_group

TUTORIAL = "docs/tutorial.md"
PRODUCTION = "docs/developers/run-a-service.md"
CHAINLINK = "docs/from-chainlink.md"
FILE_NAME = re.compile(r"(?:#|//) ([\w/]+\.\w+)\n")
pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]


@dataclass(slots=True)
class Terminal:
    """A reader's shell, with Foundry, the tests' Python environment and a forked `hourglass` on its PATH."""

    folder: Path
    unread: str = ""
    """What the last background command printed after the test stopped reading."""

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, **COMPILER, "PATH": f"{forge().parent}:{search_path()}", "COLUMNS": "240"}

    def run(self, script: str) -> str:
        """Run shell commands and return their output. A final `cd` also applies to later commands."""
        finished = subprocess.run(
            ["bash", "-ec", script],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=5 * TIMEOUT_S,
            check=False,
        )
        assert finished.returncode == 0, f"{script}\n{finished.stdout}{finished.stderr}"
        if changed := re.search(r"^cd (\S+)\n\Z", script, re.MULTILINE):
            self.folder /= changed[1]
        return finished.stdout

    @contextmanager
    def running(self, command: str) -> Iterator[subprocess.Popen[str]]:
        """Run a command in the background, and stop it with Ctrl-C on exit."""
        with subprocess.Popen(
            ["bash", "-c", f"exec {command}"],
            cwd=self.folder,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            process_group=child_process_group(),
        ) as process:
            try:
                yield process
            finally:
                process.send_signal(signal.SIGINT)
                self.unread, _ = process.communicate(timeout=TIMEOUT_S)

    def save_files(self, page: str) -> None:
        """Save each code block of the page that starts with a file name in a comment."""
        for _, text in BLOCK.findall((ROOT / page).read_text("utf-8")):
            if named := FILE_NAME.match(text):
                (self.folder / named[1]).write_text(text, "utf-8")


def wait_for_output(process: subprocess.Popen[str], pattern: str) -> re.Match[str]:
    assert process.stdout is not None
    output = ""
    for line in process.stdout:
        output += line
        if found := re.search(pattern, line):
            return found
    pytest.fail(f"the process ended without printing {pattern!r}:\n{output}")


def follow_production_guide(terminal: Terminal) -> None:
    """Run the guide's commands, with the running local network in the place of a real one."""
    select, publish, monitor = blocks(PRODUCTION, "sh")
    shutil.copy(terminal.folder / ".hourglass" / "network.yaml", terminal.folder)
    terminal.run(f"{select}{publish.rstrip()} --yes")
    assert "my-keeper v2 (current)" in terminal.run(select + "hourglass release status")
    assert "my-keeper" in terminal.run(select + monitor)


@pytest.mark.gate
def test_the_tutorials_keeper_acts_and_is_published(tmp_path: Path) -> None:
    """test_installed.py follows the tutorial's installation."""
    _, create, serve, inspect, test = blocks(TUTORIAL, "sh")
    terminal = Terminal(tmp_path)
    terminal.run(create)
    with terminal.running(f"{serve.strip()} --operators 2") as network:
        wait_for_output(network, re.escape(blocks(TUTORIAL, "text")[0].strip()))
        eventually_blocking(lambda: "acted through" in terminal.run(inspect), "the action in the status")
        assert "An idle month" in terminal.run(test)
        follow_production_guide(terminal)
    assert "has changed" not in terminal.unread, "the network reloaded code that nobody edited"


def test_the_chainlink_functions_port_fulfills_a_request(tmp_path: Path) -> None:
    terminal = Terminal(tmp_path)
    create, start, _ = blocks(CHAINLINK, "sh")
    terminal.run(create)
    terminal.save_files(CHAINLINK)
    build, serve = start.splitlines()
    terminal.run(build)
    with terminal.running(f"{serve} --operators 1") as network:
        assert 400_000 < int(wait_for_output(network, r"The response is (\d+) cents")[1]) < 600_000
