"""What commands show while they work: only people see it, and nothing of it stays."""

import io
import json
import os
import pty
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from rich.console import Console
from support.waiting import TIMEOUT_S

from hourglass.cli.common import progress
from hourglass.cli.common import screen as screens


class Screen(io.StringIO):
    """Tells when something is drawn."""

    def __init__(self) -> None:
        super().__init__()
        self.drawn = threading.Event()

    def write(self, text: str) -> int:
        if "Reading" in text:
            self.drawn.set()
        return super().write(text)

    def isatty(self) -> bool:
        return True


@pytest.fixture
def screen(monkeypatch: pytest.MonkeyPatch) -> Screen:
    shown = Screen()
    monkeypatch.setattr(progress, "sys", SimpleNamespace(stderr=shown))
    monkeypatch.setattr(screens, "err", Console(file=shown, force_terminal=True, width=60))
    monkeypatch.setattr(progress, "SPINNER_DELAY_S", 0.0)
    return shown


def test_terminal_shows_progress_and_clears_it_afterwards(screen: Screen) -> None:
    with progress.show_progress("Reading"):
        assert screen.drawn.wait(TIMEOUT_S)
        screen.drawn.clear()
        progress.update_progress(1, 4)
        assert screen.drawn.wait(TIMEOUT_S)
    assert "Reading … 25 %" in screen.getvalue()
    after = screen.getvalue().rsplit("Reading", 1)[1]
    assert "\x1b[2K" in after, "its line is erased"
    assert "\x1b[?25h" in after, "the cursor is back"


def test_within_other_work_the_outer_one_is_told(screen: Screen) -> None:
    with progress.show_progress("Reading"), progress.show_progress("something smaller"):
        assert screen.drawn.wait(TIMEOUT_S)
    assert "smaller" not in screen.getvalue()


def test_failed_work_clears_its_progress_and_the_next_is_shown(screen: Screen) -> None:
    with pytest.raises(ValueError, match="no"), progress.show_progress("Reading"):
        raise ValueError("no")
    with progress.show_progress("Reading"):
        assert screen.drawn.wait(TIMEOUT_S)


def test_a_pipe_sees_nothing(monkeypatch: pytest.MonkeyPatch, screen: Screen) -> None:
    monkeypatch.setattr(screen, "isatty", lambda: False)
    threads = threading.active_count()
    with progress.show_progress("Reading"):
        progress.update_progress(1, 2)
        assert threading.active_count() == threads
    assert screen.getvalue() == ""


@pytest.mark.processes
def test_a_command_shows_it_on_the_terminal_and_writes_json_that_nothing_disturbs(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("correct horse")
    (tmp_path / "password").chmod(0o600)
    terminal, its_end = pty.openpty()
    with subprocess.Popen(
        [
            sys.executable,
            "-m",
            "hourglass.cli",
            "keys",
            "new",
            "key.json",
            "--password-file",
            "password",
            "-o",
            "json",
        ],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=its_end,
        env={**os.environ, "TERM": "xterm"},
    ) as command:
        os.close(its_end)
        seen = _everything(terminal)
        said, _ = command.communicate(timeout=TIMEOUT_S)
    assert json.loads(said)["keystore"] == "key.json"
    assert "Encrypting the key …" in seen
    assert seen.endswith("\x1b[2K"), "its line is erased"


def _everything(terminal: int) -> str:
    seen = b""
    # Linux ends a terminal that nobody holds any more with an error.
    with open(terminal, "rb", buffering=0) as opened, suppress(OSError):
        while part := opened.read(4096):
            seen += part
    return seen.decode()
