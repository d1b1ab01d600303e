"""The `hourglass` command as a person, or a script, uses it."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.commands import run
from support.shell_completion import complete
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.runtime.process_group import child_process_group

pytestmark = pytest.mark.processes


def answer(finished: subprocess.CompletedProcess[str]) -> Any:
    assert finished.returncode == 0, finished.stderr
    return json.loads(finished.stdout)


def children_of(pid: int) -> list[int]:
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                fields = (entry / "stat").read_text().rsplit(")", 1)[1].split()
            except OSError:
                continue
            if int(fields[1]) == pid:
                found.append(int(entry.name))
    return found + [deeper for child in found for deeper in children_of(child)]


def gone(pids: list[int]) -> bool:
    return not any(Path(f"/proc/{pid}").exists() for pid in pids)


class Running:
    """A command that keeps running, in a folder of its own."""

    def __init__(self, *arguments: str, cwd: Path) -> None:
        self.temporary = cwd / "tmp"
        self.temporary.mkdir()
        self.process = subprocess.Popen(
            [sys.executable, "-m", "hourglass.cli", *arguments],
            cwd=cwd,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={**os.environ, "TMPDIR": str(self.temporary), "COLUMNS": "200"},
            process_group=child_process_group(),
        )
        self.said = ""

    def until_it_says(self, words: str) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self.said += line
            if words in line:
                return
        self.process.stdout.close()
        self.process.wait(timeout=TIMEOUT_S)
        pytest.fail(f"it never said {words!r}:\n{self.said}")

    def interrupt(self, how: signal.Signals = signal.SIGINT) -> list[int]:
        """Ctrl-C; gives the processes that it had started."""
        pids = children_of(self.process.pid)
        self.process.send_signal(how)
        assert self.process.stdout is not None
        self.said += self.process.stdout.read()
        self.process.stdout.close()
        self.process.wait(timeout=TIMEOUT_S)
        return pids


@pytest.fixture
def dev(tmp_path: Path) -> Iterator[Running]:
    running = Running("dev", "--operators", "2", cwd=tmp_path)
    running.until_it_says("workflow execute")
    yield running
    if running.process.poll() is None:
        running.interrupt()


def register_execute_and_inspect(dev: Running, tmp_path: Path) -> None:
    workflow = next(line.split()[-1] for line in dev.said.splitlines() if "workflow register" in line)
    registered = answer(run("workflow", "register", workflow, "-o", "json", cwd=tmp_path))
    assert registered["version"] == 1
    unchanged = answer(run("workflow", "register", workflow, "-o", "json", cwd=tmp_path))
    assert unchanged == registered | {"gas used": 0}
    again = answer(run("workflow", "register", workflow, "--again", "-o", "json", cwd=tmp_path))
    assert again["version"] == 2

    executed = answer(
        run("workflow", "execute", "price-agreement", "-i", "ETH/USD", "-o", "json", cwd=tmp_path)
    )
    assert executed["status"] == "COMPLETED"
    assert bytes.fromhex(executed["result"][2:]).startswith(b"ETH/USD=")

    rows = answer(run("status", executed["execution"], "-o", "json", cwd=tmp_path))
    assert [row["status"] for row in rows] == ["COMPLETED", "COMPLETED"]
    assert "of 66.67 %" in rows[0]["stake signed"]
    offered = complete("why", executed["execution"][:10], cwd=tmp_path)
    assert offered == [executed["execution"]], "the shell completes it"
    table = run("status", executed["execution"][:12] + "…", cwd=tmp_path)
    assert "COORDINATION" in table.stdout, "the beginning of an id will do, as lists show it"
    assert "result ETH/USD=" in table.stdout

    late = run("workflow", "execute", "price-agreement", "-i", "x", "--timeout", "0", cwd=tmp_path)
    assert late.returncode == 4, late.stderr

    unknown = run("workflow", "execute", "nothing", cwd=tmp_path)
    assert unknown.returncode == 2
    assert "has registered no workflow 'nothing'" in unknown.stderr

    second = run("dev", cwd=tmp_path)
    assert second.returncode == 2
    assert "another local network runs from this folder" in second.stderr
    assert "Starting" not in second.stderr, "that is known before anything starts"


@pytest.mark.network
def test_dev_runs_a_workflow_and_ctrl_c_leaves_no_process_and_no_file(dev: Running, tmp_path: Path) -> None:
    register_execute_and_inspect(dev, tmp_path)
    pids = dev.interrupt()
    assert len(pids) >= 8, "chain, bus, the template of nodes, an aggregator, two agents and their workers"
    eventually_blocking(lambda: gone(pids), "every process to end")
    assert list(dev.temporary.iterdir()) == []
    assert {path.name for path in tmp_path.iterdir()} == {"tmp", "tools"}, "only the test's own folders"


@pytest.mark.network
def test_a_measurement_that_is_told_to_end_ends_its_network_first(tmp_path: Path) -> None:
    measuring = Running("bench", "phase", "--runs", "100000", cwd=tmp_path)
    eventually_blocking(lambda: len(children_of(measuring.process.pid)) >= 8, "the network's processes")
    pids = measuring.interrupt(signal.SIGTERM)
    eventually_blocking(lambda: gone(pids), "every process to end")
    assert list(measuring.temporary.iterdir()) == []


@pytest.mark.network
def test_a_benchmark_prints_only_its_results(tmp_path: Path) -> None:
    finished = run("bench", "releases", "--operators", "1", "--count", "1", "-o", "json", cwd=tmp_path)
    assert finished.returncode == 0, finished.stderr
    assert json.loads(finished.stdout)[0]["figure"].startswith("publish")


def test_keys_are_made_shown_and_imported_without_showing_the_secret(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("correct horse")
    secret = ("--password-file", "password", "-o", "json")
    made = answer(run("keys", "new", "key.json", *secret, cwd=tmp_path))
    assert (tmp_path / "key.json").stat().st_mode & 0o077 == 0
    assert answer(run("keys", "show", "key.json", *secret, cwd=tmp_path)) == made

    copied = run(
        "keys",
        "import",
        "copy.json",
        "--from",
        "key.json",
        "--from-password-file",
        "password",
        *secret,
        cwd=tmp_path,
    )
    assert (
        answer(copied)["public key G2 (128 bytes, imaginary first)"]
        == made["public key G2 (128 bytes, imaginary first)"]
    )
    (tmp_path / "scalar").write_text("12345678901234567890")
    from_scalar = run("keys", "import", "third.json", "--from", "scalar", *secret, cwd=tmp_path)
    assert "12345678901234567890" not in from_scalar.stdout
    assert from_scalar.returncode == 0

    assert run("keys", "new", "key.json", *secret, cwd=tmp_path).returncode == 2, "never over another key"
    (tmp_path / "password").write_text("wrong")
    refused = run("keys", "show", "key.json", *secret, cwd=tmp_path)
    assert refused.returncode == 2
    assert "password is wrong" in refused.stderr
