"""Atomic replacement of a file. `test_disk_sync.py` tests its flushes."""

import stat
from pathlib import Path

import pytest

from hourglass.runtime.atomic_files import write_atomically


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
