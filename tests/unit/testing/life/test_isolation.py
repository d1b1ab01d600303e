"""What a life keeps out of its nodes."""

from unittest.mock import patch

from agent.journal.sqlite import Journal
from hourglass.testing.life.isolation import isolated


def test_an_operators_journal_is_not_flushed_in_a_life(tmp_path):
    with (
        patch("hourglass.runtime.disk_sync._try_full_sync") as flush,
        isolated(float, tmp_path / "cache", 0, lambda _line: None),
        Journal.open(tmp_path / "journal.sqlite") as journal,
    ):
        assert journal._connection.execute("PRAGMA synchronous").fetchone() == (0,)
    flush.assert_not_called()
