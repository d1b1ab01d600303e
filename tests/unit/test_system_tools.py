"""A missing system program skips a test on a developer's machine, and fails the test in CI."""

from pathlib import Path

import pytest
from containers import __main__ as container_tests
from support import system_tools
from support.system_tools import Tool, require

MISSING = Tool(("no-such-program", "false plugin"), ("no-such-package",))


@pytest.mark.processes
def test_first_installed_alternative_is_used() -> None:
    (path,) = require(Tool((*MISSING.programs, "true"), ()))
    assert Path(path).name == "true"


@pytest.mark.processes
@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip.Exception), ("true", pytest.fail.Exception)])
def test_missing_program_fails_only_in_ci(
    monkeypatch: pytest.MonkeyPatch, ci: str, outcome: type[BaseException]
) -> None:
    monkeypatch.setenv("CI", ci)
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="no-such-program") as caught:
        require(MISSING)
    assert caught.type is outcome


@pytest.mark.parametrize(("ci", "code"), [("", 0), ("true", 1)])
def test_commands_fail_only_in_ci_if_nothing_can_be_installed(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path, ci: str, code: int
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(system_tools, "SEARCH_PATH", str(tmp_path))
    for main in (system_tools.main, container_tests.main):
        assert main() == code
        assert "dockerd" in capsys.readouterr().err
