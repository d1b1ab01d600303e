"""`hourglass health`, where there is no node."""

import pytest
from support.closed_port import CLOSED_ADDRESS, CLOSED_URL
from typer.testing import CliRunner

from hourglass.cli.app import app


@pytest.mark.parametrize(
    "url",
    [CLOSED_URL, CLOSED_ADDRESS, "http://127.0.0.1:many"],
    ids=["closed port", "no scheme", "invalid port"],
)
def test_a_node_that_cannot_be_asked_is_not_well(url: str) -> None:
    ran = CliRunner().invoke(app, ["health", url])
    assert ran.exit_code == 1
    assert url in ran.output
