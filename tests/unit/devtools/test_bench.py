"""The measurements of `hourglass bench`."""

import json

from typer.testing import CliRunner

from hourglass.cli.app import app


def test_a_measurement_is_found_by_its_command() -> None:
    answer = CliRunner().invoke(
        app, ["bench", "start", "--blocks", "20000", "-o", "json"], catch_exceptions=False
    )
    assert answer.exit_code == 0
    assert len(json.loads(answer.stdout)) > 1
