"""A file of earlier state that cannot be reached never counts as absent."""

import pytest

from agent.journal.reader import inspect_journal
from hourglass.cli.avs.files import load_avs
from hourglass.common.file_presence import is_present
from hourglass.errors import HourglassError
from hourglass.project.contract_addresses import ADDRESSES, read_addresses

UNREACHABLE = "x" * 300
"""A link to this name fails for root too, unlike one into a folder that may not be searched."""


def test_only_a_missing_file_is_absent(tmp_path) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to(UNREACHABLE)
    assert [is_present(tmp_path / name) for name in ("file", "missing", "file/below")] == [True, False, False]
    with pytest.raises(OSError, match="too long"):
        is_present(tmp_path / "link")


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("journal.db", inspect_journal),
        (ADDRESSES, lambda path: read_addresses(path.parent, 1)),
        ("avs.yaml", load_avs),
    ],
)
def test_an_unreachable_file_is_an_error(tmp_path, name, read) -> None:
    (tmp_path / name).symlink_to(UNREACHABLE)
    with pytest.raises((OSError, HourglassError), match="too long"):
        read(tmp_path / name)
