"""Atomic replacement of a file. `test_disk_sync.py` tests its flushes."""

import os
import stat
from pathlib import Path

import pytest

from agent.releases.folder import FILE_MODE, write_durably
from hourglass.runtime.atomic_files import write_atomically
from hourglass.runtime.config_files import write_config_file


def test_file_is_created_with_its_folder_and_then_replaced(tmp_path: Path) -> None:
    path = tmp_path / "folder" / "file"
    write_atomically(path, b"old")
    write_atomically(path, b"new")
    assert path.read_bytes() == b"new"
    assert list(path.parent.iterdir()) == [path]


def test_new_content_has_its_mode_and_is_hidden_until_it_replaces_the_file(tmp_path: Path) -> None:
    path = tmp_path / "key.json"
    path.write_bytes(b"old")

    def share_with_group(temporary: Path) -> None:
        assert stat.S_IMODE(temporary.stat().st_mode) == 0o600
        assert [visible.read_bytes() for visible in tmp_path.glob("*.json")] == [b"old"]
        temporary.chmod(0o640)

    write_atomically(path, b"new", mode=0o600, set_permissions=share_with_group)
    assert stat.S_IMODE(path.stat().st_mode) == 0o640


def test_failed_write_keeps_the_old_file_and_leaves_nothing_behind(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"old")

    def fail(temporary: Path) -> None:
        raise PermissionError(temporary)

    with pytest.raises(PermissionError):
        write_atomically(path, b"new", set_permissions=fail)
    assert path.read_bytes() == b"old"
    assert list(tmp_path.iterdir()) == [path]


def test_rotating_a_secret_deletes_the_copy_that_a_killed_writer_left(tmp_path: Path) -> None:
    path = tmp_path / "seed[1]"
    (tmp_path / ".staging-seed[1]-0a1b2c3d").write_text("old secret")
    another_files = tmp_path / ".staging-seed[1]-b-0a1b2c3d"
    another_files.touch()
    write_config_file(path, "new secret", secret=True)
    assert set(tmp_path.iterdir()) == {path, another_files}


def test_an_agents_release_file_is_never_writable_by_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    modes_before = []
    chmod = Path.chmod

    def record_mode(path: Path, mode: int) -> None:
        modes_before.append(stat.S_IMODE(path.stat().st_mode))
        chmod(path, mode)

    monkeypatch.setattr(Path, "chmod", record_mode)
    umask = os.umask(0)
    try:
        write_durably(tmp_path / "decision", b"approved")
    finally:
        os.umask(umask)
    assert modes_before == [0o600]
    assert stat.S_IMODE((tmp_path / "decision").stat().st_mode) == FILE_MODE
