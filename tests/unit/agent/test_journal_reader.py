"""A journal can be looked at without keeping its agent from it."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.waiting import TIMEOUT_S

from agent.journal import sqlite
from agent.journal.reader import JournalState, inspect_journal
from agent.journal.sqlite import Journal
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime

HALF_A_WRITE = """
import os, sqlite3, sys
journal = sqlite3.connect(sys.argv[1], isolation_level=None)
journal.execute("PRAGMA cache_size = 1")
journal.execute("BEGIN IMMEDIATE")
journal.execute("UPDATE generation SET commits = 9")
journal.execute("CREATE TABLE large (bytes BLOB)")
for _ in range(200):
    journal.execute("INSERT INTO large VALUES (zeroblob(4000))")
os._exit(0)
"""

SLOW_LOOK = """
import sqlite3, sys, time
journal = sqlite3.connect(f"file:{sys.argv[1]}?mode=ro", uri=True, isolation_level=None)
journal.execute("BEGIN")
journal.execute("SELECT commits FROM generation").fetchone()
print("looking", flush=True)
# Real time: the slow reader is the injected fault.
time.sleep(0.2)
"""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "journal.sqlite"


def write(path: Path, time: int) -> None:
    with Journal.open(path) as journal:
        journal.record_heartbeat_time(ChainTime(time), ChainTime(0))


def test_where_there_is_none_none_is_made(path: Path) -> None:
    assert inspect_journal(path) is None
    assert not path.exists()


def test_one_that_is_open_is_in_use(path: Path) -> None:
    with Journal.open(path) as journal:
        assert inspect_journal(path) == JournalState(in_use=True)
        journal.record_heartbeat_time(ChainTime(7), ChainTime(0))
    assert inspect_journal(path) == JournalState(commits=2, alive=ChainTime(7))


def test_outdated_journal_copy_gets_the_agents_error(path: Path, tmp_path: Path) -> None:
    write(path, 1)
    shutil.copy(path, tmp_path / "copy")
    write(path, 2)
    shutil.copy(tmp_path / "copy", path)
    with pytest.raises(SignerError, match="an older copy") as caught:
        inspect_journal(path)
    assert caught.value.reason is Reason.JOURNAL_UNAVAILABLE


def test_deleted_journal_gets_the_agents_error(path: Path) -> None:
    write(path, 1)
    path.unlink()
    with pytest.raises(SignerError, match="is missing"):
        inspect_journal(path)
    with pytest.raises(SignerError), Journal.open(path):
        pass


def test_one_without_its_mark_is_none_that_an_agent_would_reject(path: Path) -> None:
    write(path, 1)
    (path.parent / "journal.sqlite.mark").unlink()
    assert inspect_journal(path) == JournalState(commits=2, alive=None, may_be_outdated=True)
    with Journal.open(path) as journal:
        assert journal.last_heartbeat is None


def test_file_that_is_no_journal_is_reported(path: Path) -> None:
    path.write_bytes(b"no database at all" * 100)
    with pytest.raises(SignerError, match="not a database"):
        inspect_journal(path)


@pytest.mark.processes
def test_a_write_that_was_cut_short_is_left_for_the_agent_to_undo(path: Path) -> None:
    write(path, 1)
    subprocess.run([sys.executable, "-c", HALF_A_WRITE, str(path)], check=True)
    assert inspect_journal(path) == JournalState(has_interrupted_write=True)
    with Journal.open(path):
        pass
    assert inspect_journal(path) == JournalState(commits=3, alive=ChainTime(1))


@pytest.mark.processes
def test_starting_agent_waits_for_a_journal_reader(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A supervisor would not start it again: a journal that another agent has is no passing matter."""
    assert sqlite.LOCK_TIMEOUT_S > 0.2
    # On a slow machine, the reader may need much longer than its 0.2 s.
    monkeypatch.setattr(sqlite, "LOCK_TIMEOUT_S", TIMEOUT_S)
    write(path, 1)
    with subprocess.Popen(
        [sys.executable, "-c", SLOW_LOOK, str(path)], stdout=subprocess.PIPE, text=True
    ) as driver:
        assert driver.stdout is not None
        assert driver.stdout.readline() == "looking\n"
        with Journal.open(path) as journal:
            assert journal.last_heartbeat == 1
