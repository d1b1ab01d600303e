"""What a life keeps out of its nodes."""

import weakref
from unittest.mock import patch

from agent.journal.sqlite import Journal
from hourglass.testing import direct_performer
from hourglass.testing.life.isolation import isolated


def test_an_operators_journal_is_not_flushed_in_a_life(tmp_path):
    with (
        patch("hourglass.runtime.disk_sync._try_full_sync") as flush,
        isolated(float, tmp_path / "cache", 0, lambda _line: None),
        Journal.open(tmp_path / "journal.sqlite") as journal,
    ):
        assert journal._connection.execute("PRAGMA synchronous").fetchone() == (0,)
    flush.assert_not_called()


class ApiError(Exception):
    pass


def test_a_life_keeps_no_error_of_a_handler(tmp_path):
    """An API that fails for hours causes thousands of errors, each with its frames."""
    with isolated(float, tmp_path / "cache", 0, lambda _line: None):
        error = ApiError()
        reference = weakref.ref(error)
        direct_performer.traceback.print_exception(error)
        del error
        assert reference() is None
