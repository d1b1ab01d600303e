"""A file of earlier state that cannot be reached never counts as absent."""

import pytest

from agent.egress.secrets import _read_file
from agent.journal.reader import inspect_journal
from agent.journal.sqlite import Journal
from hourglass.cli.avs.files import load_avs
from hourglass.cli.common.network import DEFAULT_NETWORK_FILE, find_network
from hourglass.common.file_presence import is_folder, is_present, is_regular_file
from hourglass.errors import HourglassError
from hourglass.project.contract_addresses import ADDRESSES, project_folder, read_addresses
from hourglass.project.foundry_output import foundry_output

UNREACHABLE = "x" * 300
"""A link to this name fails for root too, unlike one into a folder that may not be searched."""


@pytest.mark.parametrize(
    ("test", "found"),
    [(is_present, ["file", "folder"]), (is_regular_file, ["file"]), (is_folder, ["folder"])],
)
def test_only_a_missing_file_is_absent(tmp_path, test, found) -> None:
    (tmp_path / "folder").mkdir()
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to(UNREACHABLE)
    assert [name for name in ("file", "folder", "missing", "file/below") if test(tmp_path / name)] == found
    with pytest.raises(OSError, match="too long"):
        test(tmp_path / "link")


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("journal.db", inspect_journal),
        (ADDRESSES, lambda path: read_addresses(path.parent, 1)),
        ("avs.yaml", load_avs),
        ("hourglass.yaml", lambda path: project_folder(path.parent)),
        ("api.key", _read_file),
        ("foundry.toml", lambda path: foundry_output(path.parent)),
        ("journals", lambda path: Journal.open(path / "journal.db").__enter__()),
    ],
)
def test_an_unreachable_file_is_an_error(tmp_path, name, read) -> None:
    (tmp_path / name).symlink_to(UNREACHABLE)
    with pytest.raises((OSError, HourglassError), match="too long"):
        read(tmp_path / name)


def test_an_unreachable_network_file_does_not_select_the_parent_folders(tmp_path, monkeypatch) -> None:
    outer = tmp_path / DEFAULT_NETWORK_FILE
    inner = tmp_path / "project" / DEFAULT_NETWORK_FILE
    outer.parent.mkdir()
    outer.touch()
    inner.parent.mkdir(parents=True)
    inner.symlink_to(UNREACHABLE)
    monkeypatch.chdir(tmp_path / "project")
    with pytest.raises(OSError, match="too long"):
        find_network(None)
