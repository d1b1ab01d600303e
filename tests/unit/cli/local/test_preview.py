"""`hourglass dev` reads declarations in a child process, so that a workflow's side effects happen once."""

import pytest

from hourglass.cli.local.preview import call_in_child

pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")]


def test_the_result_arrives_without_the_side_effects() -> None:
    registry: list[str] = []

    def register() -> int:
        registry.append("metric")
        return len(registry)

    assert (call_in_child(register), registry) == (1, [])


def test_an_exception_reaches_the_caller() -> None:
    with pytest.raises(ValueError, match="invalid literal"):
        call_in_child(lambda: int("x"))
