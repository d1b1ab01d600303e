"""The measurements of `hourglass bench`."""

import json

import pytest
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.devtools.bench.monitors import count_missed_ticks


def test_a_measurement_is_found_by_its_command() -> None:
    answer = CliRunner().invoke(
        app, ["bench", "start", "--blocks", "20000", "-o", "json"], catch_exceptions=False
    )
    assert answer.exit_code == 0
    assert len(json.loads(answer.stdout)) > 1


@pytest.mark.parametrize(
    ("latest", "missed"),
    [
        ({"tick": 5, "count": 5, "time": 48}, 0),
        ({"tick": 4, "count": 4, "time": 36}, 0),
        ({"tick": 5, "count": 3, "time": 48}, 2),
        ({"tick": 2, "count": 2, "time": 12}, 2),
        (None, 4),
    ],
)
def test_a_monitors_gaps_and_stalls_count_as_missed_ticks(latest: dict[str, int] | None, missed: int) -> None:
    assert count_missed_ticks(latest, due=5, now=59.0, interval_s=12) == missed
