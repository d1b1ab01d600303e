"""Where the library's log lines go."""

import pytest
import structlog
from structlog.testing import capture_logs

from hourglass.common.logger import Logger


@pytest.mark.parametrize("level", ["debug", "info", "warning", "error"])
def test_a_program_without_logging_settings_keeps_its_standard_output(level, capsys):
    structlog.reset_defaults()
    getattr(Logger(), level)("the connection was closed")
    out, err = capsys.readouterr()
    assert out == ""
    assert "the connection was closed" in err
    assert not structlog.is_configured()


def test_settings_apply_even_after_the_first_line():
    structlog.reset_defaults()
    log = Logger()
    log.info("before")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger("warning"))
    with capture_logs() as lines:
        log.info("filtered")
        log.warning("after")
    assert [line["event"] for line in lines] == ["after"]
