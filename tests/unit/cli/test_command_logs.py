"""A command's output has no log lines."""

import pytest

from hourglass.cli.avs.join import OperatorContext
from hourglass.cli.common.context import wrap_command
from hourglass.common.logger import Logger


def test_a_command_that_logs_before_it_has_a_payer_prints_no_debug_line(
    capsys: pytest.CaptureFixture[str],
) -> None:
    async def command(context: OperatorContext) -> None:
        Logger().debug("a detail")
        Logger().error("a failure")

    wrap_command(command)(safe=None, safe_dir=None)
    output = capsys.readouterr()
    assert output.out == ""
    assert "a detail" not in output.err
    assert "a failure" in output.err
