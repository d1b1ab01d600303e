"""Nodes report their start and the priority of each log line to systemd, and only to systemd."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from hourglass.cli.common.signals import print_ready

LOGGING = """
import logging, structlog
from hourglass.cli.common.log_setup import redact_tracebacks, set_up_logs
from hourglass.cli.common.output import print_error
set_up_logs()
redact_tracebacks()
log = structlog.get_logger()
log.info("up")
log.warning("a handler's text\\n<0>with a priority")
log.exception("failed")
logging.getLogger("asyncio").warning("slow")
print_error("first\\nsecond")
raise RuntimeError
"""


@pytest.mark.parametrize("is_abstract", [False, True])
def test_ready_node_notifies_the_service_manager(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_abstract: bool
) -> None:
    if is_abstract and sys.platform != "linux":
        pytest.skip("only Linux has abstract sockets")
    monkeypatch.chdir(tmp_path)  # a socket's path has at most 107 bytes
    name = f"notify-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{name}" if is_abstract else name)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{name}" if is_abstract else name)
        print_ready(9000)
        assert manager.recv(100, socket.MSG_DONTWAIT) == b"READY=1"


def test_node_starts_although_the_notification_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "missing"))
    print_ready(9000)
    assert capsys.readouterr().out.endswith("ready 9000\n")


def logged_lines(file: Path, journal: Path) -> list[str]:
    """Return what a node writes to `file` as its stderr, if systemd has named `journal` as the journal."""
    with file.open("w") as stderr:
        variable = {"JOURNAL_STREAM": f"{journal.stat().st_dev}:{journal.stat().st_ino}"}
        subprocess.run([sys.executable, "-c", LOGGING], stderr=stderr, env=os.environ | variable, check=False)
    return file.read_text().splitlines()


@pytest.mark.processes
def test_every_line_in_the_journal_has_its_levels_priority(tmp_path: Path) -> None:
    lines = logged_lines(tmp_path / "log", journal=tmp_path / "log")
    assert [line[:3] for line in lines[:6]] == ["<6>", "<4>", "<3>", "<4>", "<3>", "<3>"]
    assert {line[:3] for line in lines[6:]} == {"<2>"}
    assert json.loads(lines[0][3:])["event"] == "up"


@pytest.mark.processes
def test_redirected_log_has_no_priorities(tmp_path: Path) -> None:
    lines = logged_lines(tmp_path / "log", journal=tmp_path)
    assert json.loads(lines[0])["event"] == "up"
    assert [line for line in lines if line.startswith("<")] == []
