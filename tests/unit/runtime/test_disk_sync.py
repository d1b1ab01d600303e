"""The calls with which durable writes are flushed on macOS. Only its `fcntl` command is emulated."""

import errno
import fcntl
import os
import re
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from agent.journal.high_water_mark import MARK_SUFFIX
from agent.journal.sqlite import Journal
from agent.releases.folder import write_durably
from hourglass.cli.common.key_files import write_private_file
from hourglass.releases.staging import staged
from hourglass.runtime import disk_sync

F_FULLFSYNC = 51
Flushes = list[tuple[str, int]]


@pytest.fixture
def flushes(monkeypatch: pytest.MonkeyPatch) -> Flushes:
    """The kind and the inode of each flush."""
    calls: Flushes = []

    def control(descriptor: int, command: int) -> None:
        assert command == F_FULLFSYNC
        calls.append(("full", os.fstat(descriptor).st_ino))

    monkeypatch.setattr(disk_sync, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    monkeypatch.setattr(os, "fsync", lambda descriptor: calls.append(("plain", os.fstat(descriptor).st_ino)))
    monkeypatch.delattr(os, "fdatasync", raising=False)
    return calls


def of(kind: str, *paths: Path) -> Flushes:
    return [(kind, path.stat().st_ino) for path in paths]


def test_journal_and_its_mark_flush_the_drives_cache(flushes: Flushes, tmp_path: Path) -> None:
    with Journal.open(tmp_path / "journal") as journal:
        assert flushes == of("full", tmp_path / f"journal{MARK_SUFFIX}")
        for name, value in (("fullfsync", 1), ("checkpoint_fullfsync", 1), ("synchronous", 3)):
            assert journal._connection.execute(f"PRAGMA {name}").fetchone() == (value,)


def test_keys_and_decisions_are_flushed_with_their_folder(flushes: Flushes, tmp_path: Path) -> None:
    write_private_file(tmp_path / "key", b"1")
    write_durably(tmp_path / "decision", b"2")
    assert flushes == of("full", tmp_path / "key", tmp_path, tmp_path / "decision", tmp_path)


def test_installation_flushes_the_drives_cache_once_at_the_end(flushes: Flushes, tmp_path: Path) -> None:
    with staged(done := tmp_path / "done") as folder:
        (folder / "file").touch()
    assert flushes == of("plain", done / "file", done) + of("full", done)


def test_only_an_unsupported_full_sync_falls_back(
    flushes: Flushes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        fcntl, "fcntl", Mock(side_effect=[OSError(errno.ENOTSUP, ""), OSError(errno.EIO, "lost")])
    )
    with (tmp_path / "file").open("wb") as file:
        disk_sync.sync_data(file.fileno())
        with pytest.raises(OSError, match="lost"):
            disk_sync.sync_data(file.fileno())
    assert flushes == of("plain", tmp_path / "file")


def test_no_other_module_calls_fsync() -> None:
    own = Path(disk_sync.__file__)
    packages = (own.parents[2] / name for name in ("hourglass", "agent", "aggregator", "messages"))
    files = (file for package in packages for file in package.rglob("*.py"))
    assert [file for file in files if re.search(rb"\bf(data)?sync\(", file.read_bytes())] == [own]
