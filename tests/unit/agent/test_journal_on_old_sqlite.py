"""RHEL 9 has SQLite 3.34, which knows no STRICT tables."""

import sqlite3
from functools import partial
from pathlib import Path

import pytest
from support import samples

from agent.journal import schema
from agent.journal.schema import sqlite_version_hint, strip_strict_if_unsupported
from agent.journal.sqlite import Journal
from agent.signer.signer import Signer


def test_a_journal_without_strict_tables_remembers_what_was_signed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "journal.sqlite"

    def signed() -> bytes:
        with Journal.open(path) as opened:
            return Signer(opened, samples.operator_keys(0)).attest(samples.unsigned()).signature

    with monkeypatch.context() as patched:
        patched.setattr(
            schema, "strip_strict_if_unsupported", partial(strip_strict_if_unsupported, release=(3, 34, 0))
        )
        first = signed()
    with sqlite3.connect(path) as reader:
        tables = [sql for (sql,) in reader.execute("SELECT sql FROM sqlite_master WHERE type = 'table'")]
    reader.close()
    assert len(tables) == 9
    assert not [sql for sql in tables if "STRICT" in sql]
    assert signed() == first, "also once SQLite is newer"


def test_a_journal_of_a_newer_sqlite_is_not_called_damaged() -> None:
    said = 'malformed database schema (attestations) - near "STRICT": syntax error'
    assert "journal export" in sqlite_version_hint(sqlite3.DatabaseError(said))
    assert not sqlite_version_hint(sqlite3.DatabaseError("database disk image is malformed"))
